"""The command confd: confd's own flags, with one dash or two, and its exit codes."""

import os
from copy import replace
from pathlib import Path

import click
from click import get_current_context

from etcdpilot import __version__
from etcdpilot.console.selecting.cluster_selection import select_cluster
from etcdpilot.features.confd.confd_log import ConfdLog
from etcdpilot.features.confd.confd_settings import (
    USAGE,
    CommandLine,
    ConfdSettings,
    UsageError,
    read_flags,
)
from etcdpilot.model.errors import EtcdpilotError, SpecError
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.context.cluster import need_credentials

_OTHER_FOLDERS = ("cluster.yaml", ".etcdpilot")


@click.command(
    context_settings={
        "ignore_unknown_options": True,
        "allow_interspersed_args": False,
        "help_option_names": [],
    },
    add_help_option=False,
)
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def confd(arguments: tuple[str, ...]) -> None:
    """Fill templates with values from etcd, and keep the files up to date. Takes confd's flags,
    such as -onetime or -watch."""
    try:
        line = read_flags(arguments)
    except UsageError as wrong:
        click.echo(wrong.what, err=True)
        get_current_context().exit(2)
    if line.wants == "help":
        click.echo(USAGE, err=True)
    elif line.wants == "version":
        click.echo(f"etcdpilot {__version__} (takes confd 0.16's resources, templates and flags)")
    else:
        get_current_context().exit(_run(line))


def _run(line: CommandLine) -> int:
    import asyncio

    from etcdpilot.features.confd.loops import one_line
    from etcdpilot.features.confd.program import run, settings_of

    try:
        settings = _of_cluster(settings_of(line, os.environ))
        return asyncio.run(run(settings, ConfdLog(settings.log_level)))
    except EtcdpilotError as error:
        ConfdLog().fatal(one_line(error))
        return 1


def _of_cluster(settings: ConfdSettings) -> ConfdSettings:
    """In a cluster's folder its nodes and certificates need not be given again."""

    asked = get_current_context().obj or {}
    if settings.compat or not (
        asked.get("file") or any(Path(name).exists() for name in _OTHER_FOLDERS)
    ):
        return settings
    try:
        chosen = select_cluster(asked.get("file"), asked.get("state"), needs_hosts=False)
    except SpecError:
        # A folder with several clusters, or a file that cannot be read: of no matter unless it was
        # asked for.
        if asked.get("file") or not settings.nodes:
            raise
        return settings
    access = chosen.wanted.access
    if access is not None:
        nodes, files = access.endpoints, [access.cacert, access.cert, access.key]
    else:
        need_credentials(chosen, "confd")
        nodes, state = chosen.wanted.client_urls, StateFolder(chosen.state.absolute())
        paths = (state.client_ca, state.operator_certificate, state.operator_key)
        files = [str(path) if chosen.wanted.encrypted else "" for path in paths]
    if settings.nodes or settings.srv_domain or settings.srv_record:
        return settings
    if settings.client_cakeys or settings.client_cert:
        return replace(settings, nodes=nodes)
    ca, certificate, key = files
    return replace(settings, nodes=nodes, client_cakeys=ca, client_cert=certificate, client_key=key)
