"""Finds out whether the services of members run, and why not."""

import asyncio
import re
from collections.abc import Iterator, Sequence
from datetime import datetime

from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.model.addresses import host_part, is_address
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import HostFailed, SpecError
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.interfaces import Addresses, address_on
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.observing.starts.log_endings import last_run, log_report
from etcdpilot.observing.starts.logged_causes import (
    FailureCause,
    Outlook,
    cause_in,
    etcds_own,
    explained,
    words_of,
)
from etcdpilot.pki.remedies import IssuedBy
from etcdpilot.pki.usage_checks import CertificateContext, check_certificate
from etcdpilot.rendering.security import tls_options

POD_DNS = "Check the DNS of Kubernetes, and that no NetworkPolicy keeps the members from it."
PLACING = (
    "Each member needs a volume of `storage.class`, and a node with room for its `resources`. To let members share a "
    "node, write `one-per-node: false`. These keys are below `hosts.kubernetes` in the cluster file."
)

REJECTED = "rejected connection"


async def look_at_service(
    member: MemberSpec, hosts: ClusterHosts, texts: Sequence[str] = (), *, log: bool = False
) -> HostObservation:
    """With the text of these files. `log`: with the last lines of its log even if it runs."""
    return await driver_of(hosts.wanted, member.name, hosts).inspect(texts, log=log)


def current_lines(host: HostObservation) -> tuple[str, ...]:
    """Leave out the runs before the present process, unless it may crash as they did."""
    tail = host.service.log_tail
    if host.process is None or (host.service.restarts and log_report(tail).crash):
        return tail
    lines = last_run(tail)
    return () if log_report(lines).crash else lines  # the new process has logged nothing yet


async def why_not_running(
    member: MemberSpec, hosts: ClusterHosts, *, has_crashed: bool = False
) -> FailureCause:
    """Find the cause in its log; empty if it runs, and has logged none.

    `has_crashed`: explain that crash, even if its supervisor has restarted it since.
    """
    answer = await look_at_service(member, hosts)
    is_past = has_crashed and answer.service.restarts
    tail = answer.service.log_tail if is_past else current_lines(answer)
    lines = etcds_own(tail)
    if answer.pod is not None and answer.pod.obstacle:
        return FailureCause(answer.pod.obstacle, PLACING if answer.pod.is_unscheduled else "")
    if answer.pod is not None and answer.is_starting and not lines:
        said = ": ".join(filter(None, ("Kubernetes prepares its pod", answer.pod.delay)))
        return FailureCause(said, outlook=Outlook.PASSES)
    crash = log_report(tail).crash
    if crash is not None and crash.failure:
        todo = "To see which file or directive causes this: " + Command("doctor")
        return FailureCause(f"{crash.sentence} ({crash.line})", todo, fault=crash.fault)
    if crash is not None and crash.fault is StartFault.UNKNOWN:
        sentence = crash.sentence or "etcd exited with a line that etcdpilot does not know"
        return FailureCause(f"{sentence}: {crash.line}", "To check its data: " + Command("doctor"))
    cause = explained(lines)
    if cause.fault is StartFault.PERMISSION:
        asked = driver_of(hosts.wanted, member.name, hosts).member_location()
        return FailureCause(cause.sentence, asked.way_to_permit or cause.todo, fault=cause.fault)
    # DNS learns of a new pod late.
    if answer.pod is not None and cause.outlook is Outlook.DEPENDS_ON_DNS:
        return FailureCause(f"{cause.sentence} yet", POD_DNS, Outlook.PASSES)
    if cause.sentence or answer.process is not None:
        return cause
    last = words_of(lines[-1]) if lines else "none"
    return FailureCause(
        f"etcd does not run ({answer.service.result or answer.service.active}); last line of its log: {last}"
    )


async def read_addresses(members: tuple[MemberSpec, ...], hosts: ClusterHosts) -> Addresses:
    """The interface and its address, by member. HostFailed if a host cannot be reached; Refused
    unless the interface has exactly one address."""
    answers = await asyncio.gather(*(look_at_service(member, hosts) for member in members))
    return {
        member.name: (member.interface, address_on(member, answer.interface_addresses))
        for member, answer in zip(members, answers, strict=True)
    }


# Finds out why the peers of a member reject its connections.
#
# Only the log of the peer contains the reason. The log of the rejected member contains `bad
# certificate`, or nothing.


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
