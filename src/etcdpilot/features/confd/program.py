"""The whole program: settings in, exit code out."""

import asyncio
import os
import signal
import socket
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from pathlib import Path

from etcdpilot.etcd.channels import Tls
from etcdpilot.etcd.client import CoreClient
from etcdpilot.features.confd.etcd_source import EtcdSource
from etcdpilot.features.confd.log import ConfdLog
from etcdpilot.features.confd.loops import Confd, one_line
from etcdpilot.features.confd.settings import CommandLine, read_settings
from etcdpilot.features.confd.templates.world import SrvAnswer, TemplateEnvironment
from etcdpilot.features.confd.values import ConfdSettings
from etcdpilot.files.permissions import require_trusted
from etcdpilot.files.user_files import read_text
from etcdpilot.model.errors import EtcdpilotError, SpecError
from etcdpilot.model.inputs import CONFD_TOML

_SIGNALS = {signal.SIGINT: "interrupt", signal.SIGTERM: "terminated"}


def settings_of(line: CommandLine, environment: Mapping[str, str]) -> ConfdSettings:
    """Raises SpecError. A confd.toml that is not there is no mistake.

    Refused, except with `compat`, where other users can change it: it says where the resources are,
    which name commands.
    """
    file, text = Path(line.config_file), None
    if file.is_file():
        if line.given.get("compat") != "confd":
            require_trusted(file, "The settings file of confd", there=True)
        text = read_text(file, CONFD_TOML)
    return read_settings(line, text, environment)


def with_cluster(
    settings: ConfdSettings,
    endpoints: tuple[str, ...],
    certificates: tuple[str, str, str],
) -> ConfdSettings:
    """With the nodes and certificates (CA, certificate, key) of a cluster file, unless nodes are
    set. A certificate that the cluster does not need is empty."""
    if settings.nodes or settings.srv_domain or settings.srv_record:
        return settings
    settings = replace(settings, nodes=endpoints)
    if settings.client_cakeys or settings.client_cert:
        return settings
    ca, certificate, key = certificates
    return replace(settings, client_cakeys=ca, client_cert=certificate, client_key=key)


async def run(settings: ConfdSettings, log: ConfdLog) -> int:
    """confd's exit codes: 0, or 1 when something went wrong. A signal ends it well."""
    world = this_machine()
    log.info(f"Backend set to {settings.backend}")
    nodes = nodes_of(settings, world)
    log.info("Starting confd")
    log.info(f"Backend source(s) set to {', '.join(nodes)}")
    if settings.client_insecure:
        log.warning("client-insecure is ignored: etcd's certificate is always verified")
    async with client_of(settings, nodes) as client:
        confd = Confd(settings, EtcdSource(client), world, log)
        if settings.onetime:
            return await _once(confd)
        return await _until_signal(confd)


async def _once(confd: Confd) -> int:
    try:
        well = await confd.once()
    except EtcdpilotError as error:
        confd.log.fatal(one_line(error))
        return 1
    if not well:
        confd.log.fatal(
            confd.failures[-1] if confd.failures else "Not every resource could be read"
        )
    return 0 if well else 1


async def _until_signal(confd: Confd) -> int:
    ended = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number, name in _SIGNALS.items():
        loop.add_signal_handler(number, _end, confd.log, ended, name)
    serving = asyncio.create_task(
        confd.on_change() if confd.settings.watch else confd.at_intervals()
    )
    waiting = asyncio.create_task(ended.wait())
    await asyncio.wait((serving, waiting), return_when=asyncio.FIRST_COMPLETED)
    if ended.is_set():
        serving.cancel()
        await asyncio.wait((serving,))
        return 0
    waiting.cancel()
    await serving
    return 0


def _end(log: ConfdLog, ended: asyncio.Event, name: str) -> None:
    log.info(f"Captured {name}. Exiting...")
    ended.set()


# From confd's settings to a client of etcd: nodes, SRV records, certificates, passwords.


DEFAULT_NODE = "http://127.0.0.1:2379"


def nodes_of(settings: ConfdSettings, world: TemplateEnvironment) -> tuple[str, ...]:
    """Those of an SRV record when one is asked for, else those given, else the one of this
    machine."""
    record = settings.srv_record or (
        f"_{settings.backend}._tcp.{settings.srv_domain}." if settings.srv_domain else ""
    )
    if record:
        found = world.services("", "", record)
        if not found:
            raise SpecError("Cannot get nodes from SRV records", why=f"{record} has none.")
        return tuple(f"{settings.scheme}://{one.target.rstrip('.')}:{one.port}" for one in found)
    return settings.nodes or (DEFAULT_NODE,)


def client_of(settings: ConfdSettings, nodes: Sequence[str]) -> CoreClient:
    """Certificates decide whether TLS is spoken, not the scheme of a node, as in confd; https
    without a CA trusts the system's. Raises SpecError for a file that cannot be read.
    """
    tls = tls_of(settings)
    given = tuple(_with_scheme(node, tls) for node in nodes)
    if tls is None and any(node.startswith("https://") for node in given):
        tls = Tls()
    if not (settings.basic_auth and settings.username):
        return CoreClient(given, tls)
    return CoreClient(given, tls, user=settings.username, password=settings.password)


def _with_scheme(node: str, tls: Tls | None) -> str:
    if tls is None:
        return node
    return f"https://{node.rpartition('://')[2]}"


def tls_of(settings: ConfdSettings) -> Tls | None:
    """None when neither a CA nor a certificate with its key is given."""
    if not settings.client_cakeys and not (settings.client_cert and settings.client_key):
        return None
    files = [settings.client_cakeys or None]
    if settings.client_cert and settings.client_key:
        files += [settings.client_cert, settings.client_key]
    try:
        return Tls.from_files(*files)
    except OSError as error:
        raise SpecError(f"{error.filename} cannot be read.", why=str(error.strerror)) from None


# The real machine as templates see it: environment, clock, files, names.


def this_machine() -> TemplateEnvironment:
    return TemplateEnvironment(
        environment=lambda name: os.environ.get(name, ""),
        now=lambda: datetime.now().astimezone(),
        file_exists=lambda path: Path(path).exists(),
        addresses=_addresses,
        services=_services,
        hostname=socket.gethostname,
        interface_addresses=lambda name: [*_ipv4_of(name), *_ipv6_of(name)],
    )


def _addresses(name: str) -> Sequence[str]:
    try:
        found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError):
        return ()
    return sorted({str(address[4][0]) for address in found})


def _services(service: str, protocol: str, name: str) -> Sequence[SrvAnswer]:
    import dns.exception
    import dns.resolver

    asked = f"_{service}._{protocol}.{name}" if service or protocol else name
    try:
        answers = dns.resolver.resolve(asked, "SRV", lifetime=5)
    except (dns.exception.DNSException, OSError):
        return ()
    return [SrvAnswer(str(one.target), one.port, one.priority, one.weight) for one in answers]


def _ipv4_of(name: str) -> list[str]:
    import fcntl
    import struct

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
        try:
            answer = fcntl.ioctl(
                asking.fileno(), 0x8915, struct.pack("256s", name.encode()[:15])
            )  # SIOCGIFADDR
        except OSError:
            return []
    return [socket.inet_ntoa(answer[20:24])]


def _ipv6_of(name: str) -> list[str]:
    try:
        lines = Path("/proc/net/if_inet6").read_text().splitlines()
    except OSError:
        return []
    rows = [line.split() for line in lines]
    return [
        socket.inet_ntop(socket.AF_INET6, bytes.fromhex(row[0])) for row in rows if row[5] == name
    ]
