"""The options that many commands share. A command gets their values as one `Invocation`."""

import functools
import re
from collections.abc import Callable
from copy import replace
from enum import Enum
from typing import Any

import click
from msgspec import Struct

from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.cluster_selection import LOCAL_FOLDER, select_cluster
from etcdpilot.console.selecting.endpoint_selection import (
    PASSWORD,
    ClusterOptions,
    choose_cluster,
    split,
    with_options,
)
from etcdpilot.console.shown_advice import FOR_PROGRAM, say, shown, ssh_option
from etcdpilot.model.advice import Advice
from etcdpilot.model.selection import HostsAsked, PodsAsked
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.dry_run import IS_DRY_RUN, DryRunEnded

Callback = Callable[..., Any]
Decorator = Callable[[Callback], Callback]
DETAILS = "etcdpilot.details"  # in `Context.meta`


class Format(Enum):
    """What is printed while a command runs."""

    TEXT = "text"
    EVENTS = "events"  # one JSON object a line
    NOTHING = "nothing"  # the command prints one JSON document at its end


class Invocation(Struct, frozen=True):
    """What the user has given. Options that the command does not have keep these defaults."""

    file: str | None = None
    state: str | None = None
    external: ClusterOptions = ClusterOptions()
    wants_json: bool = False
    yes: bool = False
    events: bool = False
    wants_markdown: bool = False
    dry_run: bool = False

    @property
    def format(self) -> Format:
        return Format.EVENTS if self.events or self.wants_json else Format.TEXT

    @property
    def prints_text(self) -> bool:
        return self.format is Format.TEXT

    def print_result(self, document: object, text: Advice) -> None:
        """The document is one line, so that it can follow events."""
        if self.prints_text:
            say(text)
        else:
            from etcdpilot.console import documents

            click.echo(documents.line(document))

    def print_report(self, document: object, text: Advice) -> None:
        """Print the only output of a command, whose JSON is therefore indented."""
        from etcdpilot.console.documents import dump

        click.echo(dump(document) if self.wants_json else shown(text))

    def select_cluster(self, *, needs_hosts: bool = True) -> Cluster:
        """Return the cluster of the cluster file, also if options name another one."""
        cluster = select_cluster(self.file, self.state, needs_hosts=needs_hosts)
        return with_options(cluster, ClusterOptions())

    def select_named(self, name: str | None) -> Cluster:
        """Return the local cluster of this name, or without a name that of the cluster file."""
        file = str(LOCAL_FOLDER / name / "cluster.yaml") if name else self.file
        return select_cluster(file, self.state)

    def choose_cluster(self) -> Cluster:
        return choose_cluster(self.file, self.state, self.external)


def shared(*options: Decorator) -> Decorator:
    """Add these options, in this order. The first argument of the command is an `Invocation`."""

    def decorate(command: Callback) -> Callback:
        if not hasattr(command, "takes_invocation"):
            command = with_invocation(command)
        return together(*options)(command)

    return decorate


def with_invocation(command: Callback) -> Callback:
    """-f, --state and -o may also stand before the command."""

    @functools.wraps(command)
    def wrapped(**given: Any) -> Any:
        before = click.get_current_context().obj
        output = (given.pop("own_output") or before["output"]) if "own_output" in given else None
        access = (given.pop(f"external_{name}", None) for name in ("cacert", "cert", "key", "user"))
        external = ClusterOptions(split(given.pop("external_endpoints", "")), *access)
        call = Invocation(
            given.pop("own_file", None) or before["file"],
            given.pop("own_state", None) or before["state"],
            replace(external, hosts=hosts_asked(given), pods=pods_asked(given)),
            output == "json",
            given.pop("yes", False),
            given.pop("events", False),
            output == "markdown",
            given.pop("only_preview", False),
        )
        before[FOR_PROGRAM] = not call.prints_text
        token = IS_DRY_RUN.set(call.dry_run)
        try:
            return command(call, **given)
        except DryRunEnded as ended:
            before["dry run"] = call, ended  # `cli.main` prints it
            return None
        finally:
            IS_DRY_RUN.reset(token)

    wrapped.__dict__["takes_invocation"] = True
    return wrapped


def hosts_asked(given: dict[str, Any]) -> HostsAsked:
    """Takes the options for SSH out of `given`."""
    named = given.pop("external_hosts", ())
    hosts = tuple(dict.fromkeys(split(",".join(named))))
    identity, accept_new = given.pop("external_identity", ""), given.pop("external_new_keys", False)
    if (named or identity or accept_new) and not hosts:
        raise click.UsageError(f"The host is missing. Name it: {ssh_option()} HOST")
    return HostsAsked(hosts, identity or "", accept_new)


def pods_asked(given: dict[str, Any]) -> PodsAsked:
    """Takes the options for Kubernetes out of `given`."""
    values = [given.pop(f"external_{name}", None) for name in ("pods", "context", "kubeconfig")]
    return checked_pods(*values) if any(x is not None for x in values) else PodsAsked()


