"""Gives a change the cluster file as it was last applied, plus the edits that are its purpose."""

from copy import replace
from dataclasses import dataclass

from etcdpilot.clusterfile.written_settings import settings_of
from etcdpilot.hosts.cluster_hosts import hosts_of
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.next_step import RESTORES
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.generations import AppliedFile, SettingChange
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.observing.clock import SystemClock
from etcdpilot.observing.host_generations import read_generations
from etcdpilot.planning.checks.outdated import differences, edit_lines, missing_edits
from etcdpilot.planning.converge.side_effects import configures
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.generation_records import has_had
from etcdpilot.state.records import GENERATION, ROLLOUT
from etcdpilot.workflows.change.applied_file import as_applied, keep_if_applied, pending_edits
from etcdpilot.workflows.change.change_interface import Change, Goal, Origin
from etcdpilot.workflows.change.outdated_copies import HINT_SECONDS, is_reverted, is_tracked, latest
from etcdpilot.workflows.change.purposes import PendingEdits
from etcdpilot.workflows.change.recording_generations import authorship
from etcdpilot.workflows.context.cluster_context import ClusterContext

Edits = tuple[SettingChange, ...]
OF_FIRST_START = ("token", "bootstrap")  # a cluster that exists does not read these
MOST_LINES = 12


@dataclass(frozen=True)
class Basis:
    """Holds the cluster that a change plans from, and what becomes of the pending edits."""

    wanted: ClusterSpec
    applied: AppliedFile  # the record that it was made from
    left: Edits = ()  # for `apply`
    taken: Edits = ()  # because they are the purpose of the change
    inseparable: Edits = ()  # in `wanted` all the same
    used: Edits = ()  # those of `left` that count at once, such as a consumer's `pause`

    @property
    def unused(self) -> Edits:
        """Return the edits that have no effect before `apply`."""
        return tuple(edit for edit in self.left if edit not in self.used)

    def judged(self, plan: Plan, context: ClusterContext, change: Change) -> Plan:
        """Add to a plan what it does with pending edits. Refuse it if it would apply others."""
        if plan.refusals:
            first, *others = plan.refusals
            return replace(plan, refusals=(self.with_hint(first), *others))
        if self.inseparable and would_apply_file(plan, change):
            return plan.refused(inseparable_refusal(self.inseparable))
        if context.done:  # the plan of an earlier stage has said it
            return plan
        return plan.with_warnings(*self.notes(plan))

    def notes(self, plan: Plan) -> list[Advice]:
        """Word which edits a plan applies, and which it leaves."""
        notes: list[Advice] = []
        if self.taken and plan.steps:
            notes.append(Remedy("This applies edits of the cluster file:", *lines_of(self.taken)))
        if self.unused:
            what = "These edits of the cluster file stay pending:"
            notes.append(
                Remedy(what, *lines_of(self.unused), "To see their plan:", Command("plan"))
            )
        return notes

    def with_hint(self, refusal: Refusal) -> Refusal:
        """Name the edits that are left out, because the user may have made one as the cure."""
        if not self.unused:
            return refusal
        keys = ", ".join(edit.key for edit in self.unused[:MOST_LINES])
        hint = f"This command does not use the pending edits of the cluster file: {keys}."
        return replace(refusal, why=f"{refusal.why}\n{hint}".strip())


async def basis_for(
    change: Change, written: ClusterSpec, state: StateFolder, recorded: AppliedFile
) -> Basis:
    """Take the pending edits out of the `written` cluster, except the purpose of `change`."""
    applied = recorded
    if pending_edits(written, recorded) and is_tracked(written):
        applied = await newest_applied(written, state) or recorded
    if isinstance(state, LockedState):  # a preview writes nothing
        keep_if_applied(written, state, applied)
    edits = pending_edits(written, applied)
    try:
        former = as_applied(written, state, applied)
    except Refused:
        return Basis(written, applied, inseparable=edits)
    if former is written:
        return Basis(written, applied)

    taken = tuple(await change.applies(PendingEdits(edits, former, written, change.command)))
    lacking = lacking_keys(written, state, applied)
    others = (edit for edit in edits if edit.key in lacking or is_of_manager(edit, written))
    taken = tuple(dict.fromkeys((*taken, *others)))
    wanted = as_applied(written, state, applied, taken) if taken else former
    if is_elsewhere(written, wanted) and change.origin is not Origin.UPKEEP:
        return Basis(written, applied, inseparable=edits)

    assert wanted.file is not None and written.file is not None
    left = differences(settings_of(wanted.file.text), settings_of(written.file.text))
    expected = {edit.key for edit in (*left, *taken)}
    ignored = (*OF_FIRST_START, "tls.signer")  # another signer is used only for the same CAs
    kept = tuple(x for x in edits if x.key not in expected and not x.key.startswith(ignored))
    used = used_edits(left, wanted, written)
    if change.command in RESTORES:  # in an outage, nobody can apply them first
        return Basis(wanted, applied, left, (*taken, *kept), used=used)
    return Basis(wanted, applied, left, taken, kept, used)


