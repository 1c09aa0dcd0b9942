"""Checks the DNS records for a first start with DNS. etcd compares addresses and ports, not
names."""

import ipaddress
from collections.abc import Iterator

from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.errors import Refused
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.names import NamesObservation, SrvTarget
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.bootstrap import ResolvedBootstrap, of_file
from etcdpilot.model.spec.cluster import ClusterSpec, MemberSpec
from etcdpilot.model.spec.files import LeafCertificate
from etcdpilot.model.state.observation import Observation
from etcdpilot.rendering.certificate_files import leaf_files
from etcdpilot.rendering.options import cannot_ask_dns

RECORDS = Remedy("To see the needed records:", Command("dns records"))


def peers_in_dns(wanted: ClusterSpec, observed: NamesObservation) -> dict[str, SrvTarget]:
    """The SRV record that etcd would use, by member."""
    found = {
        member.name: [target for target in observed.targets if leads_to(target, member, observed)]
        for member in wanted.members
    }
    return {name: targets[0] for name, targets in found.items() if targets}


def settled_names(wanted: ClusterSpec, observed: NamesObservation) -> ResolvedBootstrap:
    """The peer URLs from DNS. Refused with all problems of the records."""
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
    url = MemberUrl.parse(member.advertise_peer_urls[0])
    is_at_port = (url.scheme, url.port) == (target.scheme, target.port)
    return is_at_port and shares(target, member, observed)


def name_findings(wanted: ClusterSpec, observed: NamesObservation) -> tuple[Finding, ...]:
    """The most severe first. With an error, the cluster cannot start with DNS."""
    if observed.trouble:
        where = ", ".join(observed.resolvers) or "the resolver of this machine"
        return (
            error(where, f"{observed.trouble}", "Without an answer the records cannot be checked."),
        )
    found = (
        *missing(wanted, observed),
        *surplus(wanted, observed),
        *unresolvable(observed),
        *uneven(observed),
        *reverse_effects(wanted, observed),
        *pinned_effects(wanted, observed),
        *unasked(observed),
    )
    return tuple(sorted(found, key=lambda each: each.severity.rank))


def missing(wanted: ClusterSpec, observed: NamesObservation) -> Iterator[Finding]:
    there = peers_in_dns(wanted, observed)
    for member in wanted.members:
        url = member.advertise_peer_urls[0]
        if not observed.own.get(member.name):
            yield error(
                member.name,
                f"{MemberUrl.parse(url).host} does not resolve",
                "The peer URL contains this name.",
            )
        elif member.name not in there:
            yield error(
                member.name,
                f"no SRV record below {observed.domain} points to {url}{near(member, observed)}",
            )


def near(member: MemberSpec, observed: NamesObservation) -> str:
    """A similar record, with the right address but another port or scheme."""
    url = MemberUrl.parse(member.advertise_peer_urls[0])
    for target in observed.targets:
        if shares(target, member, observed):
            wrong = "its scheme differs" if target.scheme != url.scheme else "its port differs"
            return f"; there is {target.url}, {wrong}"
    return ""


def surplus(wanted: ClusterSpec, observed: NamesObservation) -> Iterator[Finding]:
    """With an additional record, all members would wait for a missing one."""
    used = [target.url for target in peers_in_dns(wanted, observed).values()]
    for target in observed.targets:
        if target.url in used:
            used.remove(target.url)
        elif not any(shares(target, x, observed) for x in wanted.members):  # `near` reports those
            yield error(
                target.name,
                f"the record for {target.url} does not belong to a member in the cluster file",
            )


def shares(target: SrvTarget, member: MemberSpec, observed: NamesObservation) -> bool:
    host = MemberUrl.parse(member.advertise_peer_urls[0]).host.lower()
    return target.name == host or bool(
        set(target.addresses) & set(observed.own.get(member.name, ()))
    )


def unresolvable(observed: NamesObservation) -> Iterator[Finding]:
    for target in observed.targets:
        if not target.addresses:
            yield error(target.name, "it is the target of an SRV record, but has no address")


def uneven(observed: NamesObservation) -> Iterator[Finding]:
    """Each host uses the answer of its first DNS server, even if that has no records."""
    for each in observed.otherwise:
        who = f"the hosts of {listed(each.members)} use it"
        if each.silent and each.alone:
            yield error(
                each.resolver,
                f"does not answer, and the hosts of {listed(each.alone)} have no other resolver",
            )
        elif each.silent:
            yield warning(
                each.resolver,
                f"does not answer, and {who}",
                "They wait for it before they ask another resolver.",
            )
        else:
            differences = [f"missing: {', '.join(each.lacks)}"] if each.lacks else []
            differences += [f"additional: {', '.join(each.adds)}"] if each.adds else []
            yield error(
                each.resolver,
                f"gives other answers than the other resolvers: {'; '.join(differences)}; {who}",
            )


def unasked(observed: NamesObservation) -> Iterator[Finding]:
    for name in observed.unasked:
        what = "its resolver listens on loopback only, so it cannot be checked from here"
        yield warning(name, what, "Its answers may differ.")


def reverse_effects(wanted: ClusterSpec, observed: NamesObservation) -> Iterator[Finding]:
    """If a certificate contains only names, etcd compares them with the reverse DNS of the peer's
    address."""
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
    """Names that a start with DNS and `etcdctl --discovery-srv` need: the domain, and those of the
    records."""
    found = []
    for member, host in observed.with_hosts(wanted.members):
        for file in leaf_files(wanted, member):
            there = host.certificate(file.path)
            if there is None or not isinstance(file.content, LeafCertificate):
                continue
            lacking = [name for name in file.content.spec.dns_names if name not in there.dns_names]
            if lacking:
                what = f"{file.path} does not cover {', '.join(lacking)}"
                found.append(warning(member.name, what, f"{mention('apply')} issues a new one."))
    return tuple(found)


def loopback(line: str) -> bool:
    first = line.split()[0]
    return is_address(first) and ipaddress.ip_address(first).is_loopback


def error(where: str, what: str, why: str = "") -> Finding:
    return Finding.error("DNS-001", where, what, why, RECORDS)


def warning(where: str, what: str, why: str) -> Finding:
    return Finding.warning("DNS-002", where, what, why)
