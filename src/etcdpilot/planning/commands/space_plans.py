"""Plans defragmentation, and the repair of a full database (alarm NOSPACE).

A member does not answer while it is defragmented. So this is done one at a time, the leader last
and after it has handed over, and not while another member is down, joining or behind.
"""

from collections.abc import Iterable, Iterator
from copy import replace

from msgspec import Struct

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Act, Command, Remedy
from etcdpilot.model.etcd import space
from etcdpilot.model.etcd.answers import AlarmType, MemberStatus
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.state.member_state import described
from etcdpilot.model.state.membership import LAGGING
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.space_steps import (
    CompactHistory,
    DefragmentMember,
    DisarmNoSpace,
    ProveWrite,
)
from etcdpilot.model.steps.steps import SaveSnapshot, Step
from etcdpilot.planning.checks import proof
from etcdpilot.planning.checks.general_checks import NO_HOST_CHANGES, OptOuts, plan_of
from etcdpilot.planning.checks.running_releases import running_releases
from etcdpilot.planning.converge.member_changes import hand_over, leader_last
from etcdpilot.planning.converge.service_order import differing_options

MIB = 2**20
ALARM = "of the alarm NOSPACE"  # follows `because`
NEARLY_FULL = "the database is nearly full"
# etcd writes the new database next to the old one, and then replaces it.
ROOM_FACTOR = 1.1
ROOM_LEFT = 64 * MIB  # the log preallocates its files


class Worth(Struct, frozen=True):
    """How much free space in a database justifies defragmentation; both values must be reached.

    `share`: of the database's size, from 0 to 1. `bytes`: the free space. Without both, it is
    worth it whenever `doctor` suggests it.
    """

    share: float | None = None
    bytes: int | None = None


def defrag_plan(
    inputs: PlanningInput,
    worth: Worth,
    only: frozenset[str] = frozenset(),
    done: frozenset[str] = frozenset(),
) -> Plan:
    """All members with enough free space, or those in `only`, except those that are `done`."""
    statuses = inputs.observed.etcd.answers
    asked = (only or frozenset(statuses)) - done
    reasons = {
        name: because(status)
        for name, status in statuses.items()
        if name in asked and is_worth_it(status, worth)
    }
    # Nothing is known of the databases of the others, so "nothing to do" could be wrong.
    unseen = inputs.observed.membership.out_of_reach.keys() - done
    unseen &= only or unseen
    return judged(inputs, defrag_steps(inputs, reasons), [*reasons, *sorted(unseen)])


def nospace_plan(inputs: PlanningInput, keep: int, up_to: int = 0, *, prove: bool = True) -> Plan:
    """Without the alarm, nothing is done unless `prove`: then a database that is nearly full gets
    room too, and any other is only checked. `up_to`: the last revision that a saved plan
    compacts."""
    alarms = [each for each in inputs.observed.etcd.alarms if each.type is AlarmType.NOSPACE]
    if not alarms and not prove:
        return plan_of(inputs, without=NO_HOST_CHANGES)
    statuses = inputs.observed.etcd.answers.values()
    if not alarms and not any(
        space.is_nearly_full(each.db_size, each.db_size_quota) for each in statuses
    ):
        return judged(inputs, [ProveWrite()], [])
    if alarms and prove and (removals := tuple(learner_removals(inputs))):
        again = "To let it join again afterwards: " + Command("apply")
        first = plan_of(inputs, removals, warnings=(again,), without=NO_HOST_CHANGES)
        return replace(first, continues=True)
    names = {entry.id: name for name, entry in inputs.entries.items()}
    raised = tuple(sorted({names.get(each.member_id, as_hex(each.member_id)) for each in alarms}))
    return judged(
        inputs, nospace_steps(inputs, raised, keep, up_to), list(inputs.observed.etcd.answers)
    )


def learner_removals(inputs: PlanningInput) -> Iterator[RemoveMember]:
    """Remove our own learners. The alarm blocks their promotion, and they block its repair."""
    wanted = inputs.wanted
    if not wanted.has_hosts or wanted.abilities.follows_manager:
        return
    for name, entry in inputs.entries.items():
        if entry.is_learner and name in wanted.names:
            yield RemoveMember(
                name, as_hex(entry.id), because="a learner blocks the defragmentation"
            )


