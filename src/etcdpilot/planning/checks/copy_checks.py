"""Decides what a plan may do to the copies of the data. `workflows/change/gate.py` observes them.

Three kinds of steps can cost an acknowledged write. The leader overwrites a member that starts. A
member that joins copies the leader, right or wrong. And data that is set aside is no longer served.
A restore, a rebuild or `destroy` gives up all copies at once, which needs a `Clearance`.
"""

from collections.abc import Collection, Iterator, Sequence
from copy import replace
from itertools import chain
from typing import assert_never

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.consent import Consent
from etcdpilot.model.member_refs import MemberRole, plain_name, role_of
from etcdpilot.model.next_step import USE_REPAIR, Topic
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.reports.clearance import Clearance, open_topic
from etcdpilot.model.reports.copies import NO_COPIES, Copies, CopyKind, DataCopy, not_compared
from etcdpilot.model.reports.evidence import MemberEvidence
from etcdpilot.model.reports.histories import (
    History,
    contested,
    histories_of,
    summary_of,
    with_only_copies_apart,
    with_writes,
)
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.member_state import majority
from etcdpilot.model.state.membership import MemberState, Quorum
from etcdpilot.model.state.observation import BEFORE_RESTORE, ReturnedMember
from etcdpilot.model.steps.step_facts import DataEffect, affected
from etcdpilot.model.steps.steps import DisableService, KeepCopy, Step
from etcdpilot.planning.checks.general_checks import cut_after, preceded_by
from etcdpilot.planning.checks.stops import in_deleted_files

WORKING = (MemberState.VOTING, MemberState.LEARNING)
NOT_COMPARED = "it could not be compared with the other members, whose leader may overwrite it"


class AffectedMembers(Struct, frozen=True):
    """Names the members whose data a plan touches."""

    starting: frozenset[str] = frozenset()  # that were down, with the data that they have now
    set_aside: frozenset[str] = frozenset()
    removed: frozenset[str] = frozenset()  # voters; their data may stay where it is
    filled: frozenset[str] = frozenset()
    removed_first: frozenset[str] = frozenset()  # before any member is filled
    abandoned: frozenset[str] = frozenset()  # their cluster ends, or gets other data
    closing: frozenset[str] = frozenset()  # they stop, or open their files again
    dropped: frozenset[DataEffect] = frozenset()  # from the content of all members
    connected: frozenset[str] = frozenset()  # they get certificates, and take no part so far

    @property
    def is_any(self) -> bool:
        """Tell whether any member starts, joins, leaves or has its data set aside.

        Such a plan needs a comparison of the members' data.
        """
        return bool(self.starting or self.set_aside or self.removed or self.filled)

    def gives_up(self, copy: DataCopy) -> bool:
        """Tell whether the plan sets this copy aside, or removes its member."""
        return is_among(copy, self.set_aside | self.removed)


def is_among(copy: DataCopy, names: Collection[str]) -> bool:
    """Tell whether this copy belongs to one of the named members, or to its predecessor.

    The name in the copy's own files counts too.
    """
    own = {copy.name, copy.place.name if copy.place else copy.name}
    return not set(map(common_name, own)).isdisjoint(map(common_name, names))


def common_name(name: str) -> str:
    """Return the name that a member shares with its successor. A host left behind shares none."""
    return name if role_of(name) is MemberRole.LEFT else plain_name(name)


