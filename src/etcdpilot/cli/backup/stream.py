"""`backup stream`: records every change of a cluster."""

import asyncio
import signal
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import click

from etcdpilot.console.recovery.store_selection import with_store
from etcdpilot.console.selecting.endpoint_selection import opened
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.text import clean
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.units import time_text
from etcdpilot.workflows.context.backup_stores import stores_of
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.dry_run import end_if_dry

FILE_SECONDS = 5.0


@click.command()
@shared(FILE, OUTPUT, DRY_RUN)
@with_store
def stream(call: Invocation, url: str | None) -> None:
    """Record every change, so that the cluster can be restored to any moment. Runs until Ctrl-C.

    It continues where it has stopped, and takes a snapshot when it needs one. To run it as a
    service, set `backup.stream` in the cluster file, and run `upkeep install`.
    """
    asyncio.run(until_stopped(call, url))


async def until_stopped(call: Invocation, url: str | None) -> None:
    recording = asyncio.create_task(follow_the_file(call, url))
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, recording.cancel)
    with suppress(asyncio.CancelledError):
        await recording
    log_line(call, "Stopped.")


async def follow_the_file(call: Invocation, url: str | None) -> None:
    """Begins again when the cluster file or the login of a store changes, so that new members,
    stores and keys apply."""
    from etcdpilot.backups.stream.recorder import first_to_end
    from etcdpilot.workflows.backup.stream import record_selected

    chosen = call.select_cluster(needs_hosts=False)
    end_if_dry(f"Would record every change of {chosen.wanted.name}.")
    log = partial(log_line, call)

    async def await_change() -> None:
        nonlocal chosen
        seen, logins = None, login_times(chosen.wanted)
        while True:
            await asyncio.sleep(FILE_SECONDS)
            if login_times(chosen.wanted) != logins and has_usable_logins(chosen):
                log("The credentials of a backup store have changed.")
                return
            with suppress(OSError):
                if seen == (seen := chosen.file.stat().st_mtime_ns):
                    continue
            try:
                if (now := call.select_cluster(needs_hosts=False)).wanted != chosen.wanted:
                    chosen = now
                    log(f"{chosen.file} has changed.")
                    return
            except EtcdpilotError as error:
                log(f"! {error.what} Keeping the previous settings.")

    while True:
        recording = record_selected(chosen, url, partial(opened, chosen), log)
        await first_to_end((recording, await_change()), [])


def login_times(wanted: ClusterSpec) -> dict[str, int]:
    """When the files with credentials and CAs were written."""
    times = {}
    for store in wanted.backup.stores if wanted.backup else ():
        for path in (value for name, value in store.options if name.endswith("-file")):
            with suppress(OSError):
                times[path] = Path(path).stat().st_mtime_ns
    return times


def has_usable_logins(chosen: Cluster) -> bool:
    """One that is half written must not end the recording."""
    try:
        return bool(stores_of(chosen.wanted, chosen.state))
    except EtcdpilotError:
        return False


def log_line(call: Invocation, text: str) -> None:
    with suppress(OSError):  # a full disk or a closed pipe must not end the recording
        now = datetime.now(UTC)
        call.print_result({"at": now, "message": text}, f"{time_text(now)}  {clean(text)}")
