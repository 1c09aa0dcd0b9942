"""Compares the CAs of the hosts of --host with each other, and with what their members accept."""

import asyncio
import posixpath
import re
import shlex
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import suppress
from datetime import datetime

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.hosts.foreign.remote_machine import RemoteMachine
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.spec.certificates import CertificateFacts, name_text
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.pki.certificate_parser import chain_or_nothing, read_certificate

# By the prefix of the options for a certificate, the option for the CA that verifies it.
SIDES = {
    "peer-": "peer-trusted-ca-file",
    "peer-client-": "peer-trusted-ca-file",
    "": "trusted-ca-file",
}
# With these, etcd also refuses certificates of its own CA.
FILTERS = ("client-crl-file", "client-cert-allowed-hostname")
# $1 a file, $2 a process. Prints something if the file has changed since that has started.
IS_NEWER = r"""
ticks=$(sed 's/.*) //' "/proc/$2/stat" | cut -d ' ' -f 20) boot=$(sed -n 's/^btime //p' /proc/stat)
[ -n "$ticks" ] && [ "$(stat -L -c %Z -- "$1")" -gt $((boot + ticks / 100)) ] && echo yes
exit 0
"""
DAYS = 365
PLAIN_NAME = re.compile(r"[\w.*-]+")


async def authority_findings(evidence: ClusterEvidence, own: TlsCredentials) -> list[Finding]:
    """A host that fails meanwhile is reported elsewhere."""
    with suppress(EtcdpilotError):
        if stale := [each async for each in started_with_another_ca(evidence, own)]:
            return stale
        strays, sound = split_by_ca(evidence)
        return list(await asyncio.gather(*(stray_finding(x, sound, evidence.now) for x in strays)))
    return []


def trusts(verifier: InstalledMember, member: InstalledMember, side: str = "peer-") -> bool:
    return bool(chain_or_nothing(member.content(f"{side}cert-file"), verifier.content(SIDES[side])))


def asked_as(member: InstalledMember, evidence: ClusterEvidence) -> Iterator[MemberEvidence]:
    for each in evidence.members:
        if each.name == member.name or each.url in member.urls("advertise-client-urls"):
            yield each


async def started_with_another_ca(
    evidence: ClusterEvidence, own: TlsCredentials
) -> AsyncIterator[Finding]:
    """Report members that refuse a valid certificate of the CA in their own file."""
    stale = []
    for member in evidence.installed:
        outcomes = [x.handshake.outcome for x in asked_as(member, evidence) if x.handshake]
        if HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY not in outcomes or not own.machine:
            continue
        chain = chain_or_nothing(own.certificate, member.content("trusted-ca-file"))
        is_valid = chain and all(x.not_before <= evidence.now < x.not_after for x in chain)
        if is_valid and not any(map(member.options.get, FILTERS)) and await has_newer_ca(member):
            stale.append(member)
    asked = (each for member in stale for each in asked_as(member, evidence))
    if any(each.no_answer is NoAnswer.TLS_FAILED for each in asked):  # not only timeouts
        yield Finding.error(
            "TLS-021",
            listed(each.name for each in stale),
            "etcd still trusts another CA than its `trusted-ca-file` has now.",
            f"It refuses {own.certificate_file} of that CA. etcd reads its CA only at its start, but its "
            "certificate for each connection. So new connections of peers fail too.",
            Remedy(
                instruct(
                    "If the new CA is a mistake, put the earlier files back. To keep it, give it to all clients, "
                    "and restart these members at the same time. Writes pause until a quorum has restarted.",
                    Act.STOP_ALL,
                ),
                *(Remedy(f"On {each.host}:", each.manager.restart) for each in stale),
            ),
        )


async def has_newer_ca(member: InstalledMember) -> bool:
    if member.process is None:
        return False
    arguments = (member.path("trusted-ca-file"), str(member.process.pid))
    return bool(await member.machine.run("looking at its CA file", IS_NEWER, *arguments))


def split_by_ca(evidence: ClusterEvidence) -> tuple[list[InstalledMember], list[InstalledMember]]:
    """Return the members whose peer certificates the others reject, and those others.

    The right CA is that of most members that serve. If none does, it is that of most hosts.
    """
    members = [x for x in evidence.installed if uses_peer_tls(x)]
    serving = [x for x in members if any(isinstance(y.read, Known) for y in asked_as(x, evidence))]
    judges = serving or members
    sound = [
        x for x in judges if 2 * sum(trusts(x, y) and trusts(y, x) for y in judges) > len(judges)
    ]
    strays = [x for x in members if not any(trusts(each, x) for each in sound)]
    return [x for x in strays if sound and has_other_issuer(x, sound[0])], sound


def uses_peer_tls(member: InstalledMember) -> bool:
    is_secure = "https:" in member.options.get("listen-peer-urls", "")
    return is_secure and b"BEGIN CERTIFICATE" in member.content("peer-cert-file")


def has_other_issuer(stray: InstalledMember, sound: InstalledMember) -> bool:
    """Otherwise it lacks an intermediate certificate, or an option names the wrong file."""
    own = stray.content("peer-cert-file")
    theirs = sound.content("peer-cert-file") + sound.content("trusted-ca-file")
    return not read_certificate(own).is_ca and not chain_or_nothing(own, theirs)


