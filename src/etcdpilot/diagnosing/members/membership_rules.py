"""Each member: whether it answers, why it does not, and what one more failure would do."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from etcdpilot.diagnosing.cluster_state import (
    BY_REPAIR,
    CLUSTER,
    examination_of,
    is_connected,
    is_frozen,
    is_one_cluster,
    is_restarting,
    members_of,
    metrics_of,
    quorum_of,
    shared_places,
    standing,
    statuses_of,
    ways_of,
)
from etcdpilot.diagnosing.thresholds import LAGGING, LEARNER_MINUTES
from etcdpilot.diagnosing.wording.option_edits import installed_as, target_of, with_places
from etcdpilot.diagnosing.wording.whole_logs import read_whole_log
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.advice import Act, Advice, Command, Remedy, instruct, mention
from etcdpilot.model.code_names import BAD_TLS_FILE, INDIRECT_ENDPOINT, MEMBER_STOPPED
from etcdpilot.model.edits import ServiceEdit
from etcdpilot.model.etcd.capabilities import NEVER_VOTES, HiddenLearner
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.facts import (
    BLOCKED,
    DOWN,
    DRIFT,
    OBSTRUCTED,
    READY_LEARNER,
    Ailment,
    AilmentKind,
    Fix,
)
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import NOT_ASKED, ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.handshakes import NOT_FOR_US, HandshakeOutcome
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.member_state import Port, Standing, described
from etcdpilot.model.units import time_text
from etcdpilot.model.unreachable import NoAnswer

if TYPE_CHECKING:  # `status` imports this too, and has to be quick
    from etcdpilot.model.plans.plans import Refusal

IF_GONE = "If its machine is gone for good:"
GONE = (Standing.DOWN, Standing.SILENT)
RESTARTS = "This restarts {}, unless it loads or defragments its database: "


def down(evidence: ClusterEvidence) -> Iterator[Finding]:
    """A member that does not answer, by what one more failure would do."""
    quorum = quorum_of(evidence)
    for member in members_of(evidence):
        state = standing(member, evidence)
        if state not in GONE or member.name in evidence.lost or member.has_too_many_connections:
            continue
        if (member.status is NOT_ASKED and not evidence.entrances) or not member.is_voter:
            continue  # `stuck_learner` tells of learners
        if quorum.tolerance == 0:
            after = "If one more member fails, the cluster stops accepting writes."
        elif quorum.holds:
            after = f"{quorum.tolerance} more may fail before writes stop."
        else:
            after = "It is needed for the quorum."
        reason_why, todo = why_down(member, evidence)
        what = f"The member {state.clause}{reason_why}."
        if is_restarting(member, evidence):
            what = "The member did not answer: it was stopping or starting during this look."
            todo = "If it still does not answer in a minute, look at its log."
        yield Finding(
            "CLU-004",
            Severity.CRITICAL if quorum.tolerance <= 0 else Severity.ERROR,
            member.name,
            what,
            after,
            reason=reason_why.lstrip(".:, ").removeprefix("and "),
            lacks_cause=lacks_cause(member, evidence),
        ).with_fix(todo)


def with_stops(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Tell of `member stop` in place of its symptoms. That comes first if there is no quorum."""
    gone = {each.name for each in evidence.members if standing(each, evidence) in GONE}
    for name, since in evidence.stops:
        if name not in gone or name in evidence.lost:
            continue
        found = [x for x in found if x.where != name or (x.deadline and not x.stops)]
        what = f"The member was stopped with {mention('member stop')} at {time_text(since)}."
        remedy = "When its maintenance is over, start it: " + Command("member start {}", name)
        if quorum_of(evidence).holds:
            why = "Nothing starts or replaces it, and the cluster tolerates one failure less."
            host = evidence.host(name)
            if evidence.wanted and host and isinstance(host.observed, Unknown):
                place = "HOST" if evidence.wanted.abilities.needs_host else ""
                way = ways_of(evidence).after(
                    IF_GONE, Command("member replace {}", name).plus(place)
                )
                remedy = Remedy(remedy, way)
            found.append(Finding.error(MEMBER_STOPPED, name, what, why, remedy))
        else:
            remedy = "Start it now: " + Command("member start {}", name)
            why = "The cluster has lost its quorum since."
            found.insert(0, Finding.critical(MEMBER_STOPPED, name, what, why, remedy))
    return found


