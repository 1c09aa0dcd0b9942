"""Judges etcd's counters: refused requests, and the limits in metrics.toml."""

from collections import Counter
from collections.abc import Iterator

from etcdpilot.diagnosing.cluster_state import CLUSTER, metrics_of
from etcdpilot.diagnosing.thresholds import MANY_DENIALS, MANY_REFUSALS, REFUSED_SHARE
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.metrics import METRICS, is_failure
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.sentences import listed
from etcdpilot.model.units import size

DENIED = "PermissionDenied"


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
    from etcdpilot.catalog.entry import entries  # a healthy cluster does not need it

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
            severity, where = Severity[limit["severity"].upper()], listed(tuple(excess))
            yield Finding(
                limit.get("code", "CONS-013"), severity, where, what, limit["why"], limit["todo"]
            )
