"""Finds out why the peers of a member reject its connections.

Only the log of the peer contains the reason. The log of the rejected member contains `bad
certificate`, or nothing.
"""

import re
from collections.abc import Iterator
from datetime import datetime

from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.model.addresses import host_part, is_address
from etcdpilot.model.errors import HostFailed, SpecError
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.spec.cluster import ClusterSpec, MemberSpec
from etcdpilot.observing.starts.causes import cause_in, words_of
from etcdpilot.observing.starts.services import look_at_service
from etcdpilot.pki.checks import CertificateContext, check_certificate
from etcdpilot.pki.remedies import IssuedBy
from etcdpilot.rendering.security import tls_options

REJECTED = "rejected connection"


async def diagnose_peer_rejection(
    member: MemberSpec, wanted: ClusterSpec, hosts: ClusterHosts, now: datetime
) -> str:
    """A sentence without its full stop; empty if the reason was not found."""
    if not wanted.encrypted:
        return ""
    try:
        return await wrong_certificate(member, wanted, hosts, now) or await refused_by(
            member, wanted, hosts
        )
    except HostFailed:
        return ""


async def wrong_certificate(
    member: MemberSpec, wanted: ClusterSpec, hosts: ClusterHosts, now: datetime
) -> str:
    """What is wrong with the certificates on its host."""
    options = tls_options(wanted, member)
    paths = tuple(
        options[name]
        for name in ("cert-file", "trusted-ca-file", "peer-cert-file", "peer-trusted-ca-file")
        if name in options
    )
    host = await look_at_service(member, hosts, paths)
    texts = {file.path: file.text.encode() for file in host.files}
    for purpose, prefix in ((Purpose.PEER, "peer-"), (Purpose.SERVER, "")):
        certificate, authority = (
            texts.get(options[f"{prefix}cert-file"]),
            texts.get(options.get(f"{prefix}trusted-ca-file", "")),
        )
        for what in wrong_with(certificate, authority, purpose, member, now):
            return f"its {purpose.value} certificate {what}"
    return ""


def wrong_with(
    certificate: bytes | None,
    authority: bytes | None,
    purpose: Purpose,
    member: MemberSpec,
    now: datetime,
) -> Iterator[str]:
    from etcdpilot.pki.certificate_parser import chain, read_certificate

    if certificate is None or authority is None:
        return
    urls = member.advertise_peer_urls if purpose is Purpose.PEER else member.advertise_client_urls
    addresses = tuple(dict.fromkeys(map(host_part, urls)))
    sources = tuple(filter(is_address, addresses)) if purpose is Purpose.PEER else ()
    try:
        use = CertificateContext(
            "",
            IssuedBy.UNKNOWN,
            purpose,
            addresses=addresses,
            sources=sources,
            chain=chain(certificate, authority),
        )
        found = check_certificate(read_certificate(certificate), use, now)
    except SpecError as error:
        yield f"cannot be read: {error.why or error.what}"
        return
    yield from (
        f"{finding.what}. {finding.why}".removesuffix(".") for finding in found if finding.stops
    )


async def refused_by(member: MemberSpec, wanted: ClusterSpec, hosts: ClusterHosts) -> str:
    """What the logs of other members contain about connections from this host."""
    if not wanted.abilities.has_separate_machines:
        return ""  # all members and clients connect from the same address
    own = await look_at_service(member, hosts)
    addresses = {address for _, address in own.interface_addresses} | set(member.addresses)
    for other in wanted.members:
        if other.name != member.name:
            answer = await look_at_service(other, hosts, log=True)
            lines = [line for line in answer.service.log_tail if is_about(line, addresses)]
            if cause := cause_in(lines):
                return f"{other.name} refuses its connections: {cause}"
    return ""


def is_about(line: str, addresses: set[str]) -> bool:
    """Whether it is a `rejected connection` from one of these addresses."""
    if REJECTED not in words_of(line):
        return False
    found = re.search(r'"(?:remote-addr":\s*")?\[?([0-9A-Fa-f.:]+?)\]?:\d+"', line)
    return found is not None and found[1] in addresses
