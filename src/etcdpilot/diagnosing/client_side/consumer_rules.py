"""Programs that use the cluster: whether they know its members, and whether they harm it."""

from collections.abc import Iterator

from etcdpilot.diagnosing.callers import client_urls
from etcdpilot.diagnosing.cluster_state import members_of
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.state.client_addresses import place


def outdated_endpoints(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Programs that ask only the etcd of their own machine, as kubeadm sets them up, are left
    out."""
    urls = {place(url): each.name for each in members_of(evidence) for url in client_urls(each)}
    for consumer in evidence.consumers:
        asked = {place(url): url for url in consumer.endpoints}
        remote = {each: url for each, url in asked.items() if not is_own_machine(each[0])}
        wrong = tuple(url for each, url in remote.items() if each not in urls)
        reached = {urls[each] for each in asked if each in urls}
        missing = tuple(sorted(set(urls.values()) - reached))
        if len(remote) < len(asked) and len(missing) == 1:
            missing = ()  # it reaches the member of its own machine at 127.0.0.1
        if len(wrong) == len(remote) or not (wrong or missing):
            continue  # it uses another cluster, or everything is right
        yield Finding.warning(
            "CONS-001",
            consumer.where,
            f"{consumer.program} uses {listed(map(quoted, wrong))}, which is not the address of a member."
            if wrong
            else f"The endpoints of {consumer.program} lack {listed(missing)}.",
            why_it_matters(missing, len(set(urls.values()))),
            f"Correct its endpoints in {consumer.file}: {','.join(right_urls(evidence))}",
        )


def why_it_matters(missing: tuple[str, ...], members: int) -> str:
    if not missing:
        return "Some of its requests fail, or wait until it tries another member."
    return (
        f"Its endpoints include only {members - len(missing)} of {members} members. If these fail, the program stops, "
        "although the cluster works."
    )


def right_urls(evidence: ClusterEvidence) -> list[str]:
    return [
        url_for_others(member.entry.client_urls)
        for member in members_of(evidence)
        if member.entry is not None and member.is_voter and member.entry.client_urls
    ]


def url_for_others(urls: tuple[str, ...]) -> str:
    """Members of kubeadm also advertise 127.0.0.1."""
    return next((url for url in urls if not is_own_machine(place(url)[0])), urls[0])


def killing_probe(evidence: ClusterEvidence) -> Iterator[Finding]:
    """/health fails while an alarm is raised, and the kubelet restarts what fails."""
    full = AlarmType.NOSPACE in evidence.alarm_types
    for probe in evidence.probes:
        path, _, query = probe.path.partition("?")
        if path != "/health" or "exclude=NOSPACE" in query:
            continue
        yield Finding(
            "CONS-002",
            Severity.ERROR if full else Severity.WARNING,
            probe.where,
            f"The liveness probe of etcd asks {quoted(probe.path)}, which fails while the database is full.",
            "The database is full, so the kubelet will keep restarting etcd, which makes it harder to free space."
            if full
            else "The kubelet would then restart etcd in a loop.",
            f"Set the path in {probe.file} to `/health?exclude=NOSPACE&serializable=true`.",
        )


RULES = (outdated_endpoints, killing_probe)
