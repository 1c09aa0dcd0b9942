"""Reports members that this machine reaches only through SSH, or that their clients or peers cannot
reach."""

from collections.abc import Iterable, Iterator, Sequence
from copy import replace

from etcdpilot.diagnosing.cluster_state import OUTAGES, standing
from etcdpilot.diagnosing.wording.firewall_advice import opening
from etcdpilot.diagnosing.wording.option_edits import installed_as, with_places
from etcdpilot.model.addresses import is_address
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.code_names import (
    BAD_CONTAINER_SETTING,
    CONTRADICTING_OPTION,
    DEAD_CLIENT_ADDRESS,
    LINT_PREFIX,
    MEMBER_DOWN,
    NO_ROUTE,
    PEERS_BLOCKED,
    UNREACHABLE_FROM_HERE,
)
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.reports.client_path_results import OPEN_A_ROUTE, NeededTunnel, describe_tunnels
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.reachability import PortAccess, PortReach
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.member_state import Standing

OF_OPTIONS = (CONTRADICTING_OPTION, BAD_CONTAINER_SETTING, LINT_PREFIX)

OF_SILENCE = (MEMBER_DOWN, UNREACHABLE_FROM_HERE)


def with_closed_ports(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Append them: a closed client port explains no other finding."""
    explained = {x.where for x in found if x.severity.is_bad and x.rule.startswith(OF_OPTIONS)}
    running = {
        x.name for x in evidence.members if x.answers or standing(x, evidence) is Standing.HIDDEN
    }
    dead_ends = (
        dead_address(each, evidence)
        for each in evidence.client_ports
        if each.reach is PortReach.DEAD_END and each.member in running - explained
    )
    return [*found, *blocked_client_ports(evidence.client_ports), *dead_ends]


def blocked_peer_ports(ports: Iterable[PortAccess], evidence: ClusterEvidence) -> Iterator[Finding]:
    """The advice admits only the members, if their list is known and has only IP addresses."""
    entries = evidence.member_entries
    hosts = tuple(sorted({url.host for each in entries for url in urls_in(*each.peer_urls)}))
    for port in (each for each in ports if each.reach is PortReach.BLOCKED):
        if port.firewall and all(map(is_address, hosts)):
            port = replace(port, firewall=replace(port.firewall, members=hosts))
        finding = blocked(port, "peer", "Members must reach each other.")
        yield replace(finding, isolates=(port.member,))


def blocked_client_ports(ports: Iterable[PortAccess]) -> Iterator[Finding]:
    for port in (each for each in ports if each.reach is PortReach.BLOCKED):
        yield for_clients(blocked(port, "client", "No client on another host is connected."), port)


def blocked(port: PortAccess, side: str, why: str) -> Finding:
    what = f"A firewall blocks its {side} port {port.url.port}: {port.url} can be reached from its own host, "
    what += f"but not from {listed(port.refused)}."
    if port.rule:
        why += f" Its host has the rule: {port.rule}"
    return Finding.error(PEERS_BLOCKED, port.member, what, why, opening_of(port))


def opening_of(port: PortAccess) -> Remedy:
    rules = Command.shell("nft list ruleset || iptables-save")
    host = f"the host of {port.member}"
    # Only the firewall of a blocked peer port comes with `members`.
    opened = opening([port.url.port], host, port.firewall, peer_port=port.url.port)
    return Remedy(opened, "To list its rules:", rules)


def dead_address(port: PortAccess, evidence: ClusterEvidence) -> Finding:
    machines = listed(("its own host", *port.refused))
    what = f"It advertises {port.url} in `advertise-client-urls`, which cannot be reached from {machines}."
    why = "etcd listens, and no client on another host is connected. The address is wrong, or a firewall or NAT is in the way."
    installed = installed_as(port.member, evidence)
    if installed and installed.urls("listen-client-urls"):
        why += f" `listen-client-urls` is {installed.options['listen-client-urls']}."
    task = instruct("If the address is wrong, correct it, and restart the member.", Act.RESTART)
    correction = with_places(task, {"advertise-client-urls": "URL"}, evidence, port.member)
    remedy = Remedy(correction, "If it is right:", opening_of(port))
    return for_clients(Finding.error(DEAD_CLIENT_ADDRESS, port.member, what, why, remedy), port)


def for_clients(finding: Finding, port: PortAccess) -> Finding:
    """Only warn if no other member has tried: the port may be closed to this machine alone."""
    if port.is_proven:
        return replace(finding, denies=HealthQuestion.CLIENTS)
    look = "That may be meant. To try it from the other members, name their hosts with --host too. If clients fail:"
    if port.admitted:
        look = f"That may be meant: its host admits {listed(port.admitted)}. If a client fails, add its address there."
        return replace(finding.reworded(look), severity=Severity.WARNING)
    return replace(finding.reworded(Remedy(look, finding.remedy)), severity=Severity.WARNING)


def refused_forwarding(tunnels: Sequence[NeededTunnel]) -> Iterator[Finding]:
    if refused := [each for each in tunnels if each.is_refused]:
        yield Finding.error(
            NO_ROUTE,
            listed(each.member for each in refused),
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