async def stray_finding(
    stray: InstalledMember, sound: Sequence[InstalledMember], now: datetime
) -> Finding:
    own, theirs = (
        name_text(read_certificate(x.content("peer-cert-file")).issuer) for x in (stray, sound[0])
    )
    issuers = f"Its issuer is {quoted(own)}, not {quoted(theirs)}."
    if own == theirs:
        issuers = f"Both CAs are called {quoted(own)}, but their keys differ."
    names = listed(each.name for each in sound)
    return Finding.error(
        "TLS-021",
        stray.name,
        f"{stray.name} has another CA than {names}: they reject {stray.path('peer-cert-file')} of {stray.host}.",
        f"{issuers} Two members connect only if each trusts the CA of the other.",
        Remedy(
            f"Change nothing on {names}, and keep all data.", await reissuing(stray, sound, now)
        ),
    )


def ca_key(member: InstalledMember, side: str) -> str:
    """Find it by its name. It is not read."""
    folder, name = posixpath.split(member.path(SIDES[side]))
    stem = posixpath.splitext(name)[0]
    keys = {f"{stem}-key.pem", f"{stem}.key"} & member.machine.names(folder)
    return f"{folder}/{min(keys)}" if keys else ""


async def reissuing(
    stray: InstalledMember, sound: Sequence[InstalledMember], now: datetime
) -> Remedy:
    used = [x for x in SIDES if stray.content(f"{x}cert-file") and trusts(sound[0], sound[0], x)]
    leaves = {stray.path(f"{x}cert-file"): x for x in used if not trusts(sound[0], stray, x)}
    signer = next((x for x in sound if all(ca_key(x, side) for side in leaves.values())), None)
    restart = Remedy(f"Then, on {stray.host}:", stray.manager.restart).on(stray.name)
    cas = {
        stray.path(SIDES[x]): SIDES[x]
        for x in used
        if stray.path(SIDES[x]) and not trusts(stray, sound[0], x)
    }
    files = (
        x.content(option)
        for x in (stray, *sound)
        for side in used
        for option in (SIDES[side], f"{side}cert-file")
    )
    if signer is None or any(b"PRIVATE" in each for each in files):  # the commands would move keys
        place = f"on {signer.host}" if signer else "not beside their CA file"
        copy = f" Copy {listed(cas)} from {sound[0].host}." if cas else ""
        return Remedy(
            f"The key of their CA is {place}. With it, issue {listed(leaves)} "
            f"again, with the same names.{copy}",
            restart,
        )
    there, at_ca = await asyncio.gather(ssh_as_root(stray), ssh_as_root(signer))
    commands = []
    for serial, (path, side) in enumerate(leaves.items(), int(now.timestamp() * 1e6)):
        ca, key = signer.path(SIDES[side]), stray.path(f"{side}key-file")
        extensions = extensions_of(read_certificate(stray.content(f"{side}cert-file")))
        request = remote("openssl x509 -x509toreq -in {} -signkey {}", path, key)
        signing = remote(
            "openssl x509 -req -CA {} -CAkey {} -set_serial {} -days {} -extfile {}.ext",
            ca,
            ca_key(signer, side),
            serial,
            DAYS,
            ca,
        )
        commands += [
            Command.shell(
                "printf {} {} | {} {}", r"%s\n", extensions, at_ca, remote("tee {}.ext", ca)
            ),
            Command.shell(
                "{} {} | {} {} | {} {}",
                there,
                request,
                at_ca,
                signing,
                there,
                remote("tee {}.new", path),
            ),
        ]
    for path, option in cas.items():
        reading = remote("cat {}", signer.path(option))
        commands.append(
            Command.shell("{} {} | {} {}", at_ca, reading, there, remote("tee {}.new", path))
        )
    for path in (*leaves, *cas):
        check, move = (
            remote("test -s {}.new", path),
            remote("install --backup=numbered -m 644 {}.new {}", path, path),
        )
        commands.append(Command.shell("{} {} && {} {}", there, check, there, move))
    return Remedy(
        f"Let the CA on {signer.host} sign its certificates, for {DAYS} days. No key leaves its host, and the "
        "old files are kept. On this machine:",
        *commands,
        restart,
        "Client certificates on that host need the same CA.",
    )


def extensions_of(leaf: CertificateFacts) -> list[str]:
    names = [f"DNS:{each}" for each in leaf.dns_names if PLAIN_NAME.fullmatch(each)]
    names += [f"IP:{each}" for each in leaf.ip_addresses]
    usage = "extendedKeyUsage=serverAuth,clientAuth"
    return [f"subjectAltName={','.join(names)}", usage] if names else [usage]


def remote(template: str, *values: object) -> list[str]:
    """Return the words of a command, quoted once more for the shell of a host."""
    return [shlex.quote(str(word)) for word in Command.shell(template, *values).words]


async def ssh_as_root(member: InstalledMember) -> list[str]:
    assert isinstance(member.machine, RemoteMachine)
    login = member.machine.host.shell.login
    port = [] if login.port == 22 else ["-p", str(login.port)]
    identity = ["-i", login.identity] if login.identity else []
    user = (await login.settings()).user
    return ["ssh", *port, *identity, f"{user}@{login.host}", *([] if user == "root" else ["sudo"])]