def nospace_steps(
    inputs: PlanningInput, raised: tuple[str, ...], keep: int, up_to: int
) -> Iterator[Step]:
    """The backup comes first, because the compaction deletes old revisions. The alarm is disarmed
    last, because a write without free space would raise it again."""
    statuses = inputs.observed.etcd.answers
    revision = safe_revision(statuses, keep)
    if up_to:
        revision = min(revision, up_to)
    reason = ALARM if raised else NEARLY_FULL
    because = "the next step deletes old revisions" if revision > 1 else reason
    yield SaveSnapshot(because, is_urgent=True)
    if revision > 1:
        yield CompactHistory(
            revision,
            f"{reason}; the last {keep} revisions are kept for clients that still read them",
        )
    yield from defrag_steps(inputs, dict.fromkeys(statuses, reason))
    if raised:
        yield DisarmNoSpace(raised)
    yield ProveWrite()


def safe_revision(statuses: dict[str, MemberStatus], keep: int) -> int:
    """The revision of the slowest member, minus `keep` for clients that are a little behind.

    Compacting at the present revision would cancel every watch that has not received the last
    change.
    """
    return min((status.revision for status in statuses.values()), default=0) - keep


def defrag_steps(inputs: PlanningInput, reasons: dict[str, str]) -> Iterator[Step]:
    known = inputs.observed.membership
    members = known.names  # without a load balancer
    if known.quorum.is_complete:
        # One that is to be replaced on its own host answers under its name. The proof does not see
        # its pause, which is as safe as that of any other while all answer.
        members |= {plain_name(name) for name in known.voters}
    for name in leader_last(members & reasons.keys(), inputs):
        yield from hand_over(name, inputs)
        yield DefragmentMember(name, reasons[name])


def is_worth_it(status: MemberStatus, worth: Worth) -> bool:
    free = free_bytes(status)
    if worth == Worth():
        return space.is_worth_defragmenting(
            status.db_size, status.db_size - free, status.db_size_quota
        )
    least = space.least_free_bytes(status.db_size_quota) if worth.bytes is None else worth.bytes
    share = space.FREE_SHARE if worth.share is None else worth.share
    return free >= least and free >= share * status.db_size


def free_bytes(status: MemberStatus) -> int:
    """At most. Before 3.4, the whole file may be free."""
    return max(0, status.db_size - status.db_size_in_use)


def because(status: MemberStatus) -> str:
    free, size = free_bytes(status), max(1, status.db_size)
    if size < MIB:
        return "it was requested"
    if not status.db_size_in_use:
        return f"its database has {size / MIB:.1f} MiB, and this release does not report how much is free"
    return f"{free / MIB:.1f} of {size / MIB:.1f} MiB in its database are free ({100 * free // size} %)"


def judged(inputs: PlanningInput, steps: Iterable[Step], defragmented: list[str]) -> Plan:
    observed = inputs.observed
    if defragmented:
        refusals = [*ill_health(inputs), *no_room(observed, defragmented)]
    else:
        refusals = list(no_quorum(inputs))
    without: OptOuts = NO_HOST_CHANGES
    if refusals:
        without = {**without, "quorum": "The plan is refused, and the proof would repeat why."}
    return plan_of(inputs, steps, refusals, warnings(observed, defragmented), without=without)


def no_quorum(inputs: PlanningInput) -> Iterator[Refusal]:
    quorum = inputs.observed.membership.quorum
    if not quorum.holds:
        yield Refusal(
            "There is no quorum, so nothing can be written.",
            f"{proof.short_of(quorum)}.",
            proof.start_first(inputs.wanted),
            "I2",
        )


