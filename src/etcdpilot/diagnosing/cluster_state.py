"""What several rules need to know of a cluster: who answers, who is down, and what to type."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Act, Remedy, instruct
from etcdpilot.model.code_names import (
    BROKEN_CLIENT_URL,
    DIFFERENT_TIMEOUTS,
    FORCE_NEW_CLUSTER,
    NO_CLIENT_CERTIFICATES,
    NO_FSYNC,
    NO_MEMBER_ANSWERS,
    NO_QUORUM,
    NO_RECONFIG_CHECK,
    NOT_COMPACTED,
    PRE_VOTE_OFF,
    RELEASE_HAS_BUGS,
    RELEASE_UNMAINTAINED,
    UNFINISHED_UPGRADE,
    WOULD_START_OWN_CLUSTER,
)
from etcdpilot.model.etcd.answers import MemberStatus
from etcdpilot.model.etcd.capabilities import without_learners
from etcdpilot.model.facts import BLOCKED, DRIFT, UNDECIDED, Ailment, AilmentKind, FindingFacts, Fix
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known, known_values
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence, MemberMetrics
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.managers import Manager
from etcdpilot.model.state.member_state import Port, Signs, Standing, standings
from etcdpilot.model.state.member_ways import MemberWays, UpgradeFirst
from etcdpilot.model.state.membership import Membership, MemberState, Quorum
from etcdpilot.model.unreachable import NoAnswer

if TYPE_CHECKING:  # `status` imports this too, and has to be quick
    from etcdpilot.model.plans.plans import Refusal
    from etcdpilot.model.reports.starts import StartEvidence

CLUSTER = "cluster"  # where a finding is that concerns no single member
STARTING_SECONDS = 2.0  # until a new process with a small database listens and is connected
BY_REPAIR = Fix(USE_REPAIR, ailment=UNDECIDED)  # the rule table says how

OUTAGES = (NO_QUORUM, NO_MEMBER_ANSWERS)
# Their remedy is another release of etcd, or another option.
ABOUT_RELEASES = frozenset({RELEASE_HAS_BUGS, UNFINISHED_UPGRADE, RELEASE_UNMAINTAINED})
ABOUT_OPTIONS = frozenset(
    {
        NO_CLIENT_CERTIFICATES,
        FORCE_NEW_CLUSTER,
        PRE_VOTE_OFF,
        WOULD_START_OWN_CLUSTER,
        DIFFERENT_TIMEOUTS,
        BROKEN_CLIENT_URL,
        NOT_COMPACTED,
        NO_FSYNC,
        NO_RECONFIG_CHECK,
    }
)


def standing(member: MemberEvidence, evidence: ClusterEvidence) -> Standing:
    """Classify one member by all evidence: working, down, unreachable, leaderless, and so on."""
    signs = counted_signs(evidence) | {member.name: signs_with_host(member, evidence)}
    return standings(signs, is_indirect=bool(evidence.entrances))[member.name]


def working_names(evidence: ClusterEvidence) -> set[str]:
    """Name the members that are known to take part in the cluster."""
    return {member.name for member in evidence.members if standing(member, evidence).works}


def signs_with_host(member: MemberEvidence, evidence: ClusterEvidence) -> Signs:
    """Return the member's signs, corrected by whether its host or its pod shows a process.

    If that is unknown, a responding peer port proves a process while the cluster forms, and a
    peer's stale connection does not count.
    """
    runs, signs = evidence.has_process(member.name), member.signs
    if signs.answer is None:
        signs = signs_of_silence(member, evidence)
    if runs is None and signs.peer_port is Port.RESPONDS and is_forming(evidence):
        return replace(signs, has_process=True, has_leader=False)
    if runs is None and has_stale_connections(member, evidence):
        return replace(signs, is_connected=False)
    return signs if runs is None else replace(signs, has_process=runs)


def signs_of_silence(member: MemberEvidence, evidence: ClusterEvidence) -> Signs:
    """Return the signs of a silent member, corrected where a missing leader is not the reason.

    It may be suspended, have too many connections, or be known to have had a leader.
    """
    signs, examination = member.signs, examination_of(member, evidence)
    if is_frozen(member, evidence):
        return replace(signs, peer_port=Port.HANGS, has_leader=None)
    if member.has_too_many_connections:
        return replace(signs, may_await_leader=False, is_saturated=True)
    if signs.client_port is not Port.HANGS or signs.never_started or not signs.is_voter:
        return signs
    voters = [member for member in evidence.members if member.is_voter]
    has_had_leader = examination is not None and examination.log_report.is_serving
    if examination and examination.location.log.unit and evidence.manager.owns_members:
        has_had_leader = False  # the journal of k3s has the lines of a temporary etcd too
    has_witness = signs.is_connected is not None or metrics_of(evidence)
    lacks_witness = any(voter.signs.proves_quorum for voter in voters) and not has_witness
    if len(voters) == 1 or has_had_leader or lacks_witness:
        return replace(signs, may_await_leader=False)
    return signs


def examination_of(member: MemberEvidence, evidence: ClusterEvidence) -> StartEvidence | None:
    """Return what its host shows of this member's log, data and process. None: not examined.

    Without a member list, the member is known only by its URL.
    """
    own = [start for start in evidence.starts if start.location.name == member.name]
    if not own:
        own = [start for start in evidence.starts if member.url in start.location.client_urls]
    if not own and len(evidence.members) == len(evidence.installed) == 1:
        own = list(evidence.starts)
    return own[0] if len(own) == 1 else None


def is_frozen(member: MemberEvidence, evidence: ClusterEvidence) -> bool:
    """Tell whether the member's process is suspended, and has given no answer at all.

    A process that is only throttled gives some answer, although its host sees it suspended.
    """
    examination = examination_of(member, evidence)
    has_spoken = member.answers or member.denied or member.signs.peer_port is Port.RESPONDS
    return bool(examination and examination.resume and not has_spoken)


def is_restarting(member: MemberEvidence, evidence: ClusterEvidence) -> bool:
    """Tell whether a member has answered no read only because it was just stopping or starting.

    The probes take seconds, so its ports and its host may tell of two different processes.
    """
    examination = examination_of(member, evidence)
    if (
        examination is None
        or evidence.asked_at is None
        or member.signs.reads
        or not examination.runs
    ):
        return False
    log = examination.log_report
    if examination.resume or examination.restarts or log.crash or not member.signs.is_voter:
        return False
    if examination.unit.properties.get("ActiveState") == "deactivating":
        return True
    could_not_listen = member.signs.client_port.is_closed or log.is_serving
    ready_at = (examination.started or 0) + (STARTING_SECONDS if could_not_listen else 0)
    return ready_at > evidence.asked_at.timestamp()


def has_stale_connections(member: MemberEvidence, evidence: ClusterEvidence) -> bool:
    """Tell whether a peer counts the member as connected, although it is known not to run.

    Its host must show no process, and both its ports must be closed.
    """
    signs = member.signs
    if not (signs.is_connected and signs.client_port.is_closed and signs.peer_port.is_closed):
        return False
    return {start.runs for start in evidence.starts if start.location.name == member.name} == {
        False
    }


def is_forming(evidence: ClusterEvidence) -> bool:
    """Tell whether the cluster awaits its first quorum, without which nobody publishes a URL."""
    entries = evidence.member_entries
    return bool(entries) and not any(entry.client_urls for entry in entries)


def is_connected(member_id: str, evidence: ClusterEvidence) -> bool:
    """Tell whether the metrics of any member show a connection to the one with this hex ID."""
    return any(
        dict(metrics.connected).get(member_id, False) for metrics in metrics_of(evidence).values()
    )


def serving_apart(evidence: ClusterEvidence) -> list[MemberEvidence]:
    """Return the members that refuse us while others answer, and may be a second cluster.

    A member is none if one that answers is connected to it. Members that refuse us do not count
    for that: they may be on its side.
    """
    answering, connected = statuses_of(evidence), set[str]()
    for name, metrics in metrics_of(evidence).items():
        if name in answering:
            connected.update(peer for peer, is_active in metrics.connected if is_active)
    refusing = (each for each in evidence.members if answering and each.signs.may_serve_apart)
    return [each for each in refusing if not (each.entry and as_hex(each.entry.id) in connected)]


def members_of(evidence: ClusterEvidence) -> tuple[MemberEvidence, ...]:
    """Return the members of the member list, without endpoints that belong to no member."""
    return tuple(member for member in evidence.members if member.entry is not None)


def counted_members(evidence: ClusterEvidence) -> tuple[MemberEvidence, ...]:
    """Return the members of the member list or, if there is none, those that a proxy has shown."""
    return members_of(evidence) or tuple(each for each in evidence.members if each.is_indirect)


def counted_signs(evidence: ClusterEvidence) -> dict[str, Signs]:
    return {member.name: signs_with_host(member, evidence) for member in counted_members(evidence)}


def standings_of_voters(evidence: ClusterEvidence) -> dict[str, Standing]:
    """Classify each voter, by name: working, down, unreachable, leaderless, and so on."""
    signs = counted_signs(evidence)
    by_name = standings(signs, is_indirect=bool(evidence.entrances))
    return {name: by_name[name] for name in by_name if signs[name].is_voter}


def quorum_of(evidence: ClusterEvidence) -> Quorum:
    """Count the voters, and how many of them work according to the evidence."""
    return Quorum.of(
        standings_of_voters(evidence).values(),
        proven=any(member.signs.proves_quorum for member in counted_members(evidence)),
        is_listed=evidence.is_listed,
    )


def hanging_minority(evidence: ClusterEvidence) -> tuple[str, ...]:
    """Name the voters beside a quorum that hang, or whose hosts are silent.

    One that answers at its peer port, and takes no part, has a fault that can be found.
    """
    if not quorum_of(evidence).holds:
        return ()
    names = []
    for member in members_of(evidence):
        state, signs = standing(member, evidence), member.signs
        is_silent = state is Standing.SILENT and signs.peer_port is not Port.RESPONDS
        times_out = signs.client_port in (Port.HANGS, Port.NO_CONNECTION)
        if member.is_voter and times_out and (is_silent or state is Standing.HIDDEN):
            names.append(member.name)
    return tuple(names)


def membership_of(evidence: ClusterEvidence) -> Membership:
    """Return the voters as the membership that plans use: VOTING if they work, and else DOWN."""
    voters = standings_of_voters(evidence)
    states = {}
    for name, voter in voters.items():
        states[name] = MemberState.VOTING if voter.works else MemberState.DOWN
    return replace(
        Membership.from_states(states),
        standings=tuple(voters.items()),
        is_proven=any(member.signs.proves_quorum for member in counted_members(evidence)),
        is_listed=evidence.is_listed,
    )


def has_steps_to_judge(findings: Iterable[Finding], evidence: ClusterEvidence) -> bool:
    """Tell whether the advice has manual steps on members, whose safety must be checked.

    If another program owns the members, our own commands count too: `member remove` does not read
    the volumes of pods.
    """
    remedy = Remedy(*(finding.remedy for finding in findings))
    return bool(remedy.actions or (evidence.manager.owns_members and remedy.commands))


def lost_data_finding(name: str, what: str, evidence: ClusterEvidence) -> Finding:
    """Make the critical finding for a stopped member whose data is `what`: missing, or old."""
    spoiled = Ailment(AilmentKind.SPOILED, name)
    replacement = ways_of(evidence).fix(spoiled, "Replace it; it copies the data from the others")
    return Finding.critical(
        "DATA-001",
        name,
        f"The member is down, and its data is {what}.",
        "If it started like this, it could help elect a leader that lacks acknowledged writes, and they would be lost.",
        Fix(f"Do not start {name}.", replacement if quorum_of(evidence).holds else BY_REPAIR),
    )


def is_on(options: Mapping[str, str], name: str) -> bool:
    return options.get(name, "false").lower() in ("true", "1", "t")


def statuses_of(evidence: ClusterEvidence) -> dict[str, MemberStatus]:
    """Return the status of each member that gave one, by name."""
    return known_values((member.name, member.status) for member in evidence.members)


def leader_of(evidence: ClusterEvidence) -> str:
    """Name the member that says that it leads, or return ""."""
    return next((name for name, status in statuses_of(evidence).items() if status.is_leader), "")


def metrics_of(evidence: ClusterEvidence) -> dict[str, MemberMetrics]:
    """Return the metrics of each member that gave them, by name."""
    return known_values((member.name, member.metrics) for member in evidence.members)


def nothing_listens(evidence: ClusterEvidence) -> bool:
    return all(member.no_answer is NoAnswer.SILENT for member in evidence.members)


def is_one_cluster(evidence: ClusterEvidence) -> bool:
    """Tell whether all members that answer have the same cluster ID."""
    return len({status.cluster_id for status in statuses_of(evidence).values()}) < 2


def refusal_finding(refusal: Refusal) -> Finding:
    """Turn a reason why `apply` would be refused into an error finding about the cluster."""
    rule = refusal.invariant or "TOOL-003"
    finding = Finding.error(rule, CLUSTER, refusal.what, refusal.why, refusal.remedy)
    return replace(
        finding, facts=FindingFacts(refusal.ailment or BLOCKED, promise=refusal.invariant)
    )


def upgrade_first(evidence: ClusterEvidence) -> UpgradeFirst | None:
    """Describe the upgrade that must precede a new member, if etcd is too old to have learners.

    Return None if the cluster supports learners, as far as is known.
    """
    members = members_of(evidence)
    oldest = without_learners(
        member.status.value.version for member in members if isinstance(member.status, Known)
    )
    if oldest is None:
        return None
    desired = evidence.desired

    return UpgradeFirst(
        oldest,
        evidence.managed,
        tuple(evidence.lost),
        needs_directory=desired is not None and desired.needs_directory,
        members=membership_of(evidence),
        entries={member.name: member.entry for member in members if member.entry},
    )


def ways_of(evidence: ClusterEvidence) -> MemberWays:
    """Return how this cluster gets a new member or another release."""
    return MemberWays(evidence.manager, upgrade_first(evidence))


def for_manager(findings: Iterable[Finding], manager: Manager) -> Iterator[Finding]:
    """Drop the findings about what the manager does by design, and say where it has its options."""
    for finding in findings:
        if finding.rule in ABOUT_OPTIONS and manager.options_place:
            finding = finding.reworded(Remedy(finding.remedy, manager.options_place))
        if finding.rule not in manager.by_design:
            yield finding


def replacement_advice(evidence: ClusterEvidence, name: str) -> Fix:
    """Advise replacing a member whose data cannot be trusted with an empty one."""
    begin = "Replace it"
    if not evidence.managed:  # there, a member that answers is not replaced
        begin = instruct("Stop its etcd, then replace it", Act.STOP, on=[name])
    spoiled = Ailment(AilmentKind.SPOILED, name)
    return ways_of(evidence).fix(spoiled, begin + " with an empty member")


def shared_places(
    evidence: ClusterEvidence, places: Iterable[tuple[str, str]], kind: str, sentence: str
) -> Iterator[Finding]:
    """Warn of each machine or zone that has so many members that its failure costs the quorum.

    `places` pairs each member with its place, which may be empty. `kind` says what a place is.
    `sentence` may name `{members}` and `{place}`.
    """
    by_place: dict[str, list[str]] = {}
    for name, place in places:
        by_place.setdefault(place, []).append(name)
    quorum = quorum_of(evidence)
    for place, names in by_place.items():
        if place and len(names) > 1 and quorum.voters - len(names) < quorum.needed:
            yield Finding.warning(
                "CLU-010",
                CLUSTER,
                sentence.format(members=listed(names), place=place),
                "If it fails, the cluster loses its quorum.",
                f"Move members to other {kind}s, so that no {kind} holds half of the voters or more.",
            )


def undoing_drift(member: str, evidence: ClusterEvidence, lead: str = "") -> Fix | None:
    """Advise `apply` if its plan would pause this member, as for a restart with other options.

    `lead` goes before the advice. Return None if it would not, or there is no cluster file.
    """
    from etcdpilot.model.steps.step_facts import Trait  # `status` has to be quick

    if evidence.desired is None:
        return None
    steps = (each.step for each in evidence.desired.plan.steps)
    if any(member in step.hosts and Trait.PAUSES_MEMBER in step.traits for step in steps):
        return DRIFT.fix_in_steps(f"{lead}Restart the member with the options of the cluster file")
    return None
