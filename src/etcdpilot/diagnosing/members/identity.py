"""The cluster as a whole: whether it answers, and has a majority."""

__lazy_modules__ = ["etcdpilot.model.spec.embedded_etcd"]

from collections import defaultdict
from collections.abc import Iterator
from copy import replace

from etcdpilot.diagnosing.cluster_state import (
    BY_REPAIR,
    CLUSTER,
    counted_members,
    examination_of,
    is_forming,
    is_one_cluster,
    quorum_of,
    standing,
    standings_of_voters,
)
from etcdpilot.diagnosing.members.membership_rules import (
    is_hung,
    lacks_cause,
    reason,
    restart_advice,
    why_down,
)
from etcdpilot.diagnosing.wording.whole_logs import read_whole_log
from etcdpilot.model.advice import Act, Advice, Command, Remedy, instruct, mention
from etcdpilot.model.facts import LOST_QUORUM, Fix
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.handshakes import NOT_FOR_US
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.embedded_etcd import Embedded, K0s
from etcdpilot.model.state.member_state import Standing, described
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.units import time_text


def nobody_answers(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Without a single answer nothing is known of the cluster, perhaps because of this client."""
    # A learner answers without a quorum, too. But it may be the only endpoint that a user gave.
    asked = [each for each in evidence.members if each.signs.is_voter or not evidence.managed]
    if isinstance(evidence.entries, Known) or any(each.answers or each.denied for each in asked):
        return
    if any(standing(each, evidence).runs_in_vain for each in evidence.members):
        return  # `no_quorum` tells
    if evidence.managed:
        yield all_down(evidence)
        return
    reasons = "; ".join(f"{member.url} {reason(member, evidence)}" for member in evidence.members)
    remedies = client_remedies(evidence)
    running = [each.location for each in evidence.starts if each.runs]
    look: Advice = "Check the endpoints, and whether etcd runs on its hosts."
    if running:
        look = read_whole_log(running[0], evidence)
    finding = Finding.critical(
        "CLU-022",
        CLUSTER,
        f"No member can be reached: {reasons}.",
        "Nothing is known about the cluster itself: it may work for other clients."
        if remedies
        else "",
        next(iter(remedies), look),
    )
    yield replace(finding, lacks_cause=bool(evidence.starts) and not remedies)


def client_remedies(evidence: ClusterEvidence) -> list[str]:
    met = (each.handshake.outcome for each in evidence.members if each.handshake)
    return [NOT_FOR_US[each] for each in met if each in NOT_FOR_US]


def all_down(evidence: ClusterEvidence) -> Finding:
    """The hosts tell more than the connections that failed."""
    by_reason: dict[str, list[str]] = defaultdict(list)
    todo = {}
    for member in (each for each in evidence.members if not each.answers):
        why, todo[member.name] = why_down(member, evidence)
        by_reason[why.removeprefix(", and").lstrip(":,. ")].append(member.name)
    reasons = "; ".join(f"{listed(names)}: {why}" for why, names in by_reason.items())
    kind = "voter" if evidence.has_answer else "member"
    what, first_todo = f"No {kind} answers. {reasons}.", next(iter(todo.values()), "")
    finding = Finding.critical("CLU-022", CLUSTER, what, "", first_todo)
    is_unexplained = all(lacks_cause(each, evidence) for each in evidence.members)
    if is_unexplained and evidence.down_at:
        why = f"The last change from here was {mention('down')}, at {time_text(evidence.down_at)}."
        return replace(finding, why=why, is_intended=True)
    return replace(finding, lacks_cause=is_unexplained)


def no_quorum(evidence: ClusterEvidence) -> Iterator[Finding]:
    quorum, voters = quorum_of(evidence), standings_of_voters(evidence)
    if not voters:  # no member gives its list
        voters = {each.name: standing(each, evidence) for each in evidence.members}
        states = voters.values()
        if any(each.answers for each in states) or not any(each.runs_in_vain for each in states):
            return
    if quorum.holds or not is_one_cluster(evidence):
        return
    gone = sum(each.is_gone for each in voters.values())
    if (
        not any(each.runs_in_vain for each in voters.values())
        and len(voters) - gone >= quorum.needed
    ):
        return  # only this client may be at fault
    if doubtful := without_reads(voters, quorum, evidence):
        yield doubtful
        return
    counted = f": {quorum.counted}, {quorum.needed} needed" if quorum.voters else ""
    if not quorum.is_listed or quorum.answering + quorum.leaderless >= quorum.needed:
        counted = f": {quorum.counted}" if quorum.is_listed else ""
    failed = {name: each for name, each in voters.items() if not each.works}
    unknown = tuple(x for x, each in voters.items() if each in (Standing.SILENT, Standing.UNSEEN))
    effect = "etcd accepts no writes and no linearizable reads."
    if quorum.voters and len(unknown) >= quorum.needed:
        effect = f"Unless {listed(unknown)} still work together for other clients, {effect}"
    yield Finding.critical(
        "CLU-003",
        CLUSTER,
        f"{'This machine sees' if quorum.may_hold_elsewhere else 'The cluster has'} no quorum{counted}.",
        f"{described(failed)}. {effect}" if failed else effect,
        regaining(voters, quorum, evidence),
    )


def without_reads(
    voters: dict[str, Standing], quorum: Quorum, evidence: ClusterEvidence
) -> Finding | None:
    """Name all causes that fit if enough members run, and only timeouts suggest that they have no
    leader."""
    running = [x for x in evidence.members if x.name in voters and voters[x.name].runs_in_vain]
    if len(running) < quorum.needed or any(shows_no_leader(x, evidence) for x in running):
        return None
    names = listed(each.name for each in running)
    look = regaining(voters, quorum, evidence)
    if any(each.signs.answer and each.signs.answer.is_leader for each in running):
        why = "One calls itself the leader. Its disk hangs, it is overloaded, or it has just lost its peers."
        look = Fix(
            "Search the leader's log for “slow fdatasync” and “stepped down”. Then run:",
            Command("doctor"),
        )
    elif any(each.answers for each in running):
        return None  # the leader that they name is gone
    else:
        why = "Only the peer port answers. etcd waits for its first leader, or has too many client connections."
        if not (evidence.installed or evidence.managed):
            look = Fix(
                look, "With --host, etcdpilot reads their logs and counts their connections."
            )
    what = f"This machine sees no quorum: no read is answered by {names}."
    return Finding.critical("CLU-003", CLUSTER, what, why, look)


def shows_no_leader(member: MemberEvidence, evidence: ClusterEvidence) -> bool:
    signs, seen = member.signs, examination_of(member, evidence)
    if signs.answer is not None:
        return not signs.answer.leader
    is_logged = seen is not None and seen.log_report.awaits_quorum
    has_room = member.connections is not None and not member.has_too_many_connections
    return signs.has_leader is False or signs.never_started or is_logged or has_room


def regaining(
    voters: dict[str, Standing], quorum: Quorum, evidence: ClusterEvidence
) -> Advice | Fix:
    """What loses nothing comes first. A recovery is left out if starting members is enough."""
    running = tuple(name for name, each in voters.items() if not each.is_gone)
    leaderless = tuple(name for name, each in voters.items() if each.runs_in_vain)
    if quorum.voters and quorum.is_listed and len(leaderless) >= quorum.needed:
        wait = "Enough members run. If they have just started, wait for the election."
        return Remedy(wait, read_whole_log(leaderless[0], evidence))
    answering = tuple(x.name for x in evidence.members if x.name in leaderless and has_served(x))
    keep = (
        f"Do not restart {listed(answering)}: without quorum, a restarted member cannot serve a snapshot."
        if answering
        else ""
    )
    stopped = tuple(x for x, each in voters.items() if each.is_gone and x not in evidence.lost)
    hung = [x.name for x in evidence.members if x.name in stopped and is_hung(x, evidence)]
    restarts = Fix(*(restart_advice(name, evidence) for name in hung))
    stopped = tuple(name for name in stopped if name not in hung)
    running = (*running, *hung)
    if hung and len(running) >= quorum.needed:
        return Fix(restarts, keep)
    gone, manager = "Only if most machines are gone for good, do the following.", evidence.manager
    if not quorum.voters:  # only a recovery that takes the voters from the data can be advised
        return Fix(
            "Start the members that are down. If all run, their logs say why they elect no leader.",
            keep,
            Fix(gone, manager.recovery) if isinstance(manager, Embedded) else None,
        )
    if stopped and is_forming(evidence) and not evidence.managed:
        return f"Start {listed(stopped)}. A new cluster waits until most of its members run."
    others = [name for name, each in voters.items() if each is not Standing.NEVER_STARTED]
    if len(others) == 1 < len(voters) and not is_forming(evidence):
        return only_member_again(others[0], evidence, is_serving=bool(answering))
    if not evidence.managed:
        start = f"Start {listed(stopped)}." if stopped else "Start the other members."
        last = Fix(without_hosts(answering))
        if evidence.installed and manager.allows_repair:
            last = Fix(gone, Command("repair"))
        elif manager.owns_members:
            last = Fix(gone, manager.recovery)
        return Fix(f"{start} That loses nothing. {keep}".strip(), restarts, last)
    return Fix(keep, BY_REPAIR)


def has_served(member: MemberEvidence) -> bool:
    """Whether it serves its client port, which it does only if it has had a leader since its
    start."""
    return member.answers or isinstance(member.metrics, Known)


def only_member_again(name: str, evidence: ClusterEvidence, *, is_serving: bool) -> Fix:
    """A member that never started has acknowledged nothing, so the only other voter has every
    write."""
    from etcdpilot.diagnosing.members.by_hand import alone_again

    alone = f"make {name} the only member again. It has every write"
    if evidence.managed:
        return LOST_QUORUM.fix_in_steps(f"To get the quorum back, {alone}")
    first = f"Start the new member, if its address is right. Otherwise {alone}."
    if isinstance(evidence.manager, K0s):
        first = (
            f"Open the way to the peer URL of the new member, if that is right. Otherwise {alone}."
        )
        first += f" {evidence.manager.after_failed_join}"
    if evidence.manager.owns_members:
        return Fix(first, evidence.manager.recovery)
    member = next(each for each in evidence.members if each.name == name)
    return Fix(
        first,
        "First save a backup: " + Command("backup save before-recovery.db") if is_serving else "",
        alone_again(member, evidence, is_saved=is_serving),
    )


def without_hosts(answering: tuple[str, ...]) -> Remedy:
    """If the others do not come back."""
    if answering:
        return (
            "If most machines are gone for good, save a backup of what is left, and restore a new cluster "
            "from it: " + Command("backup save before-recovery.db")
        )
    return Remedy(
        instruct(
            "If most machines are gone for good, copy the data directory of the member with the newest data, and "
            "restart only that member once with the option `--force-new-cluster`. Writes that it lacks are lost.",
            Act.FORCE_NEW,
        )
    )


def without_proof(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Give an error if neither a quorum nor an outage is known. So the absence of errors is a
    proof, for every command that judges a cluster by its findings."""
    is_proven = any(x.signs.proves_quorum for x in counted_members(evidence) or evidence.members)
    if not (is_proven or any(nobody_answers(evidence)) or any(no_quorum(evidence))):
        reasons = (f"{each.name} {why_no_read(each, evidence)}" for each in evidence.members)
        elsewhere = "Run this again with the client URL of a voter, where that can be reached."
        if any(each.has_too_many_connections for each in evidence.members):
            elsewhere = "Follow the finding HOST-002."
        yield Finding.error(
            "CLU-039",
            CLUSTER,
            f"The cluster was not examined: {'; '.join(reasons)}.",
            "No voter has answered a linearizable read, so it is not known whether a quorum serves.",
            next(iter(client_remedies(evidence)), elsewhere),
        )


def why_no_read(member: MemberEvidence, evidence: ClusterEvidence) -> str:
    if isinstance(member.status, Known) and member.status.value.is_learner:
        return "is a learner, which answers also without a quorum"
    return reason(member, evidence)


RULES = (nobody_answers, no_quorum)
