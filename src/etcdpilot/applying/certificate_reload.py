"""Replaces the certificates of running members one member at a time, and proves each.

etcd reads its certificate and key for every handshake. So writing them takes effect at once,
without a restart, while open connections, such as etcdpilot's own, go on and hide a failure. Only a
new handshake shows whether clients and peers can still connect.
"""

from collections.abc import Sequence

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.rollback import read_previous_file
from etcdpilot.applying.trust import anchors, listeners
from etcdpilot.files.user_files import read_pem
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.reports.handshakes import Handshake, HandshakeOutcome
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.observing.probes.handshake import HandshakeTarget, shake_hands
from etcdpilot.rendering.certificate_files import peer_authority

ATTEMPTS, PAUSE_SECONDS, REMINDER_SECONDS = 5, 0.1, 3.0
# The member has shown a certificate that we trust. We show none.
SERVED = (HandshakeOutcome.ACCEPTED, HandshakeOutcome.CLIENT_MISSING)


def served_files(name: str, files: list[FileToWrite], context: StepContext) -> list[FileToWrite]:
    """Those of `files` that the member reads for a handshake."""
    wanted = context.wanted
    if not wanted.encrypted or not context.recorded.formed or name not in wanted.names:
        return []
    own = wanted.certificate_paths(wanted.member(name))
    paths = (own.server_cert, own.server_key, own.peer_cert, own.peer_key)
    return [file for file in files if file.path in paths]


async def working_ports(name: str, context: StepContext) -> list[HandshakeTarget]:
    """The ports of a member that serve a valid certificate now, seen from this machine."""
    targets = [
        HandshakeTarget(each.url, trusted, server_name=each.server_name)
        for each in listeners(context)
        if each.member == name and (trusted := authorities_of(each.role, context))
    ]
    met = await gather_all(*(shake_hands(target) for target in targets))
    return [
        target
        for target, answer in zip(targets, met, strict=True)
        if target.encrypted and answer.outcome in SERVED
    ]


def authorities_of(role: str, context: StepContext) -> bytes:
    """Those that sign for the client ports or the peer ports. Empty if there are none yet."""
    given, state = context.wanted.tls.issuer.provided_files, context.state
    if role == "peer" and given is None:
        return anchors(peer_authority(context.wanted), context)
    path = state.root / given.of("peer_ca") if given and role == "peer" else state.client_ca
    return read_pem(path) if path.exists() else b""


async def replace_and_prove(
    name: str, files: list[FileToWrite], ports: Sequence[HandshakeTarget], context: StepContext
) -> None:
    """Write `files`. If one of `ports` stops working, restore the previous ones and raise
    ClusterFailed."""
    driver = context.driver(name)
    previous = await gather_all(*(read_previous_file(name, file, context) for file in files))
    await driver.configure(files)
    await until_delivered(name, files, ports, context)
    failed = await failed_handshake(ports, context)
    if failed is None:
        return
    await driver.configure([file for file in previous if file])
    raise ClusterFailed(
        f"{name} cannot serve its new certificate. Its previous certificate and key were restored.",
        why=f"{failed}.\nNo other member was changed after it.",
        remedy=f"The log of {name} may name the cause. Correct the certificate or its key, then run the same "
        "command again.",
    )


async def until_delivered(
    name: str, files: list[FileToWrite], ports: Sequence[HandshakeTarget], context: StepContext
) -> None:
    """Where files arrive late, a handshake proves nothing while a port shows its old certificate.
    They arrive together, and writing them again makes the platform look at them again."""
    seconds = context.wanted.abilities.delivery_seconds
    own = context.wanted.certificate_paths(context.wanted.member(name))
    leaves = [file.data for file in files if file.path == own.server_cert]
    if not (seconds and leaves):
        return
    from etcdpilot.pki.certificate_parser import read_certificate

    new, began = read_certificate(leaves[0]).fingerprint, context.clock.monotonic()
    written = began
    while (now := context.clock.monotonic()) - began < seconds:
        met = await gather_all(*(shake_hands(port) for port in ports))
        if new in {read_certificate(each.chain[0]).fingerprint for each in met if each.chain}:
            return
        if all(each.outcome not in SERVED for each in met):
            return  # the proof reports it
        if now - written > REMINDER_SECONDS:
            written = now
            await context.driver(name).configure(files)
        await context.clock.sleep(3 * PAUSE_SECONDS)
    raise ClusterFailed(
        f"{name} does not serve its new certificate after {seconds:.0f} s.",
        why="The certificate was written, but has not reached the member. It uses it at the latest when it restarts.",
        remedy=Remedy("Restart it:", Command("restart --member {}", name)),
    )


async def failed_handshake(
    ports: Sequence[HandshakeTarget], context: StepContext
) -> Handshake | None:
    """None once all ports work. A busy host gets more than one attempt."""
    for _ in range(ATTEMPTS):
        met = await gather_all(*(shake_hands(port) for port in ports))
        failed = next((answer for answer in met if answer.outcome not in SERVED), None)
        if failed is None:
            break
        await context.clock.sleep(PAUSE_SECONDS)
    return failed
