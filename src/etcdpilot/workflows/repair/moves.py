"""Turns a move of the rule table into repairs, questions and tasks, and a repair into its change.

There is one table of moves for all clusters. What needs only etcd's API stands here. What stops,
starts or edits a member is left to the `RepairPlatform`.
"""

from collections.abc import Iterator
from copy import replace

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import CRASH_LOOP, DISK_FAULT
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.facts import Ailment, AilmentKind
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known
from etcdpilot.model.next_step import (
    ACCEPT_GUESS,
    Deed,
    ManualTask,
    NextStep,
    Question,
    Repair,
    RepairRequest,
    Topic,
)
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.repair_picture import Cure, Move, Picture
from etcdpilot.model.reports.histories import differences_in
from etcdpilot.model.steps.space_steps import DisarmCorrupt
from etcdpilot.observing.members.member_evidence import look_at_members
from etcdpilot.planning.checks.general_checks import NO_HOST_CHANGES, plan_of
from etcdpilot.planning.repair.faults import FULL, cause_of, faults_in
from etcdpilot.workflows.change.change_interface import Change, Goal
from etcdpilot.workflows.change.planning_input import look
from etcdpilot.workflows.commands import command_changes
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.repair.repair_interface import RepairPlatform
from etcdpilot.workflows.repair.space_measuring import ways_to_free_space

NEW_CA = "Every client needs a new certificate."
# These cures lose nothing, and need no decision.
MENDING = {
    AilmentKind.DRIFT: Deed.APPLY,
    AilmentKind.ORIGINAL_FILES: Deed.RESTART,
    AilmentKind.FRAGMENTED: Deed.DEFRAGMENT,
    AilmentKind.OLD_PEER_URL: Deed.UPDATE_MEMBER,
    AilmentKind.BAD_CERTIFICATE: Deed.RENEW,
}


def steps_for(  # noqa: C901 - one case for each
    move: Move, picture: Picture, platform: RepairPlatform
) -> Iterator[NextStep]:
    """Yield the repairs, questions or tasks that could make this move, the gentlest first.

    `picture` includes the answers that are assumed, such as a lost host.
    """
    diagnosis = platform.diagnosis
    cause, names = cause_of(diagnosis, move), move.members
    match move.cure:
        case Cure.CORRECT:
            yield from platform.corrections(names)
        case Cure.START:
            yield from platform.starts(cause, names)
        case Cure.SET_ASIDE:
            yield from platform.endings(cause, names)
        case Cure.REJOIN | Cure.REMOVE:
            yield from platform.rejoins(cause, move, picture)
        case Cure.PROMOTE:
            yield from platform.promotions(cause, move, picture)
        case Cure.REPLACE_HOST if can_install(names[0], platform.cluster):
            yield from platform.host_replacements(cause, names[0], picture)
        case Cure.REPLACE_HOST:
            yield Repair.asking(cause, RepairRequest(Deed.REMOVE_MEMBER, names[0]))
        case Cure.RENEW:
            yield from platform.renewals(cause, is_after_start=bool(names))
        case Cure.FREE_SPACE:
            yield from platform.larger_quotas(cause)
            yield from ways_to_free_space(cause, diagnosis.evidence)
        case Cure.DISARM:
            purpose = "Compare the members, and clear the alarm"
            yield Repair.asking(cause, RepairRequest(Deed.DISARM), purpose)
        case Cure.MEND:
            yield from platform.completions()
            for fault in faults_in(diagnosis):
                yield from cures_for(fault, platform)
        case Cure.REBUILD if any(start.unmounted for start in diagnosis.evidence.starts):
            # That disk may have the newest data.
            disk_faults = (each for each in diagnosis.findings if each.rule == DISK_FAULT)
            yield platform.task(next(disk_faults, cause))
        case Cure.REBUILD:
            yield from platform.rebuilds(cause, names, picture)
        case Cure.FINISH_REBUILD:
            yield from platform.rebuild_completions(cause, names)
        case Cure.CALL_PERSON:
            yield from platform.tasks(cause, names, picture)


def can_install(name: str, cluster: Cluster) -> bool:
    """Tell whether etcdpilot could install this member on another host."""
    wanted = cluster.wanted
    is_ours = cluster.owns_configuration and name in wanted.names
    return is_ours and not wanted.abilities.follows_manager


