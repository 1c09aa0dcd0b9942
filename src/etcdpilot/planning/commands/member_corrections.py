"""Plans corrections in the own files of members that somebody else runs.

One plan deals with one group, and the order is safe: members that do not vote start first and
together, which can only help the quorum. Then one rejoins. Members that work come last, one at a
time. What is left is planned after a new look, because an edit can change how a member is reached.
"""

from collections.abc import Iterator, Sequence
from copy import replace

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Act, Advice, Command, Remedy, instruct
from etcdpilot.model.corrections import CorrectionFacts
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.state.membership import PAUSE, MemberState, Quorum
from etcdpilot.model.steps.correction_steps import (
    CorrectMembers,
    EmptyMembers,
    RecordCorrections,
    RenewInPlace,
)
from etcdpilot.model.steps.member_steps import AddLearner
from etcdpilot.model.steps.steps import Step
from etcdpilot.planning.checks.general_checks import OptOuts, plan_of
from etcdpilot.planning.checks.proof import ROOM_TO_START
from etcdpilot.planning.commands.external_member_plans import unhealthy_refusals
from etcdpilot.planning.converge.member_changes import departure_of, hand_over, leads
from etcdpilot.planning.converge.rejoin import Joiner, rejoin_steps

TRUE = ("1", "t", "true")
SAME_CA = "The expired CA keeps its key, so the certificates of the clients stay valid."
RESTART_TOGETHER = (
    "etcd reads its CA only at its start. Writes pause until a quorum has restarted. Open connections "
    "end, and a client can connect again only once it has the new CA certificate."
)
RESTART_IN_TURN = (
    "etcd reads its CA only at its start, so one member after the other restarts. Open connections "
    "end, and a client can connect again only once it has the new CA certificate."
)
MAY_PAUSE = "No voter is known to be spare, so writes may pause during each restart."
RESTART_LATER = (
    "{} keeps the expired CA until its next start. The other hosts need the renewal too, and "
    "no member can restart alone."
)
STOP_FIRST = instruct("To restart it anyway, stop it first.", Act.STOP)
WAS_READ: OptOuts = {"hosts": "A member has edits only if its host was read."}


def correction_plan(
    inputs: PlanningInput, members: Sequence[CorrectionFacts], running: Quorum
) -> Plan:
    """Plan the next group of corrections: members that are down, one rejoin, or a rolling restart.

    `running` counts the members that may vote, also if they do not answer this machine.
    """
    if renewing := [member for member in members if member.correction.renews]:
        return renewal_plan(inputs, renewing, running)
    refusals = []
    idle, rejoining, working = [], [], []
    for member in members:
        if refusal := start_refusal(member):
            refusals.append(refusal)
        elif member.correction.rejoins:
            rejoining.append(member)
        elif can_restart_without_quorum_loss(member, inputs):
            idle.append(member)
        else:
            working.append(member)
    if idle:
        record = record_step(idle)
        steps = (record, CorrectMembers(record.members, record.corrections))
        without: OptOuts = {**WAS_READ, "login": "No member that votes is touched."}
        return plan_of(inputs, steps, warnings=api_server_warnings(idle), without=without)
    if rejoining:
        warnings = api_server_warnings(rejoining[:1])
        plan = plan_of(inputs, rejoin_of(rejoining[0], inputs), (), warnings, without=WAS_READ)
        return plan.with_refusals(*unhealthy_refusals(plan.steps))
    if refusals or not working:
        return plan_of(inputs, refusals=refusals)
    return rolling_plan(inputs, working, running)


