"""Records each change as a new generation: first in the state, then on the hosts.

Another machine compares its generation with theirs, and so notices that its copy of the state or of
the cluster file is outdated. Both locks are held meanwhile.
"""

from __future__ import annotations

import asyncio
import json
import secrets
import socket
import sys
from contextlib import suppress
from copy import replace
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.libs.prompts import timeout_after_questions
from etcdpilot.model.errors import HostFailed, LockLost, SpecError
from etcdpilot.model.json_values import to_json
from etcdpilot.model.next_step import RESTORES
from etcdpilot.model.spec.cluster_spec import FileText
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.model.state.generations import (
    CAS,
    CLUSTER_ID,
    LOGINS,
    OTHER_RETENTION,
    AppliedFile,
    Authorship,
    Generation,
    SettingChange,
    Settings,
)
from etcdpilot.model.state.retention_settings import RETENTION_KEYS, Retention, with_retention_of
from etcdpilot.model.steps.steps import SaveSnapshot
from etcdpilot.observing.host_generations import ANSWER_SECONDS, HostGenerations
from etcdpilot.planning.checks.outdated import after_applying, as_begun
from etcdpilot.rendering.marker import generation_path
from etcdpilot.state.adoptions import forget_adopted
from etcdpilot.state.directory import LockedState
from etcdpilot.state.generation_records import digests_of_parts, note_had
from etcdpilot.state.lock import user
from etcdpilot.state.records import COPIED_FOR, FORMER, GENERATION, LINEAGE_SUFFIX, PASSWORDS
from etcdpilot.state.restores import has_switched, under_way
from etcdpilot.workflows.change.applied_retention import agreed_settings, note_retention
from etcdpilot.workflows.change.outdated_copies import cluster_ids_of, is_tracked, latest
from etcdpilot.workflows.context.cluster_context import LockedContext

if TYPE_CHECKING:
    from etcdpilot.model.plans.plans import Plan
    from etcdpilot.workflows.change.change_interface import Stage

MOST_ANCESTORS = 100
UPKEEP = "upkeep run"
NOT_RECORDED = (
    "No host could record this change. Other machines may not notice that their state is outdated."
)


