"""Edits the cluster file in memory, and writes it once the user has agreed."""

from contextlib import suppress
from pathlib import Path

from etcdpilot.clusterfile.loaded import FilePlace
from etcdpilot.files.atomic_writes import write_again
from etcdpilot.files.user_files import folder_of, read_bytes, read_text
from etcdpilot.libs.saved_text import saved_like
from etcdpilot.libs.values import dataclass
from etcdpilot.model.errors import Problem, StalePlanError
from etcdpilot.model.inputs import CLUSTER_FILE
from etcdpilot.model.spec.cluster import ClusterSpec, FileText
from etcdpilot.rendering import first_release
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.change.applied_retention import with_agreed_timers
from etcdpilot.workflows.change.interface import Change, CurrentFile, Origin
from etcdpilot.workflows.change.outdated_copies import outdated_first
from etcdpilot.workflows.context import cluster_context, cluster_file


@dataclass(frozen=True, slots=True)
class EditedFile:
    """Holds the cluster file as it was read, and as a stage wants it. It is not written yet."""

    path: Path
    before: str
    text: str
    wanted: ClusterSpec
    warnings: tuple[Problem, ...]
    wanted_before: ClusterSpec
    on_disk: str  # differs from `before` if a repair or the maintenance leaves edits out

    @property
    def differs(self) -> bool:
        """Tell whether the command has edited the text of the cluster file."""
        return self.text != self.before

    @property
    def users_file(self) -> FileText:
        """Return the cluster file as it is on the disk, for the check whether it is outdated.

        The text that a repair plans from is older on purpose.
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
        from etcdpilot.clusterfile.edit import with_same_edits

        return with_same_edits(self.on_disk, self.before, text, self.place)

    @property
    def place(self) -> FilePlace:
        """Return the file's path and folder, for error messages and for relative paths in it."""
        return FilePlace(str(self.path), str(folder_of(self.path)))


async def read_and_edit(path: Path, state: StateFolder, change: Change) -> EditedFile:
    """Read the cluster file, and apply the edit of `change` in memory.

    Raises Refused if such a change belongs to kubeadm, or to the operator's resource.
    """
    on_disk = read_text(path)
    before = change.basis or on_disk
    wanted, warnings = cluster_file.interpret(before, path)
    if change.leaves_edits:
        from etcdpilot.workflows.change.applied_file import as_applied

        wanted = as_applied(wanted, state)
        before = wanted.file.text if wanted.file else before
    text = before
    wanted_before = wanted
    if wanted.abilities.follows_manager:
        from etcdpilot.planning.commands.kubeadm import left_to_manager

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
    if wanted.pods is not None:
        from etcdpilot.workflows.context.resources import require_consent_of_resource

        await require_consent_of_resource(wanted, change.command, edits=text != before)
    if not change.applies_retention:
        wanted = with_agreed_timers(wanted, state)
    if change.origin is Origin.FIRST_RELEASE:
        wanted = first_release.spec_as_in_first_release(wanted)
    return EditedFile(path, before, text, wanted, warnings, wanted_before, on_disk)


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