def renewal_plan(
    inputs: PlanningInput, members: Sequence[CorrectionFacts], running: Quorum
) -> Plan:
    """Plan to renew the certificates of all members, and only then to start any.

    A member that may vote goes on running, because etcd reads its certificate for each connection.
    The exception is an expired CA, which takes a rolling restart. But with the old CA of the peers,
    members reject each other, so none can restart alone: all restart together, if they are enough
    for a quorum.
    """
    is_rolling = not any(member.renews_peer_ca for member in members)
    has_majority = running.voters - running.unseen >= running.needed
    refusals, starting = [], []
    for member in members:
        must_reload = has_majority and member.correction.renewed_authorities
        if not member.correction.asks_for_start or (member.may_vote and not must_reload):
            continue
        refusal = start_refusal(member)
        if refusal is None:
            starting.append(member)
        elif member.may_vote:
            refusals.append(replace(refusal, remedy=Remedy(refusal.remedy, STOP_FIRST)))
    record, restart = record_step(members), record_step(starting)
    steps: list[Step] = [record, RenewInPlace(record.members, record.corrections, restart.members)]
    in_turn = [member for member in starting if is_rolling and member.may_vote]
    together = [member for member in starting if member not in in_turn]
    steps += restarts_after_renewal(together, in_turn)
    warnings = list(api_server_warnings(starting))
    if any(member.correction.renewed_authorities for member in members):
        warnings.append(SAME_CA)
    for member in members:
        if member.correction.renewed_authorities and member.may_vote and not has_majority:
            warnings.append(RESTART_LATER.format(member.correction.name))
    without: OptOuts = {**WAS_READ, "login": "Only files of certificates change."}
    if in_turn:
        warnings.append(RESTART_IN_TURN)
        if running.answering + len(together) <= running.needed:
            warnings.append(MAY_PAUSE)
            without = {**without, "quorum": "With an expired CA, no client can connect anyway."}
    elif any(member.may_vote for member in starting):
        warnings.append(RESTART_TOGETHER)
        without = {**without, "quorum": "With an expired CA, no member could reconnect alone."}
    return plan_of(inputs, steps, refusals, warnings, without=without)


def restarts_after_renewal(
    together: Sequence[CorrectionFacts], in_turn: Sequence[CorrectionFacts]
) -> Iterator[Step]:
    """Yield one restart for the first group, and then one for each member of the second."""
    if together:
        record = record_step(together)
        yield CorrectMembers(record.members, record.corrections)
    for member in in_turn:
        yield CorrectMembers((member.correction.name,), (member.correction,), is_rolling=True)


def api_server_warnings(members: Sequence[CorrectionFacts]) -> Iterator[str]:
    """Yield a warning for each static pod that its node's kube-apiserver may restart too."""
    for name in (member.correction.name for member in members if member.is_static_pod):
        yield f"kube-apiserver on the node of {name} is restarted too, if that member is down and is its only etcd."


def can_restart_without_quorum_loss(member: CorrectionFacts, inputs: PlanningInput) -> bool:
    """Tell whether the member cannot vote, or is down while a quorum answers without it."""
    membership = inputs.observed.membership.directly_reached
    is_outside = membership.is_down(member.correction.name)
    return not member.may_vote or (is_outside and membership.quorum.holds)


def start_refusal(member: CorrectionFacts) -> Refusal | None:
    """Return why a corrected member must not start, or None if it may.

    A second mistake would do harm as soon as the first is corrected: `force-new-cluster`, an
    unmounted or full disk, missing data, or another known obstacle to its start.
    """
    correction = member.correction
    remedy: Advice
    if member.options.get("force-new-cluster", "").lower() in TRUE:
        why = "It has the option `force-new-cluster`, and would form a cluster of its own."
        remedy = "Remove that option, and run this again."
    elif member.unmounted:
        why = f"The disk of its data is not mounted at {member.unmounted}."
        remedy = "A mount may hide its data. Follow the finding DATA-021 of: " + Command("doctor")
    elif member.has_served and not member.has_data and not correction.rejoins:
        why = f"It has served clients before, and would start empty: {correction.wal} has no WAL."
        remedy = "Put its data there, or correct its `data-dir` and `wal-dir`. Then run this again."
    elif member.may_vote and member.free_bytes is not None and member.free_bytes < ROOM_TO_START:
        why = "Its disk is full, so it would not start again."
        remedy = f"Free space for {correction.data}, and run this again."
    elif member.obstacles:
        why = " ".join(("It works now, but may not start again.", *member.obstacles))
        remedy = "Leave it running. Correct that, and run this again."
    else:
        return None
    return Refusal(f"{correction.name} cannot be started safely.", why, remedy, "I7")


