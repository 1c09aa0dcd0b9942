"""What the commands for keys have in common: the cluster, and keys as arguments."""

from __future__ import annotations

import functools
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from msgspec import Struct

from etcdpilot.console.groups import flag
from etcdpilot.console.recovery.store_selection import Finder
from etcdpilot.console.selecting.endpoint_selection import opened
from etcdpilot.console.selecting.invocation import (
    ENDPOINTS,
    FILE,
    OUTPUT,
    Callback,
    Invocation,
    shared,
)
from etcdpilot.console.selecting.tab_completion import complete_backups
from etcdpilot.console.text import printable
from etcdpilot.etcd.call_errors import Denied
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.transport.denials import KEY_PERMISSIONS
from etcdpilot.model.advice import Command, Placeholder, Remedy
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, SpecError
from etcdpilot.observing.members.member_status import reconsider_avoided

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient


SECRETS = flag("--secrets", help="Show the values of Kubernetes' Secrets too.")
BACKUP = functools.partial(
    click.option, "--backup", metavar="NAME|FILE|latest", shell_complete=complete_backups
)
PREFIX = flag("--prefix", help="Include all keys that begin with KEY.")


class KeyCluster(Struct, frozen=True):
    """The cluster of a cluster file, or one that is reached by its endpoints."""

    call: Invocation
    store: str | None  # of its backups, if the user names one

    @property
    def finder(self) -> Finder:
        return Finder(self.call.file, self.call.state, self.store, self.call.external)

    @asynccontextmanager
    async def connection(self) -> AsyncIterator[ClusterConnection]:
        chosen = self.call.choose_cluster()
        if chosen.access:
            from etcdpilot.workflows.context.external import open_endpoints

            async with open_endpoints(chosen.config) as connection:
                yield connection
        else:
            async with opened(chosen, as_it_serves=True) as context:
                await reconsider_avoided(context.connection)
                yield context.connection

    @asynccontextmanager
    async def client(self) -> AsyncIterator[CoreClient]:
        async with self.connection() as connection:
            yield connection.client()


def of_cluster(command: Callback) -> Callback:
    """-f, --state, -o, --endpoints and certificates; the command gets them as `where`."""

    @functools.wraps(command)
    def wrapped(call: Invocation, url: str | None = None, **arguments: Any) -> Any:
        try:
            return command(KeyCluster(call, url), **arguments)
        except Denied as error:
            words = arguments.get("names") or arguments.get("words", ())
            key = next((each for each in words if not Path(each).is_file()), "")
            always = command.__name__ in ("ls", "export", "diff", "undo")
            prefix = always or arguments.get("prefix") is True
            raise of_user(error, call.external.user, key, prefix=prefix) from None

    return shared(FILE, OUTPUT, ENDPOINTS)(wrapped)


def of_user(error: Denied, user: str | None, keys: str, *, prefix: bool) -> EtcdpilotError:
    """The same, with the name of the user and the keys that were asked for."""
    access = KEY_PERMISSIONS.get(error.call)
    if access is None or "permission denied" not in error.text:
        return error
    name = (user or "").partition(":")[0]
    who = f"The etcd user {name}" if name else "The etcd user of this client certificate"
    what = f"{'keys below ' if prefix and keys else ''}{keys or 'all keys'}"
    place = [keys, "--prefix"] if prefix or not keys else [keys]
    return ClusterFailed(
        f"{who} may not {access} {what}.",
        why=error.why,
        remedy=Remedy(
            "If a cluster file has the section `auth`, allow it there: applying that file undoes other grants.",
            "Otherwise, a user with the role root can allow it, for a role of this user:",
            Command.shell("etcdctl role grant-permission ROLE {} {}", access, place),
        ),
    )


def only(names: tuple[str, ...], verb: str, *, optional: bool = False) -> bytes:
    """The key on the command line; SpecError if there are several, or a needed one is missing."""
    if len(names) > 1:
        raise surplus(verb, names)
    if not names and not optional:
        raise SpecError("The argument KEY is missing.", remedy=Remedy(Command("kv {} KEY", verb)))
    return os.fsencode(names[0]) if names else b""


def surplus(verb: str, words: tuple[str, ...]) -> EtcdpilotError:
    """etcdctl ignores extra arguments, and stores only a part of the value."""
    example = [Placeholder("KEY"), '{"a": 1, "b": 2}'] if verb == "put" else [Placeholder("'KEY'")]
    remedy = Remedy("Use quotes:", Command("kv {} {}", verb, example))
    if click.get_current_context().params.get("external_hosts"):
        remedy = Remedy("Separate several hosts with commas: --host HOST,HOST", remedy)
    elif verb == "get" and len(words) == 2:
        remedy = Remedy(remedy, "For a range of keys:", Command("ctl -- get {}", list(words)))
    return SpecError(
        f"`kv {verb}` takes {'two arguments' if verb == 'put' else 'one argument'}, not {len(words)}. Nothing was changed.",
        why="The shell splits arguments at spaces, and braces at commas: "
        + " | ".join(printable(os.fsencode(w)) for w in words),
        remedy=remedy,
    )
