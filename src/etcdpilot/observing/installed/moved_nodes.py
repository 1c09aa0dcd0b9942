"""Finds the nodes of kubeadm whose address has changed. Changes nothing."""

import asyncio
import posixpath
import re
from collections.abc import Iterable

from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.model.addresses import is_address
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS, urls_in
from etcdpilot.model.reports.moved_node import MovedNode
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.installed.installations import certificate_at

# $1 the old address, $2 the directory of certificates. The kubeconfig files stay on the node.
SCRIPT = r"""
say() { printf '%s\0' "$@"; }
for file in /etc/kubernetes/manifests/* /etc/kubernetes/*.conf /var/lib/kubelet/kubeadm-flags.env \
    /var/lib/kubelet/config.yaml /etc/default/kubelet /etc/sysconfig/kubelet \
    /etc/systemd/system/kubelet.service.d/*.conf /root/.kube/config /etc/hosts; do
    [ -f "$file" ] && grep -qswF -- "$1" "$file" && say file "$file"
done
for key in ca.key etcd/ca.key; do [ -f "$2/$key" ] && say key "$key"; done
say release "$(kubeadm version -o short 2>/dev/null)"
device=$({ ip route show default; ip -6 route show default; } 2>/dev/null | sed -n '1s/.* dev \([^ ]*\).*/\1/p')
say routed "$(ip -o address show dev "$device" scope global 2>/dev/null | tr / ' ')"
"""


async def moved_nodes(members: Iterable[InstalledMember]) -> tuple[MovedNode, ...]:
    found = await asyncio.gather(*map(moved_node, members))
    return tuple(filter(None, found))


async def moved_node(member: InstalledMember) -> MovedNode | None:
    directory = kubeadm.directory_of(member.path("cert-file"))
    try:
        old = former_address(member, directory) if directory and member.seen.addresses else ""
        if not old:
            return None
        said = answers(await member.machine.run("reading its addresses", SCRIPT, old, directory))
        files = (kubeadm.SERVER, kubeadm.PEER, kubeadm.SERVING)
        sans = {each: sans_of(member, f"{directory}/{each}") for each in files}
    except HostFailed:
        return None
    if not (new := present_address(member, old, said.first("routed").split())):
        return None
    outdated = {file: names for file, names in sans.items() if old in names and new not in names}
    keys = {posixpath.join(posixpath.dirname(each), "ca.key") for each in outdated}
    missing = tuple(sorted(keys.difference(said["key"])))
    release = tuple(map(int, re.findall(r"\d+", said.first("release"))[:3]))
    return MovedNode(
        member.name, old, new, tuple(said["file"]), directory, outdated, missing, release
    )


def sans_of(member: InstalledMember, path: str) -> tuple[str, ...]:
    certificate = certificate_at(member.machine, path)
    return (*certificate.dns_names, *certificate.ip_addresses) if certificate else ()


def own_address(member: InstalledMember) -> str:
    """Return the one that it advertises and listens on. Any other may be forwarded to it."""
    listeners = {url.host for url in urls_in(*member.urls("listen-peer-urls"))}
    advertised = urls_in(*member.urls("initial-advertise-peer-urls"))
    hosts = (x.host for x in advertised if not x.is_loopback and x.host not in EVERY_ADDRESS)
    return next((each for each in hosts if each in listeners), "")


def former_address(member: InstalledMember, directory: str) -> str:
    """Take it from the peer certificate, which tells a move from a typing error in the manifest,
    and still has the address after the manifest was corrected."""
    own, sans = own_address(member), sans_of(member, f"{directory}/{kubeadm.PEER}")
    certified = [x for x in sans if is_address(x) and x not in ("127.0.0.1", "::1")]
    if own not in member.seen.addresses:
        return own if own in certified else ""
    return next(iter(certified), "") if member.seen.addresses.isdisjoint(certified) else ""


def present_address(member: InstalledMember, old: str, routed: list[str]) -> str:
    """Prefer that of the manifest, then one near the old one, then kubeadm's default."""

    def rank(address: str) -> tuple[bool, ...]:
        is_near = address.rstrip("0123456789abcdef") == old.rstrip("0123456789abcdef")
        return address == own_address(member), is_near, address == member.host, address in routed

    of_family = sorted(each for each in member.seen.addresses if (":" in each) == (":" in old))
    return max(of_family, key=rank, default="")