def without_majority(evidence: ClusterEvidence) -> Iterator[Finding]:
    """It looks well to health checks, and its metrics may say that it has a leader."""
    quorum = quorum_of(evidence)
    if not quorum.holds:
        return
    for member in members_of(evidence):
        state = standing(member, evidence)
        if member.is_voter and state.runs_in_vain:
            yield Finding(
                "CLU-026",
                Severity.CRITICAL if quorum.tolerance == 0 else Severity.ERROR,
                member.name,
                f"The member runs, but {state.clause}.",
                "Clients that use it get errors. It does not help if another member fails.",
            ).with_fix(for_running_in_vain(member, evidence))


def for_running_in_vain(member: MemberEvidence, evidence: ClusterEvidence) -> Fix:
    """Advise on a member that takes no part, beside a quorum that does not need it."""
    look = read_whole_log(member.name, evidence)
    if member.answers and standing(member, evidence).may_hang:
        return Fix(restart_advice(member.name, evidence), look)
    installed, examination = installed_as(member.name, evidence), examination_of(member, evidence)
    if installed and installed.manager.can_start and examination and not examination.is_detached:
        restart = installed.manager.restart.on(member.name)
        return Fix(look, "If nothing there explains it, restart it:", restart)
    return Fix(look)


def lacks_cause(member: MemberEvidence, evidence: ClusterEvidence) -> bool:
    """Tell whether no refusal, log or certificate says why a member is down."""
    host = evidence.host(member.name)
    is_explained = (
        obstacle(member.name, evidence) or (host and host.cause) or member.signs.refuses_tls
    )
    return not (is_explained or member.no_answer is NoAnswer.WITHOUT_CERTIFICATE)


def why_down(member: MemberEvidence, evidence: ClusterEvidence) -> tuple[str, Advice | Fix]:
    """Why the member is down, and what to do. From the best source: what keeps `apply` from
    starting the member, its log, its host, or the attempt to connect."""
    refusal = obstacle(member.name, evidence)
    if refusal is not None:
        return f". {refusal.what}".removesuffix("."), Fix(
            refusal.remedy, ailment=refusal.ailment or BLOCKED
        )
    if isinstance(member.status, Unknown) and member.status.kind is NoAnswer.WITHOUT_CERTIFICATE:
        for found in evidence.findings:
            if found.rule == BAD_TLS_FILE and found.where == member.name:
                return f": {found.what.removesuffix('.')}", Fix(
                    found.remedy, ailment=found.facts.ailment
                )
    host = evidence.host(member.name)
    if host is not None and host.cause:
        return f": {host.cause.removesuffix('.')}", Fix(
            ways_of(evidence).from_catalog(host.todo), ailment=OBSTRUCTED
        )
    boot = for_silent_machine(member, evidence)
    if host is not None and isinstance(host.observed, Unknown):
        return f", and its host is unreachable: {host.observed.why.removesuffix('.')}", boot
    start: Advice | Fix = DOWN.fix("Start it, or see why it does not start")
    if evidence.has_process(member.name) is False:
        return ": etcd does not run on its host", start
    if not evidence.managed:
        start = on_its_host(member, evidence)
    elif is_hung(member, evidence):
        start = Fix(RESTARTS.format(member.name) + DOWN.command, ailment=DOWN)
    signs = member.signs
    if evidence.managed and host is None and signs.client_port is Port.NO_CONNECTION:
        start = boot
    if evidence.entrances and signs.is_connected is False:  # its client URL may not be for us
        closed = (
            ", and its peer port refuses connections" if signs.peer_port is Port.REFUSES else ""
        )
        return f": no other member is connected to it{closed}", start
    return f": {member.url} {reason(member, evidence)}", start


def is_hung(member: MemberEvidence, evidence: ClusterEvidence) -> bool:
    runs = evidence.has_process(member.name) or member.signs.client_port.accepts
    return runs and standing(member, evidence).may_hang


def restart_advice(name: str, evidence: ClusterEvidence) -> Fix:
    """Advise to restart a hung member. In somebody else's unit that is a guess: it may be busy."""
    if evidence.managed:
        hung = Ailment(AilmentKind.HUNG, name)
        return Fix(RESTARTS.format(name) + hung.command, ailment=hung)
    advice = instruct(
        f"Restart {name}, unless its log shows that it loads or defragments its database.",
        Act.RESTART,
        on=[name],
    )
    member = installed_as(name, evidence)
    if member and member.log.unit and not member.manager.owns_members:
        edit = ServiceEdit(target_of(member), member.log.unit, is_guess=True)
        return Fix(advice, edits=[edit])
    return Fix(advice)


