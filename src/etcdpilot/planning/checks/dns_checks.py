"""Checks the DNS records for a first start with DNS discovery.

etcd compares addresses and ports, not names.
"""

import ipaddress
from collections.abc import Iterator

from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.errors import Refused
from etcdpilot.model.findings import Finding, Severity, by_severity
from etcdpilot.model.reports.dns_answers import NamesObservation, SrvTarget
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.discovered_members import ResolvedBootstrap, of_file
from etcdpilot.model.spec.host_files import LeafCertificate
from etcdpilot.model.state.observation import Observation
from etcdpilot.rendering.certificate_files import leaf_files
from etcdpilot.rendering.options import cannot_ask_dns

RECORDS = Remedy("To see the needed records:", Command("dns records"))


def peers_in_dns(wanted: ClusterSpec, observed: NamesObservation) -> dict[str, SrvTarget]:
    """Return the SRV record that etcd would use for each member that has one."""
    records: dict[str, SrvTarget] = {}
    for member in wanted.members:
        targets = [target for target in observed.targets if leads_to(target, member, observed)]
        if targets:
            records[member.name] = targets[0]
    return records


def settled_names(wanted: ClusterSpec, observed: NamesObservation) -> ResolvedBootstrap:
    """Resolve each member's peer URL from DNS, or raise Refused with all errors in the records."""
    wrong = [each for each in name_findings(wanted, observed) if each.severity is Severity.ERROR]
    if wrong:
        raise Refused(
            f"The members cannot find each other through {observed.domain}.",
            why="\n".join(f"{each.where}: {each.what}." for each in wrong),
            remedy=Remedy(
                "Correct the DNS records. To print the needed ones:",
                Command("dns records"),
                "To check them:",
                Command("dns check"),
            ),
            code="DNS-001",
        )
    known = peers_in_dns(wanted, observed)
    own = ((member.name, member.advertise_peer_urls[0]) for member in wanted.members)
    return ResolvedBootstrap(
        of_file(wanted), peers=tuple((name, url, known[name].url) for name, url in own)
    )


def warnings_of_names(wanted: ClusterSpec, observed: NamesObservation) -> tuple[str, ...]:
    """Return the warnings about the DNS records, as texts for a plan."""
    warnings = [
        f"{each.where}: {each.what}"
        for each in name_findings(wanted, observed)
        if each.severity is Severity.WARNING
    ]
    if cannot_ask_dns(wanted):
        warnings.append(
            "etcd 3.4 cannot read SRV records for http (an etcd bug), so the members are listed in its configuration"
        )
    return tuple(warnings)


def leads_to(target: SrvTarget, member: MemberSpec, observed: NamesObservation) -> bool:
    """Tell whether an SRV record points to this member's peer URL: host, port and scheme."""
    url = MemberUrl.parse(member.advertise_peer_urls[0])
    is_at_port = (url.scheme, url.port) == (target.scheme, target.port)
    return is_at_port and shares(target, member, observed)


def name_findings(wanted: ClusterSpec, observed: NamesObservation) -> tuple[Finding, ...]:
    """Run all checks of the DNS records, and return the findings, the most severe first.

    With an error, the cluster cannot start with DNS.
    """
    if observed.trouble:
        where = ", ".join(observed.resolvers) or "the resolver of this machine"
        return (
            error(where, f"{observed.trouble}", "Without an answer the records cannot be checked."),
        )
    findings = (
        *missing(wanted, observed),
        *surplus(wanted, observed),
        *unresolvable(observed),
        *uneven(observed),
        *reverse_effects(wanted, observed),
        *pinned_effects(wanted, observed),
        *unasked(observed),
    )
    return tuple(by_severity(findings))


def missing(wanted: ClusterSpec, observed: NamesObservation) -> Iterator[Finding]:
    """Report members whose names do not resolve, or that no SRV record points to."""
    records = peers_in_dns(wanted, observed)
    for member in wanted.members:
        url = member.advertise_peer_urls[0]
        if not observed.own.get(member.name):
            yield error(
                member.name,
                f"{MemberUrl.parse(url).host} does not resolve",
                "The peer URL contains this name.",
            )
        elif member.name not in records:
            yield error(
                member.name,
                f"no SRV record below {observed.domain} points to {url}{near(member, observed)}",
            )


def near(member: MemberSpec, observed: NamesObservation) -> str:
    """Mention an SRV record with this member's address but a wrong port or scheme.

    The text continues a sentence, and is empty if no record has that address.
    """
    url = MemberUrl.parse(member.advertise_peer_urls[0])
    for target in observed.targets:
        if shares(target, member, observed):
            wrong = "its scheme differs" if target.scheme != url.scheme else "its port differs"
            return f"; there is {target.url}, {wrong}"
    return ""


