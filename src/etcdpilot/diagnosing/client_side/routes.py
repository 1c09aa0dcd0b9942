"""Reports members that this machine reaches only through SSH, or not even so."""

from collections.abc import Iterator, Sequence

from etcdpilot.diagnosing.causes import OUTAGES
from etcdpilot.model.code_names import MEMBER_DOWN, NO_ROUTE, UNREACHABLE_FROM_HERE
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.routes import OPEN_A_ROUTE, NeededTunnel, describe_tunnels
from etcdpilot.model.sentences import listed

OF_SILENCE = (MEMBER_DOWN, UNREACHABLE_FROM_HERE)


def refused_forwarding(tunnels: Sequence[NeededTunnel]) -> Iterator[Finding]:
    if refused := [each for each in tunnels if each.is_refused]:
        yield Finding.error(
            NO_ROUTE,
            listed(tuple(each.member for each in refused)),
            " ".join(describe_tunnels(refused)),
            "etcdpilot cannot ask etcd there. It may serve its clients all the same.",
            OPEN_A_ROUTE,
        )


def with_missing_routes(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Replace what was concluded from the silence of running members that could not be asked."""
    causes = list(refused_forwarding(evidence.tunnels))
    if not causes:
        return found
    unasked = {each.member for each in evidence.tunnels if each.is_refused}
    running = {name for name, host in evidence.reached_hosts.items() if host.runs}
    found = [x for x in found if x.rule not in OF_SILENCE or x.where not in unasked & running]
    if all(each.name in unasked & running for each in evidence.members):
        found = [each for each in found if each.rule not in OUTAGES]
    return [*causes, *found]
