"""The service that runs `monitor export` beside the timer, and the address at which it listens."""

import socket
import time
from contextlib import suppress
from copy import replace

from etcdpilot.model.addresses import EXPORTER, MemberUrl
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed, SpecError
from etcdpilot.rendering.schedule import Job
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.schedules import JobKind, installed_jobs, own_job, unit_name
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.timers import systemd_timer

# For further clusters on this machine. The ports after the usual one are etcd's.
FURTHER = tuple(f"127.0.0.1:{port}" for port in range(12378, 12478))
ANY_ADDRESS = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # with the loopback address of each
START_SECONDS = 120  # it examines the hosts before it listens


def exporter_address(chosen: Cluster, listen: str, *, is_wanted: bool) -> str:
    """Choose where the exporter listens: at `listen`, as before, or at a free port.

    The result is empty if it is neither installed nor wanted. Raises SpecError if `listen` cannot
    be used.
    """
    own = own_job(JobKind.EXPORT, StateFolder(chosen.state))
    present = own.listen if own else ""
    if listen:
        same_port = present and listen_url(present).port == listen_url(listen).port
        if not same_port and (why := obstacle_at(listen_url(listen))):
            raise SpecError(
                f"The exporter cannot listen on {listen}.",
                why=f"{why}.",
                remedy="Choose another address for --listen.",
            )
        return listen
    if present or not is_wanted:
        return present
    taken = {job.listen for job in installed_jobs(JobKind.EXPORT)}
    for address in (EXPORTER, *FURTHER):
        if address not in taken and not obstacle_at(listen_url(address)):
            return address
    raise SpecError("No port is free for the exporter.", remedy="Name an address with --listen.")


def reached_at(chosen: Cluster, given: str | None) -> str:
    """Return where Prometheus finds the exporter: at the `given` address, or the installed one."""
    own = own_job(JobKind.EXPORT, StateFolder(chosen.state)) if chosen.has_file else None
    address = given or (own.listen if own else "") or EXPORTER
    url = listen_url(address)
    return f"{socket.getfqdn()}:{url.port}" if url.host in ANY_ADDRESS else address


def listen_url(listen: str) -> MemberUrl:
    try:
        return MemberUrl.parse(f"http://{listen}")
    except ValueError:
        raise SpecError(
            f"{listen} is not an address with a port.",
            remedy="Write it as 127.0.0.1:2378 or [::1]:2378.",
        ) from None


def obstacle_at(address: MemberUrl) -> str:
    """Say why nothing can listen there, or return an empty text."""
    family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
    try:
        with socket.socket(family) as trial:
            trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            trial.bind((address.host, address.port))
    except OSError as error:
        return error.strerror or str(error)
    return ""


def export_job(chosen: Cluster, upkeep: Job, address: str) -> Job:
    """Describe the service, which has the user and the sandbox of the timer."""
    selecting = upkeep.command[: upkeep.command.index("--state") + 2]
    place = chosen.wanted.state.place if chosen.wanted.state else None
    shared = [place.store.removeprefix("file://")] if place and not place.is_remote else []
    return replace(
        upkeep,
        unit=unit_name(JobKind.EXPORT, upkeep.cluster, StateFolder(chosen.state)),
        command=(*selecting, "monitor", "export", "--listen", address),
        schedule="",
        purpose="Metrics",
        notify="",
        writable=(str(chosen.state.absolute()), *shared, "/tmp", "/var/tmp"),
    )


def wait_until_listening(unit: str, address: str) -> None:
    """Raise HostFailed if the service ends, or does not listen in time."""
    url, deadline = listen_url(address), time.monotonic() + START_SECONDS
    host = ANY_ADDRESS.get(url.host, url.host)
    while time.monotonic() < deadline:
        with suppress(OSError), socket.create_connection((host, url.port), timeout=2):
            return
        if systemd_timer.systemctl("show", "--value", "-p", "SubState", unit).strip() != "running":
            break
        time.sleep(0.3)
    log = systemd_timer.run("journalctl", "--unit", unit, "--lines=8", "--output=cat")
    raise HostFailed(
        systemd_timer.HERE,
        f"The timer is installed, but {unit} does not listen on {address}.",
        why=log.stdout.strip(),
        remedy=Remedy("Its log:", Command.shell("sudo journalctl -u {}", unit)),
    )