def checked_pods(pods: str | None, context: str | None, kubeconfig: str | None) -> PodsAsked:
    if not pods:
        raise click.UsageError(
            "The pods are missing. Name them: --pods NAMESPACE/NAME. "
            "A cluster file has `context` and `kubeconfig` in `hosts.kubernetes` instead."
        )
    if not re.fullmatch(r"([a-z0-9][a-z0-9-]*/)?[a-z0-9][a-z0-9.-]*", pods):
        raise click.UsageError(
            f"--pods takes the NAMESPACE/NAME of a StatefulSet or a Service, not {pods!r}."
        )
    return PodsAsked(pods, context or "", kubeconfig or "")


def together(*options: Decorator) -> Decorator:
    return lambda command: functools.reduce(lambda to, add: add(to), reversed(options), command)


def unless_present(name: str, option: Decorator) -> Decorator:
    def decorate(command: Callback) -> Callback:
        present = getattr(command, "__click_params__", ())
        return command if any(each.name == name for each in present) else option(command)

    return decorate


def remember_details(ctx: click.Context, option: click.Parameter, value: bool) -> None:
    ctx.meta[DETAILS] = value


def wants_details() -> bool:
    """Whether the command was called with --diff."""
    ctx = click.get_current_context(silent=True)
    return ctx is not None and bool(ctx.meta.get(DETAILS))


EXISTING = click.Path(exists=True, dir_okay=False)
FILE = together(
    click.option("-f", "--file", "own_file", metavar="FILE", help="The cluster file."),
    click.option("--state", "own_state", metavar="DIR", help="The state directory."),
)
FORMATS = click.option(
    "-o", "--output", "own_output", type=click.Choice(["human", "json"]), help="Output format."
)
OUTPUT = unless_present("own_output", FORMATS)
OUTPUT_OR_MARKDOWN = click.option(
    "-o",
    "--output",
    "own_output",
    type=click.Choice(["human", "json", "markdown"]),
    help="Output format. Markdown suits a pull request.",
)
ENDPOINTS_ONLY = together(
    click.option(
        "--endpoints",
        "external_endpoints",
        default="",
        help="Client URLs of a cluster, separated by commas. No cluster file is needed.",
    ),
    click.option(
        "--cacert",
        "external_cacert",
        type=EXISTING,
        help="CA certificate that signed the certificates of the servers.",
    ),
    click.option("--cert", "external_cert", type=EXISTING, help="Client certificate."),
    click.option("--key", "external_key", type=EXISTING, help="Key of the client certificate."),
    click.option(
        "--user",
        "external_user",
        metavar="NAME[:PASSWORD]",
        help=f"etcd user. The password is asked for, or read from ${PASSWORD}.",
    ),
    click.option(
        "--pods",
        "external_pods",
        metavar="NAMESPACE/NAME",
        help="Find etcd in the pods of this StatefulSet or Service, and reach it through forwarded ports. "
        "No cluster file is needed.",
    ),
    click.option(
        "--context",
        "external_context",
        metavar="NAME",
        help="With --pods: context of the kubeconfig.",
    ),
    click.option(
        "--kubeconfig",
        "external_kubeconfig",
        metavar="FILE",
        help="With --pods: the kubeconfig, in place of $KUBECONFIG and ~/.kube/config.",
    ),
)


def over_ssh(name: str) -> Decorator:
    return together(
        click.option(
            name,
            "external_hosts",
            multiple=True,
            metavar="[USER@]HOST[:PORT]…",
            help="Find etcd on these hosts over SSH, and reach it from there. No cluster file is needed. "
            "Separate them with commas, or with spaces after all arguments.",
        ),
        click.option(
            "--identity",
            "external_identity",
            type=EXISTING,
            help=f"With {name}: file of the SSH key.",
        ),
        flag(
            "--accept-new-host-keys",
            "external_new_keys",
            help=f"With {name}: accept and record the keys of hosts that are not in known_hosts yet.",
        ),
    )


ENDPOINTS = together(ENDPOINTS_ONLY, over_ssh("--host"))
ENDPOINTS_OR_VIA = together(ENDPOINTS_ONLY, over_ssh("--via"))  # if --host means something else
YES = flag("--yes", help="Do not ask for confirmation.")
DRY_RUN = flag("--dry-run", "only_preview", help="Show what would be done, and change nothing.")
# Of a command that changes a cluster: its JSON is the plan, then one event a line.
EVENTS = together(OUTPUT, DRY_RUN)
DIFF = flag(
    "--diff",
    expose_value=False,
    callback=remember_details,
    help="Show the reason for every step, and what changes in every file.",
)
CHANGES = together(YES, EVENTS, DIFF)


def without_waiting_for_stores(command: Callback) -> Callback:
    """Let a diagnosis report a busy store at once, also that of a shared state."""

    @functools.wraps(command)
    def wrapped(call: Invocation, /, **given: Any) -> Any:
        from etcdpilot.state.store_patience import store_patience

        with store_patience(waits=False):
            return command(call, **given)

    return wrapped