def cures_for(fault: Finding, platform: RepairPlatform) -> Iterator[NextStep]:
    """Yield the repairs or questions for one fault of a cluster whose members all work.

    A full or fragmented database needs only etcd's API. Drifted files, an old peer URL,
    certificates and past crashes need the members' configuration. Other faults have no cure.
    """
    ailment = fault.facts.ailment
    kind = ailment.kind if ailment else None
    if kind is AilmentKind.FRAGMENTED:
        yield Repair.asking(fault, RepairRequest(Deed.DEFRAGMENT))
    if fault.rule in FULL:
        yield from ways_to_free_space(fault, platform.diagnosis.evidence)
    elif kind is AilmentKind.FRAGMENTED or not platform.cluster.owns_configuration:
        return
    elif fault.rule == CRASH_LOOP:
        restart = RepairRequest(Deed.RESTART, fault.where)
        reset = Repair.asking(fault, restart, "If so, a restart resets the count")
        answers = (ManualTask(fault, Remedy(fault.remedy)), replace(reset, options=(ACCEPT_GUESS,)))
        text = f"{fault.where} runs now. Is the cause of its crashes gone?"
        yield Question(fault, Topic.CONSENT, text, answers)
    elif kind is AilmentKind.AGING_CA:
        rotation = Repair.asking(fault, RepairRequest(Deed.ROTATE_CA), loses=NEW_CA)
        answer = replace(rotation, options=(("--new-ca",),))
        yield Question(fault, Topic.CONSENT, "May the CA be replaced?", (answer,))
    elif kind in (AilmentKind.LOCKED_OUT, AilmentKind.EXPIRED_CA):
        yield from platform.renewals(fault)
    elif ailment and kind in MENDING:
        yield Repair.asking(fault, mending(ailment))


def mending(ailment: Ailment) -> RepairRequest:
    return RepairRequest(MENDING[ailment.kind], ailment.member, ailment.peer_url)


def change_of(request: RepairRequest, cluster: Cluster) -> Change:  # noqa: C901 - one case for each
    """Make the change of a request that replaces no data."""
    member, host = request.member, request.host
    match request.deed:
        case Deed.APPLY:
            return command_changes.apply()
        case Deed.UP:
            return command_changes.up()
        case Deed.RESTART:
            return command_changes.restart(member=[member] if member else [])
        case Deed.DEFRAGMENT:
            return command_changes.defrag()
        case Deed.COMPACT_OLD:
            return command_changes.recover_nospace()
        case Deed.COMPACT_ALL:
            return command_changes.recover_nospace(keep_history=0)
        case Deed.DISARM:
            return Change("repair", plan_disarming, goal=Goal.KEEP_HEALTHY)
        case Deed.REMOVE_MEMBER:
            return command_changes.member_remove(cluster, member)
        case Deed.REPLACE_MEMBER:
            return command_changes.member_replace(cluster, member, host or None)
        case Deed.UPDATE_MEMBER:
            return command_changes.member_update(cluster, member, host)
        case Deed.PROMOTE:
            return command_changes.member_promote()
        case Deed.RENEW:
            return command_changes.pki_renew()
        case Deed.RESCUE | Deed.RESCUE_WITH_NEW_CA:
            return command_changes.pki_rescue(new_ca=request.deed is Deed.RESCUE_WITH_NEW_CA)
        case Deed.ROTATE_CA:
            return command_changes.pki_rotate_ca()
        case Deed.RESET_PASSWORD:
            return command_changes.recover_password()
    raise AssertionError(f"{request.deed} replaces data")


async def plan_disarming(context: ClusterContext) -> Plan:
    """Plan to clear the alarm CORRUPT, but refuse unless the voters' hashes are seen to agree."""
    inputs = await look(context)
    evidence = await look_at_members(context.connection, effort=Effort.COMPLETE)
    voters = [member for member in evidence.members if member.entry and member.is_voter]
    is_compared = len(voters) < 2 or all(isinstance(member.hash, Known) for member in voters)
    refusals = []
    if not is_compared or any(differences_in(evidence)):
        what = "The alarm CORRUPT stays: the members' data differs, or could not be compared."
        refusals.append(Refusal(what, "", Remedy(Command("doctor --compare-data")), "I22"))
    return plan_of(inputs, [DisarmCorrupt()], refusals, without=NO_HOST_CHANGES)