def for_silent_machine(member: MemberEvidence, evidence: ClusterEvidence) -> Advice | Fix:
    if len(evidence.members) > 1:
        silent = Ailment(AilmentKind.SILENT_HOST, member.name)
        return ways_of(evidence).fix(silent, "Start the machine. If it is gone for good")
    return Fix(evidence.manager.for_silent_only_member(member.name), ailment=OBSTRUCTED)


def on_its_host(member: MemberEvidence, evidence: ClusterEvidence) -> Advice | Fix:
    """For a member of an external cluster. Without a quorum, etcd changes no member, and adding one
    needs a connection to each of the others."""
    start, signs = Fix("Look at its log, and start it."), member.signs
    if signs.peer_port is Port.RESPONDS and signs.is_connected:
        return (
            "Do not replace it: it runs, and the other members are connected to it. Look at its log. If clients "
            "leak connections, it has reached its limit of open files."
        )
    if signs.peer_port is Port.HANGS:
        start = restart_advice(member.name, evidence)
    elif signs.peer_port is Port.RESPONDS:
        start = Fix("It runs, because its peer port answers. Look at its log.")
    elif not (installed_as(member.name, evidence) or examination_of(member, evidence)):
        start = Fix(
            "Look at its service and its log, or name its host with --host. If it is stopped, start it."
        )
    if not quorum_of(evidence).holds:
        return start
    others = (x for x in members_of(evidence) if x.is_voter and x.name != member.name)
    remove = Command("member remove {}", member.name)
    if any(standing(each, evidence).has_failed for each in others):
        return Fix(
            start.followed_by(" If its machine is gone for good, remove it: " + remove),
            "etcd accepts a new member only when all other failed ones run again, or are removed.",
        )
    if any(standing(each, evidence).is_out_of_reach for each in members_of(evidence)):
        return start.followed_by(f" {IF_GONE} " + remove)
    case, host = IF_GONE, "HOST" if evidence.manager.can_be_adopted else ""
    if signs.client_port.is_closed or signs.client_port.accepts:  # so its machine is there
        case, host = "If its data is lost:", ""
    way = ways_of(evidence).after(case, Command("member replace {}", member.name).plus(host))
    return start.followed_by(" " + way)


def obstacle(name: str, evidence: ClusterEvidence) -> Refusal | None:
    """What keeps `apply` from starting this member."""
    refusals = evidence.desired.plan.refusals if evidence.desired else ()
    return next((each for each in refusals if name in each.members), None)


def reason(member: MemberEvidence, evidence: ClusterEvidence) -> str:
    """The end of a sentence that begins with the URL."""
    status = member.status if isinstance(member.status, Unknown) else Unknown("")
    if member.is_foreign:
        return "is answered by an etcd that is not this member"
    outcome = member.handshake.outcome if member.handshake else None
    if outcome is HandshakeOutcome.WRONG_AUTHORITY and member.signs.client_port is Port.TAKEN:
        return "is answered by another server, whose certificate was signed by another CA"
    if outcome in NOT_FOR_US:
        return f"cannot be used: {outcome.value}"
    if status.kind is NoAnswer.OTHER_PROGRAM:
        return "is answered by another program, not by etcd"
    if status.kind is NoAnswer.REFUSED:
        is_down = member.entry is not None and standing(member, evidence) is Standing.DOWN
        causes = ": etcd is stopped or starting, listens elsewhere, or a packet filter rejects them"
        return "refuses connections" + (causes if is_down else "")
    if is_frozen(member, evidence):
        return "does not answer, because etcd is suspended"
    if status.kind is NoAnswer.HANGING and member.signs.client_port.accepts:
        silent = "accepts connections but does not answer"
        if member.signs.peer_port is Port.HANGS:
            return f"{silent}, nor does its peer port, so etcd hangs or is suspended"
        if member.signs.peer_port is Port.RESPONDS:
            return f"{silent}, although its peer port does"
        return f"{silent}, so etcd hangs, has too many clients, or was started without a quorum"
    if status.kind is NoAnswer.HANGING:
        seen = examination_of(member, evidence)
        is_up = (seen and seen.is_examined) or evidence.has_process(member.name) is not None
        machine = "" if is_up else "the machine is off, "
        return f"does not answer: {machine}etcd hangs, or packets are dropped on the way"
    if status.kind is NoAnswer.SILENT:
        return "does not accept connections"
    return f"does not answer ({status.why})"


