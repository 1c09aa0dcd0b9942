"""Makes sure that the member which answers is the one on that host.

Its advertised URL may lead to another machine: that of a cloned host to the original, or to a load
balancer. IDs prove nothing, because a clone has the same ones, as have any two members with the
default options. So the proof is the route: it must end at an address of that host.
"""

import asyncio
from copy import replace

from msgspec import Struct

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.hosts.foreign.remote_machine import RemoteMachine
from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.hosts.setup.measurements import OWN_ADDRESSES
from etcdpilot.model.addresses import is_address, is_own_machine
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.installed.own_machine import client_url, web_urls
from etcdpilot.pki.certificate_parser import read_certificate
from etcdpilot.pki.usage_checks import covers

# $1 a name or an address.
LOCATE = (
    OWN_ADDRESSES
    + r"""
say() { printf '%s\0' "$@"; }
say own "$(own_addresses)"
say meant "$(timeout 2 getent ahosts -- "$1" | cut -d' ' -f1)"
"""
)


class OwnListener(Struct, frozen=True):
    """Takes the place of an advertised URL that does not lead to its host."""

    url: str
    inner: tuple[str, int]  # where to connect on the host
    certified: str  # what its certificate has to name
    aliases: tuple[tuple[str, int], ...]  # further addresses that mean this member

    def as_advertised_by(self, member: InstalledMember) -> InstalledMember:
        """Return the member for choosing routes, without its peers: a clone has the original's."""
        urls = {
            "advertise-client-urls": self.url,
            "listen-client-urls": self.url,
            "initial-cluster": "",
        }
        return replace(member, options={**member.options, **urls})


async def own_listener(
    member: InstalledMember, machine: RemoteMachine, *, is_answered: bool
) -> OwnListener | None:
    """Return None if its URL can be used. `is_answered`: its host can connect to that URL.

    If nothing answers there, the URL stays, and its failure is reported. The exception is the
    address of the SSH login: behind NAT, a host may not reach its own public address.
    """
    advertised, shell = Endpoint.parse(client_url(member)), machine.host.shell
    peer = (await shell.open()).get_extra_info("peername")
    is_login = bool(peer) and advertised.host == peer[0]
    if is_own_machine(advertised.host) or is_answered == is_login:
        return None
    said = answers(await machine.run("reading its addresses", LOCATE, advertised.host))
    own, meant = (list(filter(is_address, said.first(x).split())) for x in ("own", "meant"))
    if not own or all(each in own or is_own_machine(each) for each in meant):
        return None
    return await asyncio.to_thread(listener_among, own, member)


def listener_among(own: list[str], member: InstalledMember) -> OwnListener:
    advertised = Endpoint.parse(client_url(member))
    listeners = [Endpoint.parse(each) for each in web_urls(member, "listen-client-urls")]
    usable = [each for each in listeners if each.host in own or is_own_machine(each.host)]
    usable.sort(key=lambda each: (each.secure != advertised.secure, each.host not in own))
    inner = next(iter(usable), replace(advertised, host=own[0]))
    shown = inner if inner.host in own else replace(inner, host=own[0])
    if inner.host in ("0.0.0.0", "::"):
        inner = shown
    names = (each for each in (shown.host, inner.host) if is_certified(each, member))
    peers = (each.partition("=") for each in member.urls("initial-cluster"))
    others = urls_in(*(url for name, _, url in peers if name != member.name))
    is_of_a_peer = any(each.host == advertised.host for each in others)
    aliases = () if is_of_a_peer else ((advertised.host, advertised.port),)
    return OwnListener(str(shown), (inner.host, inner.port), next(names, advertised.host), aliases)


def is_certified(host: str, member: InstalledMember) -> bool:
    try:
        return covers(read_certificate(member.machine.read(member.path("cert-file"))), host)
    except OSError, SpecError:
        return False
