"""Judges what the members have logged in the last hour."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from copy import replace
from datetime import timedelta
from urllib.parse import urlsplit

from etcdpilot.diagnosing.callers import consumers_calling
from etcdpilot.diagnosing.cluster_state import (
    CLUSTER,
    members_of,
    metrics_of,
    quorum_of,
    standing,
    ways_of,
)
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.diagnosing.members.peer_calls import EFFECT, checks_on_host, peer_urls_of
from etcdpilot.diagnosing.members.peer_rules import pairs_apart
from etcdpilot.libs.log_formats import parse_time
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.code_names import (
    CLIENT_REQUESTS_FAIL,
    FAULT_IN_LOG,
    FREQUENT_ELECTIONS,
    MEMBER_DOWN,
    NEVER_STARTED,
    NO_LEADER,
    NO_MEMBER_ANSWERS,
    NO_QUORUM,
    PEER_CALLS_FAIL,
    REFUSED_CONSUMER,
    SLOW_DISK,
)
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.findings import Finding, HealthQuestion, Severity, by_severity
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.logs import LogEvent
from etcdpilot.model.sentences import listed
from etcdpilot.model.units import plural, time_text

# Entries and groups of the catalogue. One line of these is enough.
SEVERE = {"slow-disk", "overloaded", "stores-differ"}
# A crash for these reasons passes without anybody's help, so nobody may have noticed it.
PASSING = {"limits", "unit-ended", "systemd-oom-kill", "disk-fails", "disk-full", "report-bug"}
# These can keep members that run from finding each other.
SEPARATING = {"certificates", "handshakes", "dns", "other-clusters"}

UNREACHABLE = "peer-unreachable"
WITHOUT_REASON = "rejected"  # a refusal that any check of a port can cause
# These findings say that members do not work, and not why.
SYMPTOMS = (NO_QUORUM, MEMBER_DOWN, NEVER_STARTED, NO_MEMBER_ANSWERS, NO_LEADER)
REPEATED, RETURNING = 10, 3  # lines, and episodes
SETTLED = timedelta(seconds=30)  # after a start, until its peers have noticed
LATELY = timedelta(minutes=15)


def is_among(event: LogEvent, names: set[str]) -> bool:
    return event.entry in names or event.group in names


def is_notable(event: LogEvent) -> bool:
    is_of_connections = is_among(event, {*SEPARATING, UNREACHABLE}) and event.count >= REPEATED
    return is_of_connections or event.ends_process or is_among(event, SEVERE)


def with_log_events(found: Sequence[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """A line becomes the cause of an outage only if nothing else explains it: what the files and
    the hosts show is better evidence. `found` has the worst first."""
    present = [each for each in evidence.events if is_present_error(each, evidence)]
    found = with_present_errors(found, present, evidence)
    others = (each for each in evidence.events if each not in present)
    for events in by_meaning(x for x in others if deserves_finding(x, evidence)):
        own = finding_for(events, evidence)
        members = {each.member for each in events}
        found = [
            x for x in found if not (x.rule == own.rule == SLOW_DISK and is_milder(x, members))
        ]
        worst = next((each for each in found if each.severity.is_bad), None)
        if worst and worst.rule in SYMPTOMS and any(can_cause(x, worst, evidence) for x in events):
            wait = f"First correct the cause, {own.rule}."
            found.remove(worst)
            found[:0] = replace(own, severity=worst.severity), worst.because_of(own, wait)
        elif worst and any(is_of_peers(x, evidence) and not x.is_over for x in events):
            found.append(own.because_of(worst, own.remedy) if worst.isolates else own)
        else:
            found.append(own)
        if explains_elections(events, evidence):
            elections = [x.because_of(own, x.remedy) for x in found if x.rule == FREQUENT_ELECTIONS]
            found = [x for x in found if x.rule != FREQUENT_ELECTIONS] + elections
    return found


def is_present_error(event: LogEvent, evidence: ClusterEvidence) -> bool:
    """Tell whether a peer or a known consumer fails to connect now, although all members work.

    While a member does not work, or has just started, that explains such lines.
    """
    if not (event.repeats_now and event.count >= REPEATED and is_after_starts(event, evidence)):
        return False
    if event.entry == WITHOUT_REASON or is_locked_out_on_purpose(event, evidence):
        return False
    members = members_of(evidence)
    if not (members and all(standing(member, evidence).works for member in members)):
        return False
    return is_between_peers(event, evidence) or bool(refused_consumers(event, evidence))


def is_locked_out_on_purpose(event: LogEvent, evidence: ClusterEvidence) -> bool:
    """Tell whether a revoked certificate was refused. With a cluster file, the files of members and
    consumers show if it is one of theirs, which an address does not."""
    return event.entry == "revoked" and evidence.desired is not None


def is_between_peers(event: LogEvent, evidence: ClusterEvidence) -> bool:
    """Tell whether a connection between two listed members has failed.

    Similar lines come from strangers at the peer port, from clients on the host of a member, and
    from a member's own gateway. So a line must name a peer, or the metrics must miss one.
    """
    if event.group == "other-clusters" or event.refused == "client":
        return False
    if not is_among(event, {*SEPARATING, UNREACHABLE}):
        return False
    is_from_peer = event.refused == "peer" and not event.hosts.isdisjoint(peer_hosts(evidence))
    if is_from_peer or (not event.refused and named_peer_urls(event, evidence)):
        return True
    ids = evidence.names_by_id
    metrics = metrics_of(evidence).get(event.member)
    misses_peer = metrics is not None and any(x in ids and not on for x, on in metrics.connected)
    return misses_peer and not event.refused


def named_peer_urls(event: LogEvent, evidence: ClusterEvidence) -> tuple[str, ...]:
    """Return the peer URLs of other members that the line dials, or whose name it looks up."""
    others = [each.name for each in members_of(evidence) if each.name != event.member]
    words = {word.rstrip(":.") for word in re.split(r'[\s"/\\]+', event.example)}
    return tuple(
        url
        for url in peer_urls_of(others, evidence)
        if urlsplit(url).netloc in words
        or (event.group == "dns" and urlsplit(url).hostname in words)
    )


def refused_consumers(event: LogEvent, evidence: ClusterEvidence) -> tuple[str, ...]:
    """Name the known consumers at the addresses whose TLS handshakes the member refuses."""
    if not (event.refused and is_among(event, SEPARATING)) or event.refused == "peer":
        return ()
    if event.entry == "peer-address":
        return ()
    return consumers_calling(event.member, event.hosts, evidence)


def with_present_errors(
    found: Sequence[Finding], events: Sequence[LogEvent], evidence: ClusterEvidence
) -> list[Finding]:
    """Add the errors of events that repeat now, after the other errors.

    A line about a peer says more than the probe that has failed for it, and takes its place.
    """
    of_peers = [each for each in events if is_between_peers(each, evidence)]
    has_faulty_file = any(finding.consumer for finding in found)  # which says more than a line
    of_consumers = [] if has_faulty_file else [each for each in events if each not in of_peers]
    errors = [refused_consumer(alike, evidence) for alike in by_meaning(of_consumers)]
    apart = {member.name for pair in pairs_apart(evidence) for member in pair}
    logging = {each.member for each in of_peers} - apart
    for member in sorted(logging):
        errors.append(failing_peer_calls([x for x in of_peers if x.member == member], evidence))
    rest = [x for x in found if x.rule != PEER_CALLS_FAIL or x.where not in logging]
    return by_severity((*rest, *errors))


def failing_peer_calls(events: Sequence[LogEvent], evidence: ClusterEvidence) -> Finding:
    """Report the events of one member. Its log has causes before their consequences."""
    event = events[0]
    urls = tuple(dict.fromkeys(url for x in events for url in named_peer_urls(x, evidence)))
    return Finding(
        PEER_CALLS_FAIL,
        Severity.ERROR,
        event.member,
        f"The member works, but connections with a peer fail now: {event.meaning}.",
        f"{EFFECT} {course_of(events)} The log says: {event.example}",
        checks_on_host(event.member, urls) if urls else event.todo,
        denies=HealthQuestion.SERVICE,
    )


def refused_consumer(events: Sequence[LogEvent], evidence: ClusterEvidence) -> Finding:
    """Report the events of one meaning, in which members refuse known consumers."""
    names = tuple(dict.fromkeys(x for each in events for x in refused_consumers(each, evidence)))
    return Finding(
        REFUSED_CONSUMER,
        Severity.ERROR,
        logged_by(events),
        f"TLS handshakes from the address of {listed(names)} fail now: {events[0].meaning}.",
        f"{course_of(events)} The log says: {events[0].example}",
        Remedy(
            "Correct the certificate and the CA file that it uses. To check its certificate:",
            Command("pki status"),
            "If both are right, restart that client. If it works, look for another client on its host.",
        ),
        denies=HealthQuestion.CLIENTS,
    )


def is_milder(finding: Finding, members: set[str]) -> bool:
    return finding.where in members and not finding.severity.is_bad


def by_meaning(events: Iterable[LogEvent]) -> list[list[LogEvent]]:
    """Group them. Who refuses a peer knows why, and the peer learns only that it was refused."""
    groups = defaultdict(list)
    for event in sorted(events, key=lambda x: (x.is_over, bool(x.follows), not x.refused)):
        groups[event.entry, event.meaning, event.is_over].append(event)
    return list(groups.values())


def deserves_finding(event: LogEvent, evidence: ClusterEvidence) -> bool:
    """Leave out what has a finding of its own, and what a restart explains or has cured."""
    if not is_notable(event) or (event.follows and event.ends_process):
        return False
    if event.ends_process:
        is_looping = any(x.name == event.member and x.faults for x in failed_members(evidence))
        return event.is_over and is_among(event, PASSING) and not is_looping
    starts = [each.started for each in metrics_of(evidence).values()]
    if event.entry == UNREACHABLE:
        has_passed = event.is_over and quorum_of(evidence).is_complete
        is_member = any(host in peer_hosts(evidence) for host in event.hosts)
        return has_passed and is_member and is_after_starts(event, evidence)
    if misses_stopped_container(event, evidence):
        return False
    if is_of_peers(event, evidence):
        is_current = not event.is_over and event.last.timestamp() > max(starts, default=0)
        return is_current and not quorum_of(evidence).is_complete
    return True


def misses_stopped_container(event: LogEvent, evidence: ClusterEvidence) -> bool:
    """An engine resolves the name of a container only while that runs, so DNS is not at fault."""
    lookup = re.search(r"lookup ([\w.-]+)", event.example)
    if lookup is None:
        return False
    failed = (each for each in failed_members(evidence) if not each.works)
    down = {each.location.where for each in failed if not each.examination.runs or each.faults}
    engines = (each.engine for each in evidence.installed if each.where in down)
    return any(each and lookup[1] in each.aliases for each in engines)


def peer_hosts(evidence: ClusterEvidence) -> set[str]:
    urls = urls_in(*(url for entry in evidence.member_list for url in entry.peer_urls))
    addresses = (address for each in evidence.installed for address in each.seen.addresses)
    return {*addresses, *(url.host for url in urls)}


def is_of_peers(event: LogEvent, evidence: ClusterEvidence) -> bool:
    """Tell whether it is about a connection between members. Older releases log no port."""
    if not is_among(event, SEPARATING) or event.refused == "client":
        return False
    if event.refused and event.entry != "peer-address" and event.hosts:
        return not event.hosts.isdisjoint(peer_hosts(evidence))
    return True


def can_cause(event: LogEvent, symptom: Finding, evidence: ClusterEvidence) -> bool:
    """No line explains that a member is stopped, and no refused connection that it hangs."""
    stopped = {
        x.name
        for x in failed_members(evidence)
        if x.examination.runs is False or x.examination.resume
    }
    running = {each.member for each in evidence.events if not each.is_over} - stopped
    running |= {x.name for x in evidence.members if standing(x, evidence).runs_in_vain}
    if event.is_over or event.member in stopped or is_locked_out_on_purpose(event, evidence):
        return False
    if symptom.where == CLUSTER and len(running) < quorum_of(evidence).needed:
        return False
    if event.entry == "slow-disk":
        return symptom.where in (event.member, CLUSTER)
    return is_of_peers(event, evidence) and symptom.where in (*running, CLUSTER)


def explains_elections(events: Sequence[LogEvent], evidence: ClusterEvidence) -> bool:
    texts = evidence.elections.times if evidence.elections else ()
    times = [parse_time(each.replace(" UTC", "Z"), evidence.now).at for each in texts]
    pauses = [x for x in events if x.ends_process or x.entry in ("slow-disk", UNREACHABLE)]
    return bool(times) and all(
        time and any(x.first - SETTLED < time < x.last + SETTLED for x in pauses) for time in times
    )


def is_after_starts(event: LogEvent, evidence: ClusterEvidence) -> bool:
    starts = (each.started for each in metrics_of(evidence).values())
    return (event.last - SETTLED).timestamp() > max(starts, default=0)


def side_notes(findings: Sequence[Finding], evidence: ClusterEvidence) -> Iterator[str]:
    """Word each fatal or frequent message that no finding quotes, and no restart explains."""
    said = " ".join(each.what + each.why for each in findings)
    for entry in dict.fromkeys(each.entry for each in evidence.events):
        events = [each for each in evidence.events if each.entry == entry]
        if any(x.meaning in said or x.example in said or x.follows for x in events):
            continue
        frequent = (x for x in events if x.count >= REPEATED or x.entry == "late-heartbeat")
        if events[0].ends_process or any(is_after_starts(each, evidence) for each in frequent):
            yield f"{logged_by(events)}: {events[0].meaning}. {course_of(events)}"


def finding_for(events: Sequence[LogEvent], evidence: ClusterEvidence) -> Finding:
    event, rule = events[0], FAULT_IN_LOG
    what = f"Its log shows that {event.meaning}."
    remedy: Advice = ways_of(evidence).from_catalog(event.todo)
    if event.entry == "slow-disk":
        rule, what = SLOW_DISK, f"The disk stalled: {event.meaning}."
        remedy = "Give etcd an SSD of its own. Check what else used the disk at that time."
    elif event.ends_process:
        state = "serves" if quorum_of(evidence).holds else "runs"
        what = f"The member crashed, and {state} again: {event.meaning}."
        remedy = "Unless you know why, read its log: " + Command("logs {}", event.member)
    elif event.entry == UNREACHABLE:
        what = "It lost contact with a peer, although no member has restarted."
        remedy = "Look for a network fault, or a pause of a machine, at that time."
    elif event.refused and not is_of_peers(event, evidence):
        callers = tuple(sorted({host for each in events for host in each.hosts}))[:3]
        client = f"a client at {listed(callers)}" if callers else "a client"
        rule, what = CLIENT_REQUESTS_FAIL, f"The member refuses {client}: {event.meaning}."
    keeps_returning = any(
        is_among(x, SEVERE) and x.episodes >= RETURNING and evidence.now - x.last < LATELY
        for x in events
    )
    severity = Severity.ERROR if keeps_returning else Severity.WARNING
    why = f"{course_of(events)} The log says: {event.example}"
    return Finding(rule, severity, logged_by(events), what, why, remedy)


def logged_by(events: Sequence[LogEvent]) -> str:
    return listed(sorted({each.member for each in events}))


def course_of(events: Sequence[LogEvent]) -> str:
    """Say how often and when it has happened, and whether it is over."""
    first, last = min(x.first for x in events), max(x.last for x in events)
    count, episodes = sum(x.count for x in events), max(x.episodes for x in events)
    times = " to ".join(dict.fromkeys(time_text(each, local=True) for each in (first, last)))
    sentences = [f"{plural(count, 'line')}, {times}."]
    if episodes >= RETURNING:
        sentences.append(f"It keeps returning: {episodes} episodes.")
    is_over = all(each.is_over for each in events)
    sentences.append("It is over." if is_over else "It may still be going on.")
    together = {x.member for x in events if x.first - first < SETTLED}
    if len(together) > 1:
        sentences.append(f"It hit {len(together)} members at once.")
    return " ".join(sentences)