def surplus(wanted: ClusterSpec, observed: NamesObservation) -> Iterator[Finding]:
    """Report SRV records that belong to no member: all would wait for that missing peer."""
    used = [target.url for target in peers_in_dns(wanted, observed).values()]
    for target in observed.targets:
        if target.url in used:
            used.remove(target.url)
        elif not any(
            shares(target, member, observed) for member in wanted.members
        ):  # `near` reports those
            yield error(
                target.name,
                f"the record for {target.url} does not belong to a member in the cluster file",
            )


def shares(target: SrvTarget, member: MemberSpec, observed: NamesObservation) -> bool:
    """Tell whether an SRV record has this member's host name, or one of its addresses."""
    host = MemberUrl.parse(member.advertise_peer_urls[0]).host.lower()
    return target.name == host or bool(
        set(target.addresses) & set(observed.own.get(member.name, ()))
    )


def unresolvable(observed: NamesObservation) -> Iterator[Finding]:
    """Report SRV targets that have no address."""
    for target in observed.targets:
        if not target.addresses:
            yield error(target.name, "it is the target of an SRV record, but has no address")


def uneven(observed: NamesObservation) -> Iterator[Finding]:
    """Report DNS servers of the hosts that are silent, or answer differently from the others.

    Each host uses the answer of its first DNS server, even if that has no records.
    """
    for server in observed.otherwise:
        who = f"the hosts of {listed(server.members)} use it"
        if server.silent and server.alone:
            yield error(
                server.resolver,
                f"does not answer, and the hosts of {listed(server.alone)} have no other resolver",
            )
        elif server.silent:
            yield warning(
                server.resolver,
                f"does not answer, and {who}",
                "They wait for it before they ask another resolver.",
            )
        else:
            differences = [f"missing: {', '.join(server.lacks)}"] if server.lacks else []
            differences += [f"additional: {', '.join(server.adds)}"] if server.adds else []
            yield error(
                server.resolver,
                f"gives other answers than the other resolvers: {'; '.join(differences)}; {who}",
            )


def unasked(observed: NamesObservation) -> Iterator[Finding]:
    """Warn of hosts whose resolver cannot be checked from here."""
    for name in observed.unasked:
        what = "its resolver listens on loopback only, so it cannot be checked from here"
        yield warning(name, what, "Its answers may differ.")


def reverse_effects(wanted: ClusterSpec, observed: NamesObservation) -> Iterator[Finding]:
    """Warn where the reverse DNS name of a member's address is not in its certificate.

    If a certificate has only names, etcd compares them with the reverse DNS of the peer's address.
    """
    if not wanted.encrypted:
        return
    for member in wanted.members:
        if any(is_address(each) for each in (*member.addresses, *member.extra_names)):
            continue
        for address in observed.own.get(member.name, ()):
            names = observed.reverse.get(address, ())
            if names and not set(names) & set(member.addresses):
                what = f"the reverse DNS name of {address} is {names[0]}, which its certificate does not cover"
                yield warning(
                    member.name,
                    what,
                    "If a certificate contains names only, peers check the reverse DNS name.",
                )


def pinned_effects(wanted: ClusterSpec, observed: NamesObservation) -> Iterator[Finding]:
    """Report lines in the hosts' /etc/hosts that override DNS for a member's name."""
    for name, lines in observed.pinned.items():
        others = [line for line in lines if not loopback(line)]
        wrong = [line for line in lines if loopback(line)]
        if wrong:
            yield error(
                name,
                f"/etc/hosts contains {wrong[0]}; delete this line",
                "etcd would use this address for a peer.",
            )
        if others and wanted.encrypted:
            yield warning(
                name,
                f"/etc/hosts contains {others[0]}",
                "It takes precedence over DNS, for reverse lookups too.",
            )


def certificate_findings(wanted: ClusterSpec, observed: Observation) -> tuple[Finding, ...]:
    """Report installed certificates that lack DNS names which DNS discovery needs.

    These are the domain and the names of the records, also for `etcdctl --discovery-srv`.
    """
    findings = []
    for member, host in observed.with_hosts(wanted.members):
        for file in leaf_files(wanted, member):
            installed = host.certificate(file.path)
            if installed is None or not isinstance(file.content, LeafCertificate):
                continue
            lacking = [
                name for name in file.content.spec.dns_names if name not in installed.dns_names
            ]
            if lacking:
                what = f"{file.path} does not cover {', '.join(lacking)}"
                findings.append(warning(member.name, what, f"{mention('apply')} issues a new one."))
    return tuple(findings)


def loopback(line: str) -> bool:
    """Tell whether this line of /etc/hosts begins with a loopback address."""
    first = line.split()[0]
    return is_address(first) and ipaddress.ip_address(first).is_loopback


def error(where: str, what: str, why: str = "") -> Finding:
    """Build an error finding about the DNS records, with the command that prints the right ones."""
    return Finding.error("DNS-001", where, what, why, RECORDS)


def warning(where: str, what: str, why: str) -> Finding:
    """Build a warning finding about the DNS records."""
    return Finding.warning("DNS-002", where, what, why)
