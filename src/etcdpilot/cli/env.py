"""`env`: prints the settings for etcdctl and other clients."""

import shlex
import shutil
from pathlib import Path

import click

from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.endpoint_selection import absolute, environment_of, urls_of
from etcdpilot.console.selecting.invocation import ENDPOINTS_ONLY, FILE, Invocation, shared
from etcdpilot.console.shown_advice import say, warn
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.cluster_spec import ClientAccess
from etcdpilot.model.spec.consumers import Program
from etcdpilot.model.spec.users import ROOT
from etcdpilot.releases.etcdctl_program import environment_for, find_etcdctl
from etcdpilot.rendering import consumer_connections
from etcdpilot.rendering.consumer_connections import too_old_for
from etcdpilot.workflows.clients.client_settings import (
    find_certificate,
    program_with_chart,
    showing_root_password,
    urls_for_clients,
    values_for,
    with_login,
    with_server_name,
)
from etcdpilot.workflows.clients.etcdctl_run import access, is_out_of_reach
from etcdpilot.workflows.context.cluster import Cluster


@click.command()
@shared(FILE, ENDPOINTS_ONLY)
@click.option(
    "--for",
    "consumer",
    type=click.Choice(["kube-apiserver", "flannel", "patroni", "coredns", "apisix", "milvus"]),
    help="Instead, print the options with which this client uses the cluster.",
)
@flag("--helm", help="With --for apisix or milvus: print values for the Helm chart of that client.")
@click.option(
    "--kubernetes", metavar="1.29", help="Warn if etcd is too old for this version of Kubernetes."
)
def env(call: Invocation, consumer: str | None, helm: bool, kubernetes: str | None) -> None:
    """Print the environment variables for etcdctl: eval "$(etcdpilot env)" """
    if helm:
        print_helm_values(call, consumer)
        return
    chosen = call.choose_cluster()
    if kubernetes is not None:
        warn_if_too_old(chosen, kubernetes)
    if consumer is not None:
        print_parameters(chosen, consumer)
        return
    if chosen.access:
        print_access(chosen, chosen.access)
        return
    click.echo(
        "# etcdctl refuses flags that repeat these variables, such as --endpoints with ETCDCTL_ENDPOINTS."
    )
    if is_out_of_reach(chosen):
        where = (
            "Some members are behind a jump host, or have names that this machine cannot resolve."
        )
        if chosen.wanted.pods:
            where = "The members have names that only pods can resolve."
        say(
            f"# {where} etcdctl alone\n# may not reach them. Use this instead: "
            + Command("ctl -- …")
        )
    version = chosen.wanted.version
    for name, value in environment_for(access(chosen), use_v2=False).items():
        if name == "ETCDCTL_API" and version is not None and version.line >= (3, 6):
            # This etcdctl has only one API, and warns about the variable.
            click.echo(f"unset {name}")
        else:
            click.echo(f"export {name}={shlex.quote(value)}")
    if showing := showing_root_password(chosen):
        click.echo(f'export ETCDCTL_USER={ROOT} ETCDCTL_PASSWORD="$({showing.line()})"')
    tool = find_etcdctl_or_none(chosen)
    if tool is not None and shutil.which("etcdctl") is None:
        click.echo(f'export PATH="$PATH":{shlex.quote(str(Path(tool).parent))}')
    elif tool is not None:
        click.echo(f"# etcdctl of this cluster's version: {tool}")


def print_access(chosen: Cluster, given: ClientAccess) -> None:
    if chosen.pods is not None:
        from etcdpilot.workflows.context.over_pods import etcdctl_lines

        click.echo("\n".join(etcdctl_lines(chosen.pods)))
        return
    for name, value in environment_of(given).items():
        click.echo(f"export {name}={shlex.quote(value)}")
    if given.user:
        click.echo("# Export the password too, as ETCDCTL_PASSWORD.")


def print_parameters(chosen: Cluster, consumer: str) -> None:
    """Print the program's options; as comments, what must be done first."""
    program = Program(consumer)
    if given := chosen.access:
        urls = chosen.pods.config.endpoints if chosen.pods else urls_of(given)
        files = map(absolute, (given.cacert, given.cert, given.key))
        access = logged_in = consumer_connections.ConsumerAccess(urls, *files)
        steps = (
            consumer_connections.first_steps(program, access) if program is Program.APISIX else ()
        )
    else:
        paths, needed = find_certificate(chosen, program) if chosen.wanted.encrypted else ((), ())
        access = consumer_connections.ConsumerAccess(urls_for_clients(chosen.wanted), *paths)
        access = with_server_name(chosen, program, access)
        logged_in = with_login(chosen, program, access)
        steps = (*needed, *consumer_connections.first_steps(program, access))
    for line in consumer_connections.consumer_lines(program, logged_in):
        click.echo(line)
    for step in steps:
        say("# " + step)


def print_helm_values(call: Invocation, consumer: str | None) -> None:
    program = program_with_chart(consumer)
    lines, needed = values_for(call.select_cluster(), program)
    click.echo("\n".join(lines))
    if needed:
        say(needed.indented("# "))


def warn_if_too_old(chosen: Cluster, kubernetes: str) -> None:
    if chosen.wanted.version is None:
        return
    try:
        why = too_old_for(chosen.wanted.version, kubernetes)
    except ValueError as error:
        raise SpecError(f"{error}.") from error
    if why:
        warn(why)


def find_etcdctl_or_none(chosen: Cluster) -> str | None:
    try:
        return find_etcdctl(chosen.wanted)
    except SpecError:
        return None