def used_edits(left: Edits, wanted: ClusterSpec, written: ClusterSpec) -> Edits:
    """Return the edits of `consumers`, if `with_written_consumers` makes a change use them all."""
    if with_written_consumers(wanted, written).consumers != written.consumers:
        return ()
    return tuple(edit for edit in left if edit.key.startswith("consumers"))


async def basis_for_resource(
    change: Change, written: ClusterSpec, state: StateFolder
) -> Basis | None:
    """Take the edits out of an `EtcdCluster` that its operator could not apply yet.

    Returns None during a rollout: the running spec may be the one that has failed.
    """
    from etcdpilot.workflows.context.operated_clusters import running_file

    generation, text = state.read(GENERATION), await running_file(written)
    if text is None or state.read(ROLLOUT) is not None:
        return None
    made = authorship(change.command, generation, SystemClock().now())
    return await basis_for(change, written, state, AppliedFile(made, "", settings_of(text)))


def with_written_consumers(wanted: ClusterSpec, written: ClusterSpec) -> ClusterSpec:
    """Take from the `written` cluster how to reach, check, reload and pause each consumer.

    One that only the cluster file lists gets no files, but its failover is paused too.
    """
    listed = {(each.title, each.program): each for each in written.consumers}
    consumers = []
    for applied in wanted.consumers:
        now = listed.pop((applied.title, applied.program), applied)
        reached = replace(applied, ssh=now.ssh, unit=now.unit, check=now.check)
        consumers.append(
            replace(reached, reload=now.reload, restart=now.restart, pauses=now.pauses)
        )
    return replace(wanted, consumers=tuple(consumers), pending_consumers=tuple(listed.values()))


async def newest_applied(written: ClusterSpec, state: StateFolder) -> AppliedFile | None:
    """Ask the hosts which cluster file was applied last.

    A colleague may have applied what looks pending here. Leaving that out would revert it.
    """
    hosts = hosts_of(written)
    try:
        newest = latest(state, await read_generations(written, hosts, HINT_SECONDS))
    finally:
        await hosts.close()
    return newest.file if newest else None


def lacking_keys(written: ClusterSpec, state: StateFolder, applied: AppliedFile) -> set[str]:
    """Name the settings in which the cluster file is older than the applied one.

    These are no pending edits. They stay in the text, so that it is refused as outdated.
    """
    file = written.file
    if file is None or not is_tracked(written) or has_had(state, file.path, applied):
        return set()
    keys = {edit.key for edit in missing_edits(settings_of(file.text), applied)}
    return set() if keys and is_reverted(file, applied) else keys


def is_of_manager(edit: SettingChange, written: ClusterSpec) -> bool:
    """Tell whether an edit only describes members that kubeadm manages."""
    return written.abilities.follows_manager and edit.key.startswith(("members", "hosts", "etcd"))


def is_elsewhere(written: ClusterSpec, wanted: ClusterSpec) -> bool:
    """Tell whether the cluster file names none of the hosts that a change would work on.

    Then the file may describe a copy of the cluster, and no command may touch the original.
    """
    named = {member.host for member in written.members}
    return written.abilities.needs_host and named.isdisjoint(x.host for x in wanted.members)


def would_apply_file(plan: Plan, change: Change) -> bool:
    """Tell whether a plan gives members or consumers what the cluster file says."""
    if change.command in RESTORES or change.edit is not None or configures(plan):
        return True
    if any(Trait.PART_OF_RENEWAL in step.traits for step in plan.bare_steps):
        return change.command in ("pki renew", "pki rotate-ca")
    return change.goal is Goal.MATCH_FILE and plan.waiting is None and bool(plan.steps)


def inseparable_refusal(edits: Edits) -> Refusal:
    """Build the refusal of a plan that cannot do without pending edits."""
    return Refusal(
        "This command would also apply pending edits of the cluster file.",
        "\n".join(["It cannot use the former settings in place of these:", *lines_of(edits)]),
        Remedy("Undo the edits, or apply them first:", Command("apply")),
        "REF-008",
    )


def lines_of(edits: Edits) -> list[str]:
    """Return the edits as indented lines of a diff, and cut a long list short."""
    lines = [f"  {line}" for line in edit_lines(edits)]
    if len(lines) <= MOST_LINES + 1:
        return lines
    return [*lines[:MOST_LINES], f"  and {len(lines) - MOST_LINES} more lines"]
