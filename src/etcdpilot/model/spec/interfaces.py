"""Members whose address is that of a network interface, read on the host: `interface: eth0`."""

from collections.abc import Iterable, Mapping
from copy import replace

from etcdpilot.model.errors import Refused
from etcdpilot.model.spec.cluster_spec import UNREAD_ADDRESS, ClusterSpec, MemberSpec

# name: (interface, address), as the state directory keeps them: another interface in the file is
# read again
Addresses = Mapping[str, tuple[str, str]]


def unread(wanted: ClusterSpec) -> tuple[MemberSpec, ...]:
    """Members whose URLs still need the address of their interface."""
    return tuple(member for member in wanted.members if is_unread(member))


def is_unread(member: MemberSpec) -> bool:
    urls = (
        *member.listen_peer_urls,
        *member.advertise_peer_urls,
        *member.listen_client_urls,
        *member.advertise_client_urls,
    )
    return any(UNREAD_ADDRESS in url for url in urls)


def with_addresses(wanted: ClusterSpec, found: Addresses) -> ClusterSpec:
    """The cluster with these addresses. Refused if two members have the same one."""
    members = tuple(
        member.with_address(found[member.name][1])
        if found.get(member.name, ("", ""))[0] == member.interface and is_unread(member)
        else member
        for member in wanted.members
    )
    try:
        return replace(wanted, members=members)
    except ValueError as error:
        raise Refused(
            "Two members have the same address on their interfaces.",
            why=f"{error}.",
            remedy="Set `interface:` to the one that connects the hosts, or set `address:` for each member.",
            code="REF-017",
        ) from error


def address_on(member: MemberSpec, observed: Iterable[tuple[str, str]]) -> str:
    """The global address of a member's interface, IPv4 before IPv6. Refused if there are
    several."""
    there = list(observed)
    own = [address for interface, address in there if interface == member.interface]
    old = [address for address in own if ":" not in address]
    if len(old or own) == 1:
        return (old or own)[0]
    if own:
        raise Refused(
            f"{member.interface} of {member.host} has several addresses: {', '.join(own)}.",
            why=f"It is not clear which of them {member.name} should use.",
            remedy="Write the right address instead of the interface:\n"
            f"    - {{name: {member.name}, host: {member.host}, address: {own[0]}}}",
            code="REF-017",
        )
    raise Refused(
        f"{member.host} has no address on {member.interface}.",
        why="It has "
        + (", ".join(f"{address} on {interface}" for interface, address in there) or "none")
        + ".",
        remedy=f"Correct the interface of {member.name}, or set its `address:`.",
        code="REF-017",
    )