def record_step(members: Sequence[CorrectionFacts]) -> RecordCorrections:
    """Return the step that records these corrections on their hosts, for a later run to finish."""
    corrections = tuple(member.correction for member in members)
    return RecordCorrections(tuple(each.name for each in corrections), corrections)


class UnitJoiner(Joiner):
    """Supplies the steps by which a member rejoins under its own unit, which somebody else wrote.

    Its start also ends the record of the correction on its host.
    """

    def __init__(self, member: CorrectionFacts, *, is_listed: bool) -> None:
        """Prepare the rejoin of a member. `is_listed`: the member list has its name."""
        self.name = member.correction.name
        self.member, self.is_listed = member, is_listed

    def resumes_from(self, listed: MemberState) -> MemberState:
        """Return the state from which the rejoin goes on: ABSENT if the member is not listed."""
        return listed if self.is_listed else MemberState.ABSENT

    def vacate(self, state: MemberState) -> Iterator[Step]:
        """Yield the step that stops the member and sets its data aside, unless it has a new ID."""
        if state is MemberState.ABSENT:  # otherwise the data is that of its new ID
            yield EmptyMembers((self.name,), (self.member.correction,))

    def admit(self, *, as_voter: bool) -> Iterator[Step]:
        """Yield the step that adds the member, always as a learner."""
        yield AddLearner(self.name, self.member.peer_urls)

    def start(self, state: MemberState) -> Iterator[Step]:
        """Yield the step that makes the member's corrections, and starts it."""
        yield CorrectMembers((self.name,), (self.member.correction,))


def rejoin_of(member: CorrectionFacts, inputs: PlanningInput) -> Iterator[Step]:
    """Yield the steps that remove a member, empty it, and let it join again.

    The old ID is recorded first, so that a plan after an interruption can tell it from the new.
    """
    name = member.correction.name
    entry = inputs.entries.get(name)
    departures = []
    if entry is not None and as_hex(entry.id) == member.correction.member_id:
        departures.append(departure_of(name, inputs, "it rejoins with empty data"))
    yield record_step([member])
    joiner = UnitJoiner(member, is_listed=entry is not None)
    yield from rejoin_steps(inputs.observed.membership, departures, joiner)


def rolling_plan(
    inputs: PlanningInput, members: Sequence[CorrectionFacts], running: Quorum
) -> Plan:
    """Plan to correct and restart working members one at a time, the leader last.

    If some of them do not answer this machine, only those are planned now. Refuse if that could
    cost the quorum, or mix two histories. The proof of `plan_of` covers the members that answer,
    and `running` the others.
    """
    silent = [member for member in members if not member.correction.was_working]
    refusals = []
    may_have_quorum = running.answering + running.unseen >= running.needed
    if silent and may_have_quorum and running.tolerance <= 0 and running.voters > 2:
        refusals.append(
            Refusal(
                f"Cannot restart {silent[0].correction.name}: the quorum may need it.",
                f"It does not answer here, and {running.answering} of {running.voters} members are known to run.",
                Remedy(
                    "Start the others, and name the hosts of all members:",
                    Command("doctor --host HOST", selects=False),
                ),
                "I2",
            )
        )
    if running.voters > 1 and sum(member.switches_data for member in members) >= running.needed:
        refusals.append(
            Refusal(
                "Cannot switch the members to other data in a rolling restart.",
                "Two histories with the same IDs would meet, and one could overwrite the other.",
                instruct(
                    "Stop all members, make the changes above, and start them again.", Act.STOP_ALL
                ),
                "I7",
            )
        )
    leader_last = sorted(members, key=lambda each: leads(each.correction.name, inputs))
    record = record_step(silent or leader_last)
    steps: list[Step] = [record]
    for correction in record.corrections:
        steps += hand_over(correction.name, inputs)
        steps.append(CorrectMembers((correction.name,), (correction,)))
    warnings = [PAUSE] if running.voters <= 2 else []
    warnings += api_server_warnings(silent or members)
    return plan_of(inputs, steps, refusals, warnings, without=WAS_READ)