def affected_members(plan: Plan, done: Sequence[Step]) -> AffectedMembers:
    """Group the members by what the plan's steps do to their data: start it, fill it, give it up.

    The start of a member that the steps `done` have stopped or started is not at stake, because it
    cannot have other writes. Nor is a start with restored data, which all members share.
    """
    steps = plan.bare_steps
    restored = affected(steps, DataEffect.RESTORES)
    known = restored | affected(done, DataEffect.STOPS, DataEffect.STARTS, DataEffect.AWAITS)
    starting, set_aside, removed, filled, removed_first = (set[str]() for _ in range(5))
    abandoned, closing, dropped = set[str](), set[str](), set[DataEffect]()
    renewed = affected(steps, DataEffect.CONNECTS)
    connected = {name for name in renewed if plan.start.state_of(name) not in WORKING}
    for effect, names in chain.from_iterable(step.effects.items() for step in steps):
        match effect:
            case DataEffect.STARTS:
                down = {name for name in names if plan.start.state_of(name) not in WORKING}
                starting |= down - known - set_aside
            case DataEffect.REPLAYS:
                starting.update(names)
            case DataEffect.STOPS | DataEffect.REOPENS | DataEffect.DISMISSES:
                closing.update(names)
            case DataEffect.ADMITS:
                filled.update(names)
                known = known.union(names)
            case DataEffect.FILLS:
                filled.update(names)
            case DataEffect.REMOVES:
                voters = plan.start.voters.intersection(names)  # a learner acknowledges no write
                removed |= voters
                removed_first.update(() if filled else voters)
            case DataEffect.SETS_ASIDE | DataEffect.DELETES:
                given_up = abandoned if restored else set_aside
                given_up.update(names)
            case DataEffect.ABANDONS | DataEffect.RESTORES:
                abandoned.update(names)
            case DataEffect.DROPS_HISTORY | DataEffect.DROPS_V2_STORE:
                dropped.add(effect)
            case (
                DataEffect.AWAITS
                | DataEffect.COPIES
                | DataEffect.RESCUES
                | DataEffect.MOVES
                | DataEffect.CONNECTS
            ):
                pass  # every write stays with its member
            case _:
                assert_never(effect)
    return AffectedMembers(
        frozenset(starting),
        frozenset(set_aside),
        frozenset(removed),
        frozenset(filled),
        frozenset(removed_first),
        frozenset(abandoned),
        frozenset(closing),
        frozenset(dropped),
        frozenset(connected - abandoned - set_aside - filled),
    )


def uncovered(affected: AffectedMembers, clearance: Clearance | None) -> frozenset[str]:
    """Name the members whose data the plan abandons, but which the user's consent did not cover.

    There are none without a clearance, or if it is not limited to certain members.
    """
    if clearance is None or clearance.members is None:
        return frozenset()
    return affected.abandoned.difference(clearance.members)


def clearance_refusal(
    affected: AffectedMembers, clearance: Clearance | None, copies: Copies = NO_COPIES
) -> Refusal | None:
    """Refuse a plan that gives up more data than its command and the user's consent allow.

    `copies` are those of the members that `uncovered` names.
    """
    effects = affected.dropped | ({DataEffect.ABANDONS} if affected.abandoned else set())
    if not effects:
        return None
    remedy = Remedy("To see how to keep the data:", Command("doctor"))
    if clearance is None or effects != {clearance.effect}:
        what = "This plan would give up data, which its command may not do."
        return Refusal(what, "That is a bug in etcdpilot.", remedy, "REF-001")
    loss, topic = clearance.loss, open_topic(clearance.loss, clearance.consent)
    if topic is Topic.HISTORY:
        what = "This would give up a separate history, or more of it than was shown."
        why = "\n".join(summary_of(Copies((each,))) for each in loss.others)
        return Refusal(what, why, remedy, "CLU-002", facts={"topic": topic.value})
    if clearance.again is not None:
        remedy = Remedy(remedy, "To give it up:", clearance.again.plus("--accept-data-loss"))
    if topic is not None:
        what = "This would lose writes that may have been acknowledged."
        why, again = "\n".join(loss.sentences), clearance.again
        return Refusal(what, why, remedy, "REF-043", recovery=again, lost=loss.writes)
    settled = {copy.name for copy in copies if copies.of(copy).is_settled}
    returned_later = uncovered(affected, clearance) - settled
    if returned_later:
        what = f"The old data on {listed(tuple(sorted(returned_later)))} may have writes that the restored data lacks."
        return Refusal(
            what,
            "It has returned while the recovery was interrupted.",
            remedy,
            "REF-043",
            recovery=clearance.again,
        )
    return None


