"""Edits the cluster file in memory, and writes it once the user has agreed."""

from __future__ import annotations

from contextlib import suppress
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.clusterfile.loaded import FilePlace
from etcdpilot.files.atomic_writes import write_again
from etcdpilot.files.user_files import folder_of, read_bytes, read_text
from etcdpilot.libs.saved_text import saved_like
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Problem, Refused, SpecError, StalePlanError
from etcdpilot.model.inputs import CLUSTER_FILE
from etcdpilot.model.next_step import RESTORES
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.cluster_spec import ClusterSpec, FileText
from etcdpilot.state.adoptions import adopted_text
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.generation_records import kept_file
from etcdpilot.workflows.change.applied_retention import recorded_file, with_agreed_timers
from etcdpilot.workflows.change.change_interface import Change, CurrentFile
from etcdpilot.workflows.change.outdated_copies import outdated_first
from etcdpilot.workflows.change.purposes import every_edit
from etcdpilot.workflows.context import cluster_context, cluster_file

if TYPE_CHECKING:
    from etcdpilot.workflows.change.pending_edits import Basis


class EditedFile(Struct, frozen=True):
    """Holds the cluster file as it was read, and as a stage wants it. It is not written yet."""

    path: Path
    before: str
    text: str
    wanted: ClusterSpec
    warnings: tuple[Problem, ...]
    wanted_before: ClusterSpec
    on_disk: str  # differs from `before` if pending edits are left out
    basis: Basis | None = None  # how `before` was made, unless it had to be the file as it is

    @property
    def differs(self) -> bool:
        """Tell whether the command has edited the text of the cluster file."""
        return self.text != self.before

    @property
    def users_file(self) -> FileText:
        """Return the cluster file as it is on the disk, for the check whether it is outdated.

        The text that a change plans from is older on purpose.
        """
        return FileText(str(self.path), self.on_disk)

    def to_write(self, text: str) -> str:
        """Return the text to save: the file on the disk, with the edits that `text` has made.

        The user's own edits that are not applied yet are kept.
        """
        if text == self.before:
            return self.on_disk
        if self.on_disk == self.before:
            return text
        from etcdpilot.clusterfile.merge import with_same_edits

        try:
            return with_same_edits(self.on_disk, self.before, text, self.place)
        except SpecError as error:
            raise Refused(
                f"This command's edit of {self.path} conflicts with the edits that are pending there.",
                why=error.what,
                remedy=Remedy("Undo those edits, or apply them first:", Command("apply")),
                code="REF-008",
            ) from error

    def limiting(self, change: Change) -> Change:
        """Return the change with plans that say which pending edits they apply, and which not."""
        basis = self.basis
        if basis is None:
            return change

        async def limit(context: cluster_context.ClusterContext, plan: Plan) -> Plan:
            return basis.judged(await change.limit(context, plan), context, change)

        return replace(change, limit=limit)

    @property
    def place(self) -> FilePlace:
        """Return the file's path and folder, for error messages and for relative paths in it."""
        return FilePlace(str(self.path), str(folder_of(self.path)))


async def read_and_edit(path: Path, state: StateFolder, change: Change) -> EditedFile:
    """Read the cluster file, leave out its pending edits, and make that of `change` in memory.

    Raises Refused if such a change belongs to kubeadm, or to the operator's resource.
    """
    on_disk = read_text(path)
    before = change.basis or on_disk
    written, warnings = cluster_file.interpret(before, path)
    wanted, basis = written, await without_other_edits(written, state, change)
    if basis is not None:
        wanted = basis.wanted
        before = wanted.file.text if wanted.file else before
    text = before
    wanted_before = wanted
    if wanted.abilities.follows_manager:
        from etcdpilot.planning.commands.kubeadm_plans import left_to_manager

        if refusal := left_to_manager(change.command, wanted):
            raise refusal.error
    if change.edit is not None:
        if wanted.adopted is not None and state.identity() is None:
            # Its first records must have the members and the release from before the edit.
            async with cluster_context.open_cluster(wanted, state):
                pass
        async with outdated_first(wanted, FileText(str(path), on_disk), state, change.waived):
            text = await change.edit(CurrentFile(path, before, wanted, state))
        wanted, warnings = cluster_file.interpret(text, path)
    if basis is not None and basis.left:
        from etcdpilot.workflows.change.pending_edits import with_written_consumers

        wanted = with_written_consumers(wanted, written)
    if wanted.pods is not None:
        from etcdpilot.workflows.context.operated_clusters import require_consent_of_resource

        await require_consent_of_resource(wanted, change.command, edits=text != before)
    if not change.applies_retention:
        wanted = with_agreed_timers(wanted, state)
    file = EditedFile(path, before, text, wanted, warnings, wanted_before, on_disk, basis)
    file.to_write(text)  # a conflict is refused before the user is asked
    return file


async def without_other_edits(
    wanted: ClusterSpec, state: StateFolder, change: Change
) -> Basis | None:
    """Take out the pending edits that are not the purpose of `change`.

    Returns None if the file counts as it is: a repair has chosen its text, the cluster does not
    exist yet, or no other version of the file is recorded as applied.
    """
    if change.applies is every_edit or change.basis is not None or wanted.file is None:
        return None
    if wanted.is_from_resource and change.command in RESTORES:
        from etcdpilot.workflows.change.pending_edits import basis_for_resource

        return await basis_for_resource(change, wanted, state)
    if has_edits_since_adoption(wanted, state):
        async with cluster_context.open_cluster(wanted, state):  # assumes its first records
            pass
    applied = recorded_file(wanted, state)
    if applied is None or (applied.digest == wanted.file.digest and kept_file(state, applied)):
        return None  # without importing the parser of cluster files, which takes 0.2 s
    identity = state.identity()
    if identity is None or not identity.formed:
        return None
    from etcdpilot.workflows.change.pending_edits import basis_for

    return await basis_for(change, wanted, state, applied)


def has_edits_since_adoption(wanted: ClusterSpec, state: StateFolder) -> bool:
    """Tell whether the cluster has no records yet, and its file is not what `adopt` has printed."""
    if wanted.adopted is None or wanted.file is None or state.identity() is not None:
        return False
    return adopted_text(wanted.name, wanted.adopted.cluster_id) not in (None, wanted.file.text)


def replace_text(path: Path, before: str, after: str) -> None:
    """Write the edited cluster file. Raises StalePlanError if somebody else has changed it."""
    if after == before:
        return
    place = path.resolve()
    if read_text(place) != before:
        raise StalePlanError(
            f"{path} was changed while this command was waiting. Nothing was done.",
            remedy="Run the same command again. It uses the new file.",
        )
    write_again(place, saved_like(read_bytes(place, CLUSTER_FILE), after))


def forget_replaced(file: EditedFile, wanted: ClusterSpec) -> str:
    """Remove `retire` from the cluster file once the old members have left. Return the new text."""
    if not any(member.retire for member in wanted.members):
        return file.text  # without importing the parser of cluster files, which takes 0.2 s
    from etcdpilot.clusterfile.edit import set_member

    cleaned = file.text
    for member in wanted.members:
        if member.retire:
            cleaned = set_member(cleaned, member.name, "retire", None, file.place)
    with suppress(StalePlanError):  # edited by somebody meanwhile; the next command removes it
        replace_text(file.path, file.to_write(file.text), file.to_write(cleaned))
    return cleaned
