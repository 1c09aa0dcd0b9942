"""What clients do to etcd: watchers and leases that they never end, and events that they do not
read. A high number alone is no finding, because a large Kubernetes has many of each."""

from collections import Counter
from collections.abc import Iterator
from datetime import timedelta
from urllib.parse import urlsplit

from etcdpilot.diagnosing.cluster_state import CLUSTER, metrics_of, quorum_of
from etcdpilot.diagnosing.thresholds import (
    LEAKED_LEASES,
    MANY_DENIALS,
    MANY_REFUSALS,
    MANY_WATCHERS,
    REFUSED_SHARE,
    VERY_MANY_WATCHERS,
    WATCHERS_OF_A_CLIENT,
)
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.etcd.metric_table import METRICS, is_failure
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence, MemberMetrics
from etcdpilot.model.reports.reachability import RESERVED_FILES
from etcdpilot.model.sentences import listed
from etcdpilot.model.units import briefly, plural, size

DENIED = "PermissionDenied"


# Judges etcd's counters: refused requests, and the limits in metrics.toml.


def refused_requests(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Judge by rate and share, because the counters do not tell whether it still happens."""
    table = METRICS["requests"]
    refused: Counter[tuple[str, str]] = Counter()
    received: Counter[str] = Counter()
    minutes = 0.0
    for metrics in metrics_of(evidence).values():
        refused.update(dict(metrics.refused))
        received.update(dict(metrics.requests))
        minutes = max(minutes, (evidence.now.timestamp() - metrics.started) / 60)
    for (code, method), count in refused.most_common():
        if not is_failure(code, method):
            continue
        # Each of our looks sends these beside its Status, also to learners and without a login.
        is_ours_too = method in ("Range", "LeaseTimeToLive")
        of_clients = count - received["Status"] if is_ours_too else count
        if of_clients < max(MANY_DENIALS, minutes / (24 * 60)):
            continue
        is_frequent = of_clients >= max(MANY_REFUSALS, minutes, REFUSED_SHARE * received[method])
        yield Finding(
            "AUTH-006" if code == DENIED else "CONS-012",
            Severity.WARNING if is_frequent and code not in table["only_noted"] else Severity.INFO,
            CLUSTER,
            f"Since the members started, {count} of {max(count, received[method])} {method} requests have failed with {code}.",
            *explain_refusal(code, method, evidence),
        )


def explain_refusal(code: str, method: str, evidence: ClusterEvidence) -> tuple[str, Remedy]:
    from etcdpilot.catalog.lookup import entries  # a healthy cluster does not need it

    if code == DENIED:
        command = Command.shell("etcdctl user get USER --detail")
        if evidence.managed:
            command = Command("ctl -- user get USER --detail")
        why = "A client gets “permission denied”. A permission for the prefix `/app/` does not cover the key `/app`."
        return why, Remedy("As root, compare its keys with the permissions of its user:", command)
    causes = [x for x in entries().values() if x.grpc_code == code and method in x.methods.split()]
    meanings = [x.meaning + (f" (`{x.options[0]}`)" if x.options else "") for x in causes]
    why = f"Possible causes: {'; '.join(meanings)}." if causes else "etcd counts only this code."
    look_up = "The client's log has the message. Look it up: " + Command("explain MESSAGE")
    return why, Remedy(causes[0].todo if len(causes) == 1 else "", look_up)


def out_of_proportion(evidence: ClusterEvidence) -> Iterator[Finding]:
    for metric, limit in METRICS["limits"].items():
        excess = {}
        for name, metrics in metrics_of(evidence).items():
            totals = dict(metrics.totals) | {"files": evidence.log_files(name)}
            explained = sum(share * totals.get(other, 0) for other, share in limit["per"].items())
            if (value := int(totals.get(metric, 0))) > limit["base"] + explained:
                excess[name] = f"{name} {size(value) if metric.endswith('bytes') else value}"
                other, label = limit.get("beside", ("", ""))
                if totals.get(other):
                    excess[name] += f" ({value / totals[other]:.0f} times {label})"
        if excess:
            what = f"{limit['what']}: {', '.join(excess.values())}."
            severity, where = Severity[limit["severity"].upper()], listed(excess)
            yield Finding(
                limit.get("code", "CONS-013"), severity, where, what, limit["why"], limit["todo"]
            )


def leaked_watchers(evidence: ClusterEvidence) -> Iterator[Finding]:
    for member, metrics in measured(evidence):
        if not has_too_many_watchers(metrics):
            continue
        memory = f" It uses {size(metrics.memory)} of memory." if metrics.memory else ""
        yield Finding.warning(
            "CONS-007",
            member.name,
            f"The member has {metrics.watchers} watchers on {plural(metrics.watch_streams or 0, 'stream')}, "
            f"for {plural(metrics.keys or 0, 'key')}.{memory}",
            "Probably a client opens watches and never cancels them. Each one takes memory, and makes writes to its "
            "keys slower.",
            Remedy(
                f"Find the client. On the host of {member.name}, look for a high `bytes_received`, or for many "
                "connections from one address:",
                connections_of(member),
                "Restart that client: its watchers end with its connection. Then let it cancel the watches that it "
                "no longer needs. To see whether their number grows again:",
                Command("top"),
            ),
        )


def has_too_many_watchers(metrics: MemberMetrics) -> bool:
    """A client with more watchers than there are keys watches the same keys repeatedly. Among
    many good clients it does not raise the average enough, so a very high total counts too."""
    watchers, keys = metrics.watchers or 0, metrics.keys
    if watchers < MANY_WATCHERS or keys is None:
        return False
    # Some libraries open a stream for each watcher, all on one connection.
    clients = max(1, min(metrics.watch_streams or 1, metrics.open_files or watchers))
    if watchers / clients > max(keys, WATCHERS_OF_A_CLIENT):
        return True
    return watchers >= VERY_MANY_WATCHERS and watchers > 2 * max(keys, clients)


def slow_watchers(evidence: ClusterEvidence) -> Iterator[Finding]:
    for member, metrics in measured(evidence):
        if metrics.has_watch_backlog:
            yield Finding.warning(
                "CONS-008",
                member.name,
                f"Watchers do not keep up with the writes: {metrics.slow_watchers} of {metrics.watchers}, on "
                f"{plural(metrics.watch_streams or 0, 'stream')}. Events that wait to be sent: {metrics.pending_events}.",
                "Their clients work with old data, and etcd holds the events in memory. A watcher that falls behind "
                "a compaction is cancelled.",
                Remedy(
                    f"Find the client. On the host of {member.name}, look for a high `bytes_sent` or Send-Q:",
                    connections_of(member),
                    "Restart that client if it hangs. Otherwise let it watch fewer keys, or write less. To see "
                    "which prefixes are written most:",
                    Command("top"),
                ),
            )


def leaked_leases(evidence: ClusterEvidence) -> Iterator[Finding]:
    """etcd cannot revoke a lease only if it has no key, so no command does that in bulk: a key that
    a client has just attached would be deleted."""
    counted = evidence.contents.value.leases if isinstance(evidence.contents, Known) else None
    unused = counted.without_keys if counted else unused_by_metrics(evidence)
    if unused < LEAKED_LEASES or not (members := [member for member, _ in measured(evidence)]):
        return
    what = f"At least {unused} leases have no key."
    count = Remedy(
        "Count them, and see their TTL, which may identify the client:", Command("doctor --deep")
    )
    if counted:
        what = f"{unused} of {counted.total} leases have no key.{ttl_text(counted.ttls)}"
    yield Finding.warning(
        "CONS-009",
        CLUSTER,
        what,
        "Probably a client grants a new lease for each write or retry, and never revokes it. Leases take memory and "
        "space, and many that expire together delay other writes.",
        Remedy(
            None if counted else count,
            "Find the client. On the hosts of the members, look for a high `bytes_received`:",
            connections_of(members[0]),
            "Restart that client, so that it stops renewing them. They expire after their TTL. Then let it reuse "
            "or revoke its leases.",
        ),
    )


def unused_by_metrics(evidence: ClusterEvidence) -> int:
    """A key has one lease at most. Members count from their start, so they may know too few."""
    surplus = (
        each.new_leases - each.keys
        for each in metrics_of(evidence).values()
        if each.keys is not None
    )
    return max(surplus, default=0)


def ttl_text(ttls: tuple[int, ...]) -> str:
    if not ttls:
        return ""
    usual = max(ttls, key=ttls.count)
    time = briefly(timedelta(seconds=usual))
    return f" In a sample of {len(ttls)}, the TTL of {ttls.count(usual)} is {usual} s" + (
        f" ({time})." if usual >= 120 else "."
    )


def too_many_connections(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Of a member that gives no metrics any more. It still votes."""
    for member in evidence.members:
        found = member.connections
        if found is None or not found.are_too_many:
            continue
        yield Finding(
            "HOST-002",
            Severity.ERROR if quorum_of(evidence).tolerance > 0 else Severity.CRITICAL,
            member.name,
            f"The member accepts no more clients: it has {found.count} client connections, {found.of_busiest} of "
            f"them from {found.busiest}.",
            f"It may open {found.most_files} files, and keeps {RESERVED_FILES} for itself. Do not replace it: its "
            "peer port and its data are not affected.",
            Remedy(
                f"Restart the client on {found.busiest} that does not close its connections. To find it there:",
                Command.shell("ss -tnp dport = :{}", port_of(member)),
                instruct(
                    "If so many are needed, set `LimitNOFILE=65536` in the service of etcd, and restart it.",
                    Act.RESTART,
                ),
            ),
        )


def measured(evidence: ClusterEvidence) -> Iterator[tuple[MemberEvidence, MemberMetrics]]:
    metrics = metrics_of(evidence)
    return ((each, metrics[each.name]) for each in evidence.members if each.name in metrics)


def connections_of(member: MemberEvidence) -> Command:
    return Command.shell("ss -tni sport = :{}", port_of(member))


def port_of(member: MemberEvidence) -> str:
    """The one that the member advertises: this machine may use a forwarded one."""
    urls = member.entry.client_urls if member.entry else ()
    port = urlsplit(urls[0] if urls else member.url).netloc.rpartition(":")[2]
    return port if port.isdecimal() else "2379"


RULES = (leaked_watchers, slow_watchers, leaked_leases, refused_requests, out_of_proportion)
