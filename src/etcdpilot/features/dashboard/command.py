"""The command that starts the dashboard."""

from __future__ import annotations

import asyncio
import getpass
import os
import re
import shutil
import socket
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING

import click

from etcdpilot.console.groups import flag
from etcdpilot.console.recovery.store_selection import decrypt_with
from etcdpilot.console.selecting.endpoint_selection import ClusterOptions, choose_cluster
from etcdpilot.console.selecting.invocation import ENDPOINTS_ONLY, Invocation, shared
from etcdpilot.console.shown_advice import say
from etcdpilot.features.dashboard.logins_and_sessions import Logins, free_port, running_server
from etcdpilot.features.dashboard.news import News
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import MissingExtra, SpecError
from etcdpilot.model.selection import Selection
from etcdpilot.workflows.context.cluster import Cluster

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster


@click.command()
@click.option(
    "-f",
    "--file",
    "files",
    multiple=True,
    metavar="FILE",
    help="The cluster file. Can be repeated, to show several clusters.",
)
@click.option(
    "--port",
    type=click.IntRange(1, 65535),
    help="Port on 127.0.0.1. By default, a different free port each time.",
)
@flag(
    "--allow-changes",
    help="Allow plans to be carried out, and keys to be changed. Without it, the dashboard changes nothing.",
)
@flag("--new-link", help="Print a login link for the running dashboard.")
@decrypt_with
@shared(ENDPOINTS_ONLY)
def dashboard(
    call: Invocation, files: tuple[str, ...], port: int | None, allow_changes: bool, new_link: bool
) -> None:
    """Show clusters in a browser: health, charts, events, plans, keys and backups.

    Prints a login link that works once. The dashboard only listens on this machine, and runs until
    Ctrl-C.
    """
    if new_link:
        click.echo(running_server(port).new_link())
        return
    try:
        import starlette  # noqa: F401
        import uvicorn  # noqa: F401
    except ImportError as error:
        raise MissingExtra("The dashboard needs additional libraries.", "web") from error
    named = files or ((call.file,) if call.file else ())
    if len(named) > 1 and call.state:
        raise SpecError("--state can only be used with one cluster.")
    logins = Logins(port or free_port())
    with logins.serving():
        try:
            asyncio.run(run(call, named, logins, allow_changes=allow_changes))
        finally:
            if port is None:
                shutil.rmtree(logins.folder)


async def run(
    call: Invocation, files: tuple[str, ...], logins: Logins, *, allow_changes: bool
) -> None:
    from etcdpilot.features.dashboard.server import Dashboard, serve

    news = News()
    clusters = list(watched(files, call.state, call.external, news))
    served = Dashboard(clusters, news, logins, changes=allow_changes)
    await serve(served, logins.port, lambda: say(welcome(logins, allow_changes)))


def welcome(logins: Logins, allow_changes: bool) -> Remedy:
    port = logins.port
    mode = (
        "Changes are allowed."
        if allow_changes
        else "It is read-only. To allow changes, start it with --allow-changes."
    )
    return Remedy(
        f"The dashboard runs. {mode}\nOpen this link. It works once:\n    {logins.new_link()}\nTo open the link "
        "on another computer, first run this on that computer:",
        Command.shell("ssh -L {}:127.0.0.1:{} {}", port, port, user_and_host()),
        "For another browser:",
        Command("dashboard --port {} --new-link", port, selects=False),
    )


def user_and_host() -> str:
    try:
        return f"{getpass.getuser()}@{socket.gethostname()}"
    except KeyError, OSError:
        return socket.gethostname()


def watched(
    files: tuple[str, ...], state: str | None, external: ClusterOptions, news: News
) -> Iterator[WatchedCluster]:
    """One for each cluster file, and one for --endpoints. Raises SpecError for what cannot be
    read."""
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.features.dashboard.history import StoredHistory, history_file
    from etcdpilot.features.dashboard.history_recorder import HistoryWriter

    slugs: set[str] = set()
    sources: list[str | None] = [*files]
    if external.is_named or not files:
        sources.append(None)
    for file in sources:
        options = external if file is None or not external.is_named else ClusterOptions()
        chosen = choose_cluster(file, state, options)
        name = chosen.name
        slug = free_slug(name or "cluster", slugs)
        place = history_file(free_slug(name or "cluster", set()), identity_of(chosen, options))
        yield WatchedCluster(
            slug,
            chooser(chosen, state, options),
            options,
            options.selection(Selection(os.path.relpath(file) if file else "", state or "")),
            news,
            file,
            name=name or ", ".join(options.endpoints) or options.pods.pods or "cluster",
            writer=HistoryWriter(StoredHistory(place)),
        )


def identity_of(chosen: Cluster, options: ClusterOptions) -> str:
    """Not the cluster ID: a restore changes it, and it is not known during an outage."""
    if chosen.access is None:
        return str(chosen.state.absolute())
    return " ".join((*sorted(chosen.access.endpoints), options.pods.pods, options.pods.context))


def chooser(chosen: Cluster, state: str | None, options: ClusterOptions) -> Callable[[], Cluster]:
    """Reads the cluster file each time, because it may change. A password is asked for once."""
    if chosen.owns_configuration:
        return partial(choose_cluster, str(chosen.file), state, options)
    chosen.login()
    return lambda: chosen


def free_slug(name: str, taken: set[str]) -> str:
    """A name for addresses. Two clusters may have the same name."""
    plain = re.sub(r"[^A-Za-z0-9_.-]+", "-", name).strip("-.") or "cluster"
    slug, number = plain, 2
    while slug in taken:
        slug, number = f"{plain}-{number}", number + 1
    taken.add(slug)
    return slug