def not_reached_from_here(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Behind an entrance, the client URLs are not meant for this machine."""
    for member in () if evidence.entrances else members_of(evidence):
        state = standing(member, evidence)
        if state.is_out_of_reach and not advertises_localhost(member):
            yield Finding.warning(
                "CLU-018",
                member.name,
                f"The member {'runs' if state.works else 'may run'}, but {member.url} {reason(member, evidence)}.",
                "Clients on this machine cannot use this member.",
                NOT_FOR_US[member.handshake.outcome]
                if member.handshake is not None and member.handshake.outcome in NOT_FOR_US
                else "Check the firewall between this machine and the member, and the address that it advertises.",
            )


def entrances(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Nothing is to be changed: these are usual ways to reach a cluster."""
    states = {each.name: standing(each, evidence) for each in members_of(evidence)}
    apart = {name: each for name, each in states.items() if each.is_out_of_reach}
    for entrance in evidence.entrances:
        hides = bool(apart) or entrance.hides_members
        yield Finding(
            INDIRECT_ENDPOINT,
            Severity.INFO,
            CLUSTER,
            entrance.sentence + (f" {described(apart)}." if apart else ""),
            entrance.limits if hides else "Each member was also asked at its own URL.",
            "For all checks, run this where the client URLs of the members can be reached, with one "
            "of them as the endpoint."
            if hides
            else "Nothing.",
        )


def missing_behind_proxy(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Metrics do not tell a member that has failed from one that was removed."""
    if evidence.is_listed:
        return
    named = {other for each in metrics_of(evidence).values() for other, _ in each.connected}
    answering = {as_hex(each.member_id) for each in statuses_of(evidence).values()}
    missing = tuple(sorted(x for x in named - answering if not is_connected(x, evidence)))
    if missing:
        yield Finding.warning(
            "CLU-004",
            listed(missing),
            f"No member is connected to {listed(missing)} any more.",
            "The proxy hides the member list, so it is not known whether that is a failure or a removal.",
            "Run this again with the client URL of a member as the endpoint.",
        )


def advertised_localhost(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Clients on other machines get an address from the member list that leads to themselves."""
    for member in members_of(evidence):
        if member.entry is not None and advertises_localhost(member):
            yield Finding.error(
                "CLU-024",
                member.name,
                f"The member advertises {', '.join(member.entry.client_urls)} to clients.",
                "Clients that ask the cluster for its members, such as Patroni, then look for etcd on their own machine.",
                with_places(
                    instruct(
                        "Set `advertise-client-urls` to the address of its host, and restart the member.",
                        Act.RESTART,
                    ),
                    {"advertise-client-urls": "URL"},
                    evidence,
                    member.name,
                ),
            )


def advertises_localhost(member: MemberEvidence) -> bool:
    """Although its peers use another address."""
    if member.entry is None or not member.entry.client_urls:
        return False
    return all(map(is_local, member.entry.client_urls)) and not any(
        map(is_local, member.entry.peer_urls)
    )


def is_local(url: str) -> bool:
    return is_own_machine(urlsplit(url).hostname or "")


def never_started(evidence: ClusterEvidence) -> Iterator[Finding]:
    quorum = quorum_of(evidence)
    for member in members_of(evidence):
        if standing(member, evidence) is not Standing.NEVER_STARTED or member.entry is None:
            continue
        urls = ", ".join(member.entry.peer_urls)
        start = "Start it if its address is right."
        fix = Ailment(AilmentKind.UNWANTED, member.name).fix(f"{start} Otherwise remove it")
        if member.is_voter and not quorum.holds:
            fix = Fix(f"{start} Without a quorum, etcd cannot remove it: see CLU-003.")
        elif evidence.managed and member.name == as_hex(member.entry.id):  # not in the cluster file
            remove = Command("ctl -- member remove {}", member.name).doing(Act.REMOVE)
            fix = Fix(f"{start} Otherwise remove it: " + remove)
        costs = (
            f"It counts as a voter: {quorum.needed} of {quorum.voters} members must work, and it does not. "
            if member.is_voter
            else ""
        )
        severity = (
            Severity.CRITICAL if member.is_voter and quorum.tolerance <= 0 else Severity.ERROR
        )
        if member.signs.peer_port is Port.TAKEN:
            what = f"An etcd of another cluster runs at the peer URL of this member, {urls}."
            why = f"{costs}It was probably started alone before, and has kept that cluster ID."
            compare = "It may have keys of its own. Compare: " + Command("doctor --host HOST…")
            yield Finding("CLU-033", severity, member.name, what, why, compare)
            continue
        yield Finding(
            "CLU-006",
            severity,
            member.name,
            f"A member with the peer URL {urls} was added to the cluster and has never started.",
            f"{costs}Until it starts or is removed, no other member can join.",
        ).with_fix(fix)


def not_joined(evidence: ClusterEvidence) -> Iterator[Finding]:
    """As after a recovery without them. `status` counts them as missing too."""
    desired = evidence.desired
    if desired is None or desired.is_changing or desired.restoring or not quorum_of(evidence).holds:
        return
    voters = {each.name for each in evidence.members if each.is_voter}
    names = tuple(name for name, _ in desired.zones if name not in voters)
    if not names or not isinstance(evidence.entries, Known):
        return
    off = tuple(
        x.name for x in evidence.hosts if x.name in names and isinstance(x.observed, Unknown)
    )
    first = f"Start the machine of {listed(off)}, or name another host in the cluster file. "
    yield Finding.error(
        "TOOL-002",
        CLUSTER,
        f"The cluster file has members that are not voters of the cluster: {listed(names)}.",
        "The cluster may survive fewer failures than its file lets you expect.",
        DRIFT.fix(f"{first if off else ''}To let them join"),
    )


def stuck_learner(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Only one learner may join at a time, so one that stays blocks all others."""
    foremost = max((each.raft_index for each in statuses_of(evidence).values()), default=0)
    for member in members_of(evidence):
        if isinstance(member.entry, HiddenLearner):
            what = "etcd lists the member as a voter, but raft keeps it as a learner."
            remedy = Fix(
                "Let it rejoin:", ways_of(evidence).to(Command("member replace {}", member.name))
            )
            if not member.entry.name:
                remedy = Fix("Remove it:", Command("member remove {}", member.name))
            if evidence.managed or not quorum_of(evidence).holds:
                remedy = BY_REPAIR
            yield Finding.error("CLU-007", member.name, what, NEVER_VOTES, remedy)
            continue
        if member.entry is None or not member.entry.is_learner or not member.entry.client_urls:
            continue
        blocks = "While it is a learner, no other member can join."
        unwanted = Ailment(AilmentKind.UNWANTED, member.name)
        if not isinstance(member.status, Known):
            if standing(member, evidence).has_failed:
                yield Finding.error(
                    "CLU-007",
                    member.name,
                    f"The new member is a learner, and {member.url} {reason(member, evidence)}.",
                    blocks,
                    unwanted.fix("Start it, or remove it"),
                )
            continue
        behind = foremost - member.status.value.raft_applied_index
        started = member.metrics.value.started if isinstance(member.metrics, Known) else 0
        minutes = int(evidence.now.timestamp() - started) // 60
        if member.status.value.member_id in evidence.own_learners and behind <= LAGGING:
            what = "The member is still a learner: a repair has not finished its rejoin."
            promote = READY_LEARNER.fix("It has caught up. Promote it")
            yield Finding.error(
                "CLU-007", member.name, what, f"{blocks} It does not vote.", promote
            )
            continue
        if not started or minutes < LEARNER_MINUTES:
            continue
        lags = behind > LAGGING
        yield Finding(
            "CLU-007",
            Severity.ERROR if lags else Severity.WARNING,
            member.name,
            f"The member has been a learner for at least {minutes} minutes"
            + (f", and is {behind} log entries behind." if lags else "."),
            f"{blocks} It does not vote yet, so it does not help if another member fails.",
        ).with_fix(
            unwanted.fix("Check its disk and its network, or remove it")
            if lags
            else READY_LEARNER.fix("It has caught up. Promote it")
        )


def listed_ids_of(evidence: ClusterEvidence) -> set[int]:
    return {entry.id for entry in evidence.member_list}


def unlisted_members(evidence: ClusterEvidence) -> Iterator[MemberEvidence]:
    ids = listed_ids_of(evidence)
    if not ids or not is_one_cluster(evidence):
        return
    for member in evidence.members:
        if isinstance(member.status, Known) and member.status.value.member_id not in ids:
            yield member


def removed_member_runs(evidence: ClusterEvidence) -> Iterator[Finding]:
    for member in unlisted_members(evidence):
        what = (
            f"etcd runs at {member.url}, but the cluster does not list it as a member "
            f"(ID {as_hex(statuses_of(evidence)[member.name].member_id)})."
        )
        why = "It was removed, and still has its old data. Clients that use it get old values."
        if not is_left_behind(member, evidence):
            why = "It may have the right data: the list can be outdated, or that of a member that has started empty."
        remedy = instruct(
            "Stop it, disable its service, rename its data directory, and remove its address from the clients.",
            Act.STOP,
            Act.SET_ASIDE,
        )
        yield Finding.error("CLU-009", member.name, what, why, remedy)


def is_left_behind(member: MemberEvidence, evidence: ClusterEvidence) -> bool:
    """Tell whether an unlisted member has only an old state of the listed ones.

    The member list is that of whoever has answered first, so it proves no removal. A removed member
    has no quorum, remembers some of the others, and is not ahead of them.
    """
    if isinstance(member.read, Known) or not isinstance(member.status, Known):
        return False
    listed_ids = listed_ids_of(evidence)

    if listed_ids.isdisjoint(each.id for each in member.own_list):
        return False
    statuses = (each for each in statuses_of(evidence).values() if each.member_id in listed_ids)
    return any(each.revision >= member.status.value.revision for each in statuses)


def outdated_endpoint(evidence: ClusterEvidence) -> Iterator[Finding]:
    """An endpoint that was given, belongs to no member, and does not answer. In a cluster file, it
    may be a change that is not applied yet."""
    if evidence.managed or not isinstance(evidence.entries, Known):
        return
    has_failed = any(not each.answers for each in members_of(evidence))
    if evidence.starts or (has_failed and (evidence.entrances or evidence.installed)):
        return  # it may be the URL or the forwarded port of a member that has failed
    awaited = [x.entry for x in members_of(evidence) if x.entry and not x.entry.client_urls]
    unpublished = {url.host for entry in awaited for url in urls_in(*entry.peer_urls)}
    for member in evidence.members:
        if any(url.host in unpublished for url in urls_in(member.url)):
            continue  # a member publishes its client URL only when it has started
        if member.entry is None and not member.answers:
            yield Finding.warning(
                "CLU-023",
                member.name,
                f"This endpoint does not belong to any member, and {reason(member, evidence)}.",
                "Clients that have it in their list lose time with it. When too many of their endpoints are outdated, "
                "they do not find the cluster any more.",
                "Take it out of the endpoints of all clients.",
            )


def few_voters(evidence: ClusterEvidence) -> Iterator[Finding]:
    quorum = quorum_of(evidence)
    if quorum.voters == 1:
        yield Finding(
            "CLU-005",
            Severity.INFO,
            CLUSTER,
            "The cluster has one voting member, so any failure stops it.",
            "With three members, one may fail.",
            ways_of(evidence).after("Add two members:", Command("member add NAME HOST")),
        )
    elif quorum.holds and quorum.voters % 2 == 0:  # otherwise, no member can join or leave
        tolerance = quorum.voters - quorum.needed
        yield Finding.warning(
            "CLU-005",
            CLUSTER,
            f"The cluster has {quorum.voters} voting members, an even number.",
            f"{quorum.needed} of them must work, so {tolerance or 'none'} may fail. A cluster with "
            f"{quorum.voters - 1} tolerates the same number of failures.",
            Remedy(
                "Add a member:",
                ways_of(evidence).to(Command("member add NAME HOST")),
                "Or, instead of adding one, remove one:",
                Command("member remove NAME"),
            ),
        )


def one_machine(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Several members behind one address fail together. Clusters on the loopback address are for
    trying things out."""
    hosts = [
        (member.name, urlsplit(member.entry.peer_urls[0]).hostname)
        for member in members_of(evidence)
        if member.entry is not None and member.is_voter and member.entry.peer_urls
    ]
    remote = [(name, host) for name, host in hosts if host and not is_own_machine(host)]
    return shared_places(evidence, remote, "machine", "{members} run on one machine ({place}).")


RULES = (
    down,
    without_majority,
    never_started,
    stuck_learner,
    not_joined,
    removed_member_runs,
    advertised_localhost,
    not_reached_from_here,
    missing_behind_proxy,
    entrances,
    outdated_endpoint,
    one_machine,
    few_voters,
)
