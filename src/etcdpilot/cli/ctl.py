"""`ctl`: runs etcdctl with endpoints and certificates set."""

import os
import sys
from typing import NoReturn

import click

from etcdpilot.console.selecting.endpoint_selection import environment_of
from etcdpilot.console.selecting.invocation import FILE, Invocation, shared
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.cluster_spec import ClientAccess
from etcdpilot.releases.etcdctl_program import find_etcdctl, leave_to_user
from etcdpilot.workflows.clients.etcdctl_run import own_environment, run_etcdctl, takes_one_endpoint
from etcdpilot.workflows.context.cluster import Cluster


@click.command(context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False})
@shared(FILE)
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def ctl(call: Invocation, arguments: tuple[str, ...]) -> None:
    """Run etcdctl with endpoints and certificates set: etcdpilot ctl -- get --prefix /"""
    refuse_other_selections(arguments)
    chosen = call.choose_cluster()
    if chosen.access:
        run_with_access(chosen, chosen.access, arguments)
    run_etcdctl(chosen, arguments)


def refuse_other_selections(arguments: tuple[str, ...]) -> None:
    """etcdctl would get these options, and knows neither."""
    option, _, value = next(iter(arguments), "").partition("=")
    if option in ("--host", "--pods"):
        value = value or next(iter(arguments[1:]), option[2:].upper())
        raise SpecError(
            f"`ctl` does not take {option}.",
            why="etcdctl needs the client key as a file, and etcdpilot stores none that it reads there.",
            remedy=Remedy(
                "Run etcdctl beside the member, or use etcdpilot's own commands, such as:",
                Command("status").option(option, value),
                Command("kv ls").option(option, value),
            ),
        )


def run_with_access(chosen: Cluster, access: ClientAccess, arguments: tuple[str, ...]) -> NoReturn:
    tool, settings = find_etcdctl(None), environment_of(access)
    user, password = chosen.login()
    if user:
        settings["ETCDCTL_USER"] = f"{user}:{password}"
    if takes_one_endpoint(arguments):
        settings["ETCDCTL_ENDPOINTS"] = settings["ETCDCTL_ENDPOINTS"].partition(",")[0]
    sys.stdout.flush()
    settings = leave_to_user(settings, arguments)
    os.execve(tool, [tool, *arguments], {**own_environment(), **settings})