def ill_health(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refused if the cluster could not continue without one member."""
    wait = Remedy("To see which member differs, and what to do:", Command("doctor --compare-data"))
    yield from no_quorum(inputs)
    observed, wanted = inputs.observed, inputs.wanted
    members = observed.membership
    down = {name: each for name, each in members.unusable.items() if each.has_failed}
    if members.out_of_reach:
        yield proof.out_of_reach("defragment", members, wanted.manager)
    if down:
        yield Refusal(
            f"Members are not defragmented while another member {next(iter(down.values())).clause}.",
            f"{described(down)}.",
            USE_REPAIR,
            "I4",
        )
    entries = observed.etcd.members.value if isinstance(observed.etcd.members, Known) else ()
    if learners := [entry for entry in entries if entry.is_learner]:
        names = ", ".join(sorted(observed.membership.learners))
        learner_id = as_hex(learners[0].id)
        promote, remove = Command("member promote"), Command("member remove {}", learner_id)
        if wanted.has_hosts:  # the cluster file goes on listing it
            promote = Command("apply")
            remove = Command("ctl -- member remove {}", learner_id).doing(
                Act.REMOVE, on=[learner_id]
            )
        remedy = Remedy("Promote it first:", promote, "If that is not possible, remove it:", remove)
        if not observed.reachable and members.learners - observed.etcd.answers.keys():
            remedy = Remedy("Start it on its host and promote it, or remove it:", remove)
        if observed.etcd.alarms:  # then no member can be promoted
            remedy = Remedy("Remove it, and add it again afterwards:", remove)
        yield Refusal(
            "Members are not defragmented while the cluster has a learner.",
            f"{names} is still a learner. Defragmenting at the same time has corrupted data in the past.",
            remedy,
            "I23",
        )
    if any(alarm.type is AlarmType.CORRUPT for alarm in observed.etcd.alarms):
        yield Refusal(
            "Nothing is changed while the alarm CORRUPT is raised.",
            "The members have different data.",
            wait,
            "I22",
        )
    yield from lagging(observed)


def lagging(observed: Observation) -> Iterator[Refusal]:
    applied = {name: status.raft_applied_index for name, status in observed.etcd.answers.items()}
    slow = [name for name, index in applied.items() if max(applied.values()) - index > LAGGING]
    if slow:
        yield Refusal(
            "Members are not defragmented while another member catches up.",
            f"{', '.join(slow)} is more than {LAGGING} entries behind.",
            "Wait until it has caught up, and run this again.",
            "I23",
        )


def no_room(observed: Observation, names: list[str]) -> Iterator[Refusal]:
    for name in names:
        status, host = observed.etcd.status(name), observed.host(name)
        if not isinstance(status, Known) or not isinstance(host, Known):
            continue
        needed = int(status.value.most_in_use * ROOM_FACTOR) + ROOM_LEFT
        if host.value.machine.free_bytes < needed:
            yield Refusal(
                f"The disk of {name} has no room for a second copy of the database.",
                f"{host.value.machine.free_bytes // MIB} MiB are free there, {needed // MIB} MiB are needed.",
                f"Free space on {name}, and run this again.",
                "REF-015",
            )


def warnings(observed: Observation, names: list[str]) -> Iterator[str]:
    """About releases with known bugs during a defragmentation."""
    old = sorted(
        {
            status.version
            for name, status in observed.etcd.answers.items()
            if name in names and is_risky(status)
        }
    )
    if old:
        yield (
            f"etcd {', '.join(old)} can corrupt the data of a member that crashes or receives a snapshot while it is "
            "defragmented; fixed in 3.4.38, 3.5.23 and 3.6.5"
        )


def is_risky(status: MemberStatus) -> bool:
    version = Version.parse(status.version)
    mended = {(3, 4): Version(3, 4, 38), (3, 5): Version(3, 5, 23), (3, 6): Version(3, 6, 5)}
    first = mended.get(version.line)
    return first is not None and version < first


def disarm_steps(inputs: PlanningInput) -> Iterator[DisarmNoSpace]:
    """End NOSPACE if `apply` raises the quota. This follows the last restart, or the alarm would
    come back. After an interruption at that point, only the rollout's record shows the change."""
    wanted, etcd = inputs.wanted, inputs.observed.etcd
    if {alarm.type for alarm in etcd.alarms} != {AlarmType.NOSPACE}:
        return
    if wanted.version and set(running_releases(inputs.observed).values()) != {wanted.version}:
        return
    sizes = [status.db_size for status in etcd.answers.values()]
    quotas = (member.quota or space.DEFAULT_QUOTA for member in wanted.members)
    if any(0 < space.FULL * quota <= max(sizes, default=0) for quota in quotas):
        return
    running = {name for name, host in inputs.observed.reachable.items() if host.runs} & wanted.names
    changes = any(space.QUOTA_OPTION in differing_options(inputs, name) for name in running)
    if changes or inputs.recorded.rollout is not None:
        yield DisarmNoSpace((wanted.name,))
