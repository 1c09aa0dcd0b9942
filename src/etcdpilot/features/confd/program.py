"""The whole program: settings in, exit code out."""

import asyncio
import signal
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.features.confd.confd_log import ConfdLog
from etcdpilot.features.confd.confd_settings import CommandLine, ConfdSettings, read_settings
from etcdpilot.features.confd.loops import Confd, EtcdSource, one_line
from etcdpilot.features.confd.templates.world import TemplateEnvironment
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


async def run(settings: ConfdSettings, log: ConfdLog) -> int:
    """confd's exit codes: 0, or 1 when something went wrong. A signal ends it well."""
    world = TemplateEnvironment()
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
        await _until_signal(confd)
        return 0


async def _once(confd: Confd) -> int:
    try:
        if await confd.once():
            return 0
        confd.log.fatal(confd.last_failure or "Not every resource could be read")
    except EtcdpilotError as error:
        confd.log.fatal(one_line(error))
    return 1


async def _until_signal(confd: Confd) -> None:
    work = confd.on_change() if confd.settings.watch else confd.at_intervals()
    serving = asyncio.create_task(work)

    def end(name: str) -> None:
        confd.log.info(f"Captured {name}. Exiting...")
        serving.cancel()

    for number, name in _SIGNALS.items():
        asyncio.get_running_loop().add_signal_handler(number, end, name)
    with suppress(asyncio.CancelledError):
        await serving


# From confd's settings to a client of etcd: nodes, SRV records, certificates, passwords.


DEFAULT_NODE = "127.0.0.1:2379"


def nodes_of(settings: ConfdSettings, world: TemplateEnvironment) -> tuple[str, ...]:
    """Those of an SRV record when one is asked for, else those given, else the one of this
    machine. A password goes over http only if the user has written that scheme."""
    scheme = settings.scheme or ("https" if has_login(settings) else "http")
    record = settings.srv_record or (
        f"_{settings.backend}._tcp.{settings.srv_domain}." if settings.srv_domain else ""
    )
    if record:
        found = world.services("", "", record)
        if not found:
            raise SpecError("Cannot get nodes from SRV records", why=f"{record} has none.")
        return tuple(f"{scheme}://{one.target.rstrip('.')}:{one.port}" for one in found)
    nodes = settings.nodes or (DEFAULT_NODE,)
    return tuple(node if "://" in node else f"{scheme}://{node}" for node in nodes)


def has_login(settings: ConfdSettings) -> bool:
    return settings.basic_auth and bool(settings.username)


def client_of(settings: ConfdSettings, nodes: Sequence[str]) -> CoreClient:
    """Certificates decide whether TLS is spoken, not the scheme of a node, as in confd; https
    without a CA trusts the system's. Raises SpecError for a file that cannot be read.
    """
    tls = tls_of(settings)
    given = tuple(f"https://{node.rpartition('://')[2]}" if tls else node for node in nodes)
    if tls is None and any(node.startswith("https://") for node in given):
        tls = Tls()
    if not has_login(settings):
        return CoreClient(given, tls)
    return CoreClient(given, tls, user=settings.username, password=settings.password)


def tls_of(settings: ConfdSettings) -> Tls | None:
    """None when neither a CA nor a certificate with its key is given."""
    files = [settings.client_cakeys or None]
    if settings.client_cert and settings.client_key:
        files += [settings.client_cert, settings.client_key]
    try:
        return Tls.from_files(*files) if any(files) else None
    except OSError as error:
        raise SpecError(f"{error.filename} cannot be read.", why=str(error.strerror)) from None
