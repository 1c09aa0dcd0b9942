"""Says which members and known consumers are on a machine, or at an address."""

from collections.abc import Collection

from etcdpilot.diagnosing.cluster_state import members_of
from etcdpilot.model.addresses import THIS_MACHINE
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.state.client_addresses import ClientAddresses, place


def consumers_calling(
    member: str, callers: Collection[str], evidence: ClusterEvidence
) -> tuple[str, ...]:
    """Name the known consumers at these addresses. Without any, a caller came through loopback."""

    def is_caller(machine: str) -> bool:
        if callers:
            return not addresses_on(machine, evidence).isdisjoint(callers)
        return any(each.name == member for each in members_on(machine, evidence))

    urls = [url for each in members_of(evidence) for url in client_urls(each)]
    names = []
    for found in evidence.consumers:
        local = [url for each in members_on(found.where, evidence) for url in client_urls(each)]
        if is_caller(found.where) and ClientAddresses.of(urls, local).are_among(found.endpoints):
            names.append(f"{found.program} on {found.where}")
    for known in evidence.wanted.consumers if evidence.wanted else ():
        if known.secret is None and is_caller(known.host or THIS_MACHINE):
            names.append(known.title)
    return tuple(dict.fromkeys(names))


def client_urls(member: MemberEvidence) -> tuple[str, ...]:
    return (member.entry.client_urls if member.entry else ()) or (member.url,)


def members_on(machine: str, evidence: ClusterEvidence) -> list[MemberEvidence]:
    """Return the members on a machine, which is called by its host or by one of its members."""
    names = {machine, *(each.name for each in evidence.installed if each.machine.name == machine)}
    if wanted := evidence.wanted:
        is_local = machine == THIS_MACHINE and not wanted.abilities.has_separate_machines
        names.update(each.name for each in wanted.members if is_local or each.host == machine)
    return [each for each in members_of(evidence) if each.name in names]


def addresses_on(machine: str, evidence: ClusterEvidence) -> set[str]:
    addresses = {machine}
    for member in members_on(machine, evidence):
        addresses.update(place(url)[0] for url in client_urls(member))
    for installed in evidence.installed:
        if installed.machine.name == machine:
            addresses.update(installed.seen.addresses)
    return addresses