@dataclass
class StageGenerations:
    """Records the generations of one stage of a change, so that other machines notice it.

    `files` has the cluster file before and after its edit, if the stage applies it. `on_hosts` has
    the generations that the hosts had before the plan.
    """

    stage: Stage
    on_hosts: HostGenerations
    newest: Generation | None  # before the plan
    files: tuple[FileText, ...]
    needs_steps: bool = False  # without a step, the stage says nothing about `files`
    applies_retention: bool = False  # otherwise, an edit of `keep` in `files` stays pending
    has_begun: bool = False
    has_new_file: bool = False  # it has recorded other settings as applied
    unfinished_before: tuple[SettingChange, ...] = ()  # the edits that earlier commands had begun
    # The parts of the state as the copy in the backups should have them.
    copied: dict[str, str] = field(default_factory=dict)

    @property
    def context(self) -> LockedContext:
        return self.stage.context

    def applied_files(self, plan: Plan) -> tuple[FileText, ...]:
        """Return the versions of the cluster file that count as applied by this stage.

        There are none if its `plan` leaves changes for a later `apply`, as `up` does, or if the
        stage `needs_steps` and has begun none.
        """
        if self.needs_steps and not self.has_begun:
            return ()
        return self.files if plan.waiting is None else ()

    async def begin(self, plan: Plan) -> None:
        """Record an unfinished generation before the first step. It outdates other states."""
        if not self.has_begun:
            before = self.context.state.read(GENERATION)
            self.has_begun, self.copied = True, before.parts if before else {}
            await self._record(self.applied_files(plan), is_finished=False)

    async def after_step(self) -> None:
        """Renew the state's copy in the backups if the last step changed a CA or saved a snapshot.

        So a new CA is in the backups before a member depends on it.
        """
        if isinstance(self.context.done[-1], SaveSnapshot):
            self.copied = self.copied | {CAS: ""}
        await self._copy_state(CAS)

    async def finish(self, plan: Plan, file: FileText | None, *, completes: bool = False) -> None:
        """Record the finished generation, and renew the state's copy in the backups.

        The copy is renewed if the recovery key or the applied file is new, or steps have changed
        the CAs, the cluster ID or the logins. This is also called if there was no step. `file` is
        the cluster file as it is now. If the stage `completes` it, no edit of an earlier command is
        unfinished any more.
        """
        applied_files = self.applied_files(plan)
        last = (file,) if applied_files and file is not None else ()
        first = () if self.has_begun else applied_files
        await self._record((*first, *last), is_finished=True, completes=completes)
        backup, state = self.context.wanted.backup, self.context.state
        has_new_key = last and backup and backup.recovery_key != state.read(COPIED_FOR)
        if has_new_key or self.has_new_file:
            self.copied = {}
        if self.has_begun or has_new_key or self.has_new_file:
            await self._copy_state(CAS, CLUSTER_ID, LOGINS)

    async def _copy_state(self, *parts: str) -> None:
        """Store a new encrypted copy of the state beside the backups if one of `parts` changed.

        A machine that takes over cannot learn these parts from the hosts. Nothing is stored without
        a recovery key, by `destroy`, or while a restore has not settled the cluster's identity.
        """
        wanted, state = self.context.wanted, self.context.state
        if wanted.backup is None or not wanted.backup.recovery_key or state.command == "destroy":
            return
        with suppress(SpecError):  # `down` works with a damaged record
            restore = under_way(state)
            if restore and restore.is_elsewhere and not has_switched(state, restore):
                return  # a clone's copy would have the original's ID, and outrank its copies
            can_be_cancelled = restore and restore.replaced and has_switched(state, restore)
            if can_be_cancelled and not state.command.startswith("pki"):
                return  # the store would name a successor that may never exist
        digests = digests_of_parts(state)
        if self.context.identity.formed and any(
            self.copied.get(part) != digests[part] for part in parts
        ):
            from etcdpilot.workflows.change.state_in_backups import renew_state_copy

            self.copied = self.copied | {each: digests[each] for each in parts}
            await renew_state_copy(wanted, state, waits=state.command not in RESTORES)

    async def _record(
        self, files: tuple[FileText, ...], *, is_finished: bool, completes: bool = False
    ) -> None:
        """Write the generation, with these files as applied, to the state and then to the hosts.

        A new one is made only if steps have begun, or the file or the state has changed.
        """
        context, state = self.context, self.context.state
        if state.identity() is None or state.command == "destroy":
            return
        if context.wanted.token and not context.identity.formed and not state.read(LINEAGE_SUFFIX):
            state.write(LINEAGE_SUFFIX, f"-{secrets.token_hex(4)}")
        parent = latest(state, self.on_hosts)
        made = authorship(
            UPKEEP if self.stage.change.is_automatic else state.command, parent, context.clock.now()
        )
        before = parent.file if parent else None
        applied = self._with_files(before, files, made)
        if files and applied is not None:
            applied = self._with_progress(
                applied, before, is_finished=is_finished, completes=completes
            )
        has_edits = applied is not None and (before is None or applied.made != before.made)
        is_news = self.has_begun or (files and parent and parent.parts != digests_of_parts(state))
        if has_edits or (is_news and context.wanted.abilities.records_generation):
            parent = successor(state, parent, made, applied, is_finished=is_finished)
        elif parent is not None:
            parent = replace(parent, file=applied)
        if parent is None:
            return
        state.write(GENERATION, parent)
        self.has_new_file |= has_edits
        if context.wanted.adopted is not None and parent.number:
            forget_adopted(context.wanted.name, context.wanted.adopted.cluster_id)
        if files and applied is not None and applied != before:
            from etcdpilot.workflows.change.applied_file import keep_applied

            keep_applied(state, applied, files[-1].text)
        if applied is not None and context.wanted.file is not None:
            # No person has seen an edit of `upkeep`. If it vanishes, that is an accident.
            is_unseen = (
                is_finished and self.stage.change.is_automatic and applied.made.command == UPKEEP
            )
            note_had(state, context.wanted.file.path, None if is_unseen else applied)
        if self.has_begun or files:
            await publish(context, parent, self.on_hosts, may_replace_others=bool(files))

    def _with_files(
        self, applied: AppliedFile | None, files: tuple[FileText, ...], made: Authorship
    ) -> AppliedFile | None:
        """Return the record with these files as applied. Without a record, note the retention."""
        wanted, state = self.context.wanted, self.context.state
        if is_tracked(wanted):
            for file in files:
                agreed = None if self.applies_retention else agreed_settings(state, applied)
                applied = with_file(applied, file, made, agreed)
        elif files and self.applies_retention:
            note_retention(state, Retention.of(wanted.backup))
        return applied

    def _with_progress(
        self,
        applied: AppliedFile,
        before: AppliedFile | None,
        *,
        is_finished: bool,
        completes: bool,
    ) -> AppliedFile:
        """Note which edits are unfinished: those of this stage until its end, and earlier ones."""
        if not is_finished:
            self.unfinished_before = before.unfinished if before else ()
            return as_begun(applied, before)
        if completes:
            return replace(applied, unfinished=())
        return replace(applied, unfinished=self.unfinished_before) if self.has_begun else applied