def endangered(affected: AffectedMembers, copies: Copies) -> list[DataCopy]:
    """Return the copies with differing committed writes that the plan's starts would overwrite.

    With a leader, these are the starting members that may share its lineage: a quorum rejects a
    member of another cluster, and so leaves its data alone. Without a leader, any start may make a
    quorum, so all differing members count, also those that the plan does not start.
    """
    serving = [each for each in copies if each.leader]
    differing = [
        x for x in copies if copies.fate(x) is Relation.DIFFERS and x.kind is CopyKind.MEMBER
    ]
    if not serving:
        return differing if affected.starting else []
    started = (each for each in differing if is_among(each, affected.starting))
    return [each for each in started if any(map(each.may_share_lineage, serving))]


def newer_than_quorum(stored: Sequence[DataCopy], copies: Copies) -> DataCopy | None:
    """Return the first stored copy with writes that a quorum of the members lacks.

    Started, they would hand out its revisions again, and their backups would displace it.
    """
    for backup in stored:
        own = (copy for copy in copies if copy.cluster_id == backup.cluster_id and copy.log.last)
        behind = [x for x in own if 0 < (x.content.highest_revision or 0) < (backup.revision or 0)]
        if any(Quorum(len(each.voter_ids), len(behind)).holds for each in behind):
            return backup
    return None


def open_choice(affected: AffectedMembers, copies: Copies) -> list[History]:
    """Return the histories between which the plan would choose, or nothing if it chooses none.

    It chooses if a start would overwrite differing writes. It also chooses if it gives up a copy
    with writes while there are several histories, or a copy with writes from before a restore.
    """
    if endangered(affected, copies):
        return histories_of(contested(copies))
    written = with_writes(copies)
    leaving = [each for each in written if affected.gives_up(each) and not each.has_no_write]
    histories = histories_of(written)
    if len(histories) == 1:
        histories = with_only_copies_apart(histories[0], leaving)
    is_returned = any(each.kind is CopyKind.RETURNED for each in leaving)
    return histories if leaving and (len(histories) > 1 or is_returned) else []


def unseen_quorum_refusal(plan: Plan, affected: AffectedMembers, copies: Copies) -> Refusal | None:
    """Refuse to give up a serving member if none of the plan's quorum has answered the inventory.

    The plan and the inventory have then each seen one side of a split. Among the `copies` alone,
    nothing would seem to be lost.
    """
    working = tuple(name for name in plan.start.names if plan.start.state_of(name) in WORKING)
    serving = copies.only(copy for copy in copies if copy.leader)
    if not plan.start.quorum.holds or len(histories_of(serving)) != 1:
        return None
    if any(is_among(copy, working) for copy in serving):
        return None
    leaving = tuple(sorted(copy.name for copy in serving if affected.gives_up(copy)))
    if not leaving:
        return None
    what = f"The data of {listed(leaving)} is in use, and could not be compared with that of {listed(tuple(sorted(working)))}."
    why = "They have answered at different times, so they may be two clusters with different keys."
    return Refusal(what, why, Remedy("To look at all members again:", Command("doctor")), "CLU-002")


def unread_quorum_refusal(
    apart: Sequence[MemberEvidence], affected: AffectedMembers, copies: Copies
) -> Refusal | None:
    """Refuse to restart a member of another quorum, or to replace its data, without a comparison.

    The members `apart` refuse our login or TLS, so only their files can be compared, and only if
    they run on those. One that refuses a login has users, so its files must show some write.
    """
    touched = set(map(common_name, affected.set_aside | affected.starting | affected.filled))
    names = set()
    for member in apart:
        name = common_name(member.name)
        if name not in touched:
            continue
        own = [copy for copy in copies if is_among(copy, (name,))]
        if any(copy.is_detached for copy in own):
            return in_deleted_files(name).refusal
        is_unread = all(copy.has_no_write or copies.fate(copy) is Relation.UNKNOWN for copy in own)
        if member.denied and is_unread:
            names.add(name)
    if not names:
        return None
    what = f"The data of {listed(tuple(sorted(names)))} is in use, and could not be compared."
    why = "The login that the other members accept is refused there, so it may be a second cluster."
    remedy = Remedy(
        "With a login that works there, give this user the same password and roles. Then run:",
        Command("doctor"),
    )
    return Refusal(what, why, remedy, "CLU-002")


