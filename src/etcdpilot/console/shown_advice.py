"""Shows advice for the cluster that this call has selected."""

import sys
from copy import replace
from pathlib import Path
from typing import Any

import click

from etcdpilot.console.groups import TYPED, spelling_of
from etcdpilot.model.advice import Advice, Command, rendered
from etcdpilot.model.selection import Selection
from etcdpilot.model.sentences import clean

# A `Selection` has fields for these. The value of --user may contain a password.
SELECTING = {"--file", "--state", "--endpoints", "--cacert", "--cert", "--key", "--user"}
SELECTING_HOSTS = {"external_hosts", "external_identity"}  # some have another --host
SELECTING_PODS = {"external_pods", "external_context", "external_kubeconfig"}
# Consent to one plan is no consent to the plan that the advice leads to.
CONSENT = {"--yes", "--yes-i-mean"}
OF_THIS_RUN = {"--verbose", "--timeout"}
FOR_PROGRAM = "prints JSON"  # in `Context.obj`


def selection(call: dict[str, Any] | None = None) -> Selection:
    """Return the options with which the running command has selected its cluster.

    After click's contexts have ended, pass their shared object as `call`.
    """
    ctx = click.get_current_context(silent=True)
    shared = call or (ctx and ctx.obj) or {}
    selected: Selection = shared.get("selection", Selection())
    is_packed = hasattr(sys, "frozen")  # the executable of a release is often not on PATH
    return replace(selected, program=sys.argv[0]) if is_packed else selected


def select(cluster: Selection) -> None:
    """Make all further advice of the running command select this cluster."""
    ctx = click.get_current_context(silent=True)
    if ctx is not None and ctx.obj is not None:
        ctx.obj["selection"] = with_given(cluster, ctx)


def ssh_option() -> str:
    """Name the option with which the running command takes the hosts for SSH."""
    ctx = click.get_current_context(silent=True)
    options = ctx.command.params if ctx else []
    return next((spelling_of(each) for each in options if each.name == "external_hosts"), "--host")


def repeat_only_options() -> None:
    """Let advice repeat the typed options, but no arguments and no selection of a cluster."""
    ctx = click.get_current_context()
    if ctx.obj is not None:
        ctx.obj["selection"] = replace(with_given(Selection(), ctx), arguments=())


def with_given(cluster: Selection, ctx: click.Context) -> Selection:
    """Add to a selection the typed verb, arguments and options that advice may repeat."""
    arguments: list[str] = []
    options: list[tuple[str, str | None, bool]] = []
    typed, _, _ = ctx.command.make_parser(ctx).parse_args([*ctx.meta.get(TYPED, ())])
    for parameter in filter(may_be_repeated, ctx.command.params):
        name, value = spelling_of(parameter), typed.get(parameter.name or "")
        if not isinstance(value, str | int | list | tuple):
            continue
        values = list(map(str, value)) if isinstance(value, list | tuple) else [str(value)]
        if not isinstance(parameter, click.Option):
            arguments += values
        elif parameter.is_flag:
            negation = next(iter(parameter.secondary_opts), name)
            options.append((name if value else negation, None, False))
        else:
            options += [(name, one, parameter.multiple) for one in values]
    verb = ctx.command_path.removeprefix(ctx.find_root().command_path).strip()
    return replace(cluster, verb=verb, arguments=tuple(arguments), options=tuple(options))


def may_be_repeated(parameter: click.Parameter) -> bool:
    """Tell whether advice may copy a parameter: it selects no cluster, and gives no consent."""
    if parameter.name in SELECTING_HOSTS | SELECTING_PODS:
        return False
    return spelling_of(parameter) not in SELECTING | CONSENT | OF_THIS_RUN


def shown(advice: Advice | Command) -> str:
    """Render advice or a command as text, with the options that select the present cluster."""
    if isinstance(advice, Command):
        return advice.line(selection())
    return rendered(advice, selection())


def as_called(command: Command) -> str:
    """Render a command, with the path of etcdpilot if that is not on PATH, as after `make up`."""
    import shutil  # most commands end without it

    called, program = Path(sys.argv[0]), selection().program
    if not shutil.which(program) and called.name == program and called.exists():
        path, here = called.absolute(), Path.cwd()
        program = str(path.relative_to(here) if path.is_relative_to(here) else path)
    return command.line(replace(selection(), program=program))


def say(advice: Advice, *, err: bool = False) -> None:
    """Print advice for the selected cluster: on stderr if `err` is set or stdout has JSON."""
    ctx = click.get_current_context(silent=True)
    click.echo(shown(advice), err=err or bool(ctx and ctx.obj and ctx.obj.get(FOR_PROGRAM)))


def warn(*warnings: str) -> None:
    """Print each warning on stderr, after an exclamation mark."""
    for warning in warnings:
        click.echo(clean(f"! {warning}"), err=True)