def with_file(
    applied: AppliedFile | None, file: FileText, made: Authorship, agreed: Settings | None = None
) -> AppliedFile:
    """Return the record of the applied cluster file, updated to this version of the file.

    With `agreed` settings, their retention stays, and an edit of it remains pending.
    """
    if applied is not None and applied.digest == file.digest:
        return applied
    from etcdpilot.clusterfile.written_settings import settings_of

    written = settings_of(file.text)
    settings = written if agreed is None else with_retention_of(written, agreed, RETENTION_KEYS)
    digest = file.digest if settings == written else file.digest + OTHER_RETENTION
    return after_applying(applied, settings, digest, made)


def supersede(state: LockedState, on_hosts: HostGenerations, now: datetime) -> Generation:
    """Write a generation that follows all known ones, so that this state counts as the newest."""
    parent = latest(state, on_hosts)
    made = authorship(state.command, parent, now)
    file = parent.file if parent else None
    if file is None:  # a copy from the backups has none
        newest_on_hosts = on_hosts.newest_of(set(cluster_ids_of(state)))
        if newest_on_hosts:
            file = newest_on_hosts.file
    generation = successor(state, parent, made, file, is_finished=True)
    state.write(GENERATION, generation)
    return generation


def authorship(command: str, parent: Generation | None, now: datetime) -> Authorship:
    """Return who runs this command, where and when. The time is always after the parent's."""
    at = max(now, parent.made.at + timedelta(microseconds=1)) if parent else now
    return Authorship(command, user(), socket.gethostname(), at)


def successor(
    state: LockedState,
    parent: Generation | None,
    made: Authorship,
    file: AppliedFile | None,
    *,
    is_finished: bool,
) -> Generation:
    """Build the generation that follows `parent`, or the first one, from the present state."""
    if parent and parent.lineage_suffix and not state.read(LINEAGE_SUFFIX):
        state.write(LINEAGE_SUFFIX, parent.lineage_suffix)
    own = cluster_ids_of(state)
    inherited = parent.cluster_ids if parent else ()
    earlier = [cluster_id for cluster_id in inherited if cluster_id not in own]
    return Generation(
        number=parent.number + 1 if parent else 1,
        id=secrets.token_hex(6),
        made=made,
        ancestors=(*parent.ancestors, parent.id)[-MOST_ANCESTORS:] if parent else (),
        cluster_ids=(*earlier, *own),
        former=state.read(FORMER),
        has_passwords=bool(state.names(PASSWORDS)),
        parts=digests_of_parts(state) if is_finished else {},
        file=file,
        lineage_suffix=state.read(LINEAGE_SUFFIX),
    )


async def publish(
    context: LockedContext,
    generation: Generation,
    on_hosts: HostGenerations,
    *,
    may_replace_others: bool = False,
) -> None:
    """Write the generation to each host that has answered, and lacks it.

    A host that fails does not stop a change, which may be the repair of a full disk: any other host
    shows the generation, too. A host whose member has left keeps it, because an older cluster file
    may name only such hosts.

    `may_replace_others` says that the plan has checked that the hosts belong to this cluster.
    """
    wanted, hosts = context.wanted, context.hosts
    content = json.dumps(to_json(generation)).encode()
    leaving = wanted.former if wanted.abilities.has_separate_machines else ()
    due: dict[tuple[str, str], str] = {}
    for member in (*wanted.members, *leaving):
        on_host = on_hosts.found.get(member.name, generation)
        is_ours = on_host is None or bool(set(on_host.cluster_ids) & set(generation.cluster_ids))
        if on_host != generation and (is_ours or (may_replace_others and member not in leaving)):
            due.setdefault((member.host, generation_path(wanted, member)), member.name)

    async def write(name: str, path: str) -> bool:
        """Write the generation file to one member's host, and return whether that worked."""
        file = FileToWrite(path, 0o600, "root", content)
        with suppress(HostFailed, LockLost, TimeoutError):  # each step checks the lock itself
            async with timeout_after_questions(ANSWER_SECONDS):
                await (await hosts.host(name)).write((file,), user="")
            return True
        return False

    written = await asyncio.gather(*(write(name, path) for (_, path), name in due.items()))
    if written and not any(written) and not generation.parts:
        print(NOT_RECORDED, file=sys.stderr)