def given_up_with(
    consent: Consent, histories: Sequence[History], affected: AffectedMembers
) -> list[DataCopy] | None:
    """Return the copies of other histories that the plan gives up, with the user's consent.

    Returns None if the consent does not cover the plan: it names no history to keep, the plan gives
    up all of that one, or it starts a member of another. Raft would then choose, and not the user.
    """
    kept: History | None = None
    others: list[DataCopy] = []
    for history in histories:
        if kept is None and any(copy.name in consent.keeps for copy in history):
            kept = history
        if history is not kept:
            others += history
    if kept is None or all(map(affected.gives_up, kept)):
        return None
    if any(is_among(each, affected.starting) for each in others):
        return None
    return [each for each in others if affected.gives_up(each)]


def until_old_cluster_stops(plan: Plan, copies: Copies, *, serves: bool) -> Plan | None:
    """Cut a plan off after it has stopped the members that are back from before a restore.

    They may acknowledge a write at any moment, so only a comparison after their stop counts.
    Returns None if the plan stops none, or too few for a quorum while none has a leader (`serves`).
    """
    returned = {each.name: each for each in copies if each.kind is CopyKind.RETURNED}
    stops = [
        number
        for number, each in enumerate(plan.steps, 1)
        if isinstance(each.step, DisableService) and each.step.member in returned
    ]
    voters = max((len(each.voter_ids) for each in returned.values()), default=0)
    if not stops or not (serves or len(stops) >= majority(voters)):
        return None
    note = "When the old members have stopped, their data is compared again. Then a second plan follows."
    return replace(cut_after(plan, stops[-1]), warnings=(*plan.warnings, note))


def second_cluster_refusal(
    affected: AffectedMembers, returned: Sequence[ReturnedMember]
) -> Refusal | None:
    """Refuse if the cluster from before a restore has a leader, so that two would accept writes.

    Members whose data the plan sets aside do not count. Returns None if no other has a leader.
    """
    serving = {each.name for each in returned if each.has_leader} - affected.set_aside
    if not serving:
        return None
    what = f"The cluster {BEFORE_RESTORE} has a quorum on {listed(tuple(sorted(serving)))}."
    why = "If this one started too, both would accept writes, which etcd cannot merge."
    return Refusal(what, why, Remedy("Stop the old members first.", USE_REPAIR), "REF-044")


def with_copies_kept(
    plan: Plan, affected: AffectedMembers, copies: Copies, consent: Consent
) -> Plan:
    """Copy the data that could not be compared before it starts, and name what cannot be copied.

    Without a quorum, a start also endangers the members that run and wait for one. If all of them
    run, `reconnections.py` judges their restart.
    """
    starting = [each for each in copies if is_among(each, affected.starting)]
    if any(each.leader for each in copies):
        exposed = starting
    elif all(each.runs for each in starting):
        exposed = []
    else:
        exposed = [
            copy for copy in copies if copy in starting or (copy.runs and copy.log.committed)
        ]

    keeping, warnings = [], []
    for copy in exposed:
        if copies.fate(copy) is not Relation.UNKNOWN:
            continue
        place = copy.place
        if place is None:
            warnings.append(
                f"The data of {copy.name} cannot be read from here. It starts without a comparison or a copy."
            )
            continue
        keeping.append(
            KeepCopy(
                place.name, place.host, place.data, place.wal, NOT_COMPARED, consent.accepts_loss
            )
        )
    return replace(preceded_by(plan, keeping), warnings=(*plan.warnings, *warnings))


def unread_and_set_aside(plan: Plan, affected: AffectedMembers, copies: Copies) -> list[DataCopy]:
    """Return the copies that the plan sets aside, although reading their files has failed.

    A learner does not count, because it has acknowledged no write.
    """
    names = affected.set_aside - plan.start.learners
    return [copy for copy in copies if copy.storage.problem and is_among(copy, names)]


def uncompared(names: Collection[str], copies: Copies) -> Iterator[str]:
    """Yield a warning for each of these members whose data is given up without a comparison."""
    settled: set[str] = set()
    for copy in copies:
        if copies.fate(copy) is not Relation.UNKNOWN:
            settled.update(name for name in names if is_among(copy, (name,)))
    for name in sorted(set(map(plain_name, set(names) - settled))):
        yield not_compared(name)
