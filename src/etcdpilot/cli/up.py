"""`up`: builds a cluster on this machine, or starts stopped members."""

from __future__ import annotations

import os
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from msgspec import Struct

from etcdpilot.clusterfile.local_cluster_file import LocalClusterOptions
from etcdpilot.console import documents
from etcdpilot.console.changing import plan_output
from etcdpilot.console.changing.dialog import Terminal, ignoring_closed_output
from etcdpilot.console.changing.terminal_changes import format_for
from etcdpilot.console.error_output import add_next_step
from etcdpilot.console.findings import status_output
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting import cluster_selection
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Format, Invocation, shared
from etcdpilot.console.selecting.shared_options import etcd_dir_option
from etcdpilot.console.shown_advice import as_called
from etcdpilot.files.user_files import folder_of
from etcdpilot.hosts.local_host import refuse_sudo
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.next_step import is_by_hand, next_action
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import Directory
from etcdpilot.releases.local_binaries import named
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.new_local_cluster import begin_local

if TYPE_CHECKING:
    from etcdpilot.workflows.change.change_interface import ChangeOutcome


DEFAULT_NAME = "dev"


class UpOptions(Struct, frozen=True):
    """The options of `up`; None where an option was not given."""

    members: int | None
    etcd: str | None
    port: int | None
    address: str | None
    timers: str | None
    no_tls: bool

    def to_options(self, name: str) -> LocalClusterOptions:
        address, timers = self.address or "127.0.0.1", self.timers or "loopback"
        return LocalClusterOptions(
            name, self.members or 3, self.etcd, self.port, address, timers, not self.no_tls
        )


@click.command()
@click.argument("name", required=False)
@shared(FILE)
@click.option("--members", type=click.IntRange(1, 7), help="Number of members.  [default: 3]")
@etcd_dir_option(help="Directory that contains etcd.  [default: the newest one found]")
@click.option(
    "--dir", "directory", help="Directory of the new cluster.  [default: .etcdpilot/NAME]"
)
@click.option(
    "--port",
    type=click.IntRange(1, 65000),
    help="First port. The members use this one and the next ones.  [default: 2379, or free ones]",
)
@click.option("--address", help="The loopback address: 127.0.0.1 or ::1.  [default: 127.0.0.1]")
@click.option(
    "--timers",
    type=click.Choice(["loopback", "default"]),
    help=(
        "Election timers. With `loopback` they are short, for members on one machine. With `default` they are etcd's own.  "
        "[default: loopback]"
    ),
)
@flag("--no-tls", help="Use http without certificates. For trying things out only.")
@shared(OUTPUT, DRY_RUN)
@flag("--events", help="Print progress as JSON lines. With -o json, only the result is printed.")
def up(call: Invocation, name: str | None, directory: str | None, **options: Any) -> None:
    """Build a cluster on this machine, or start the stopped members of an existing one.

    It uses the cluster file given with -f, or ./cluster.yaml, or the local cluster NAME in
    .etcdpilot. If the cluster exists, `up` only starts its stopped members. To build a cluster on
    other machines, or after you have edited the cluster file, run `apply`.
    """
    requested = UpOptions(**options)
    etcd_text = ""
    if (own := given_file(name, call.file, directory)) is not None:
        chosen = cluster_selection.select_cluster(str(own), call.state)
    else:
        chosen, etcd_text = local_cluster(name, directory, requested)
    if not etcd_text:
        require_same_settings(chosen, requested)
    bring_up(chosen, etcd_text, format_for(call))


def given_file(name: str | None, file: str | None, directory: str | None) -> Path | None:
    """The cluster file that `up` has to use: -f FILE, else ./cluster.yaml unless another cluster
    was named."""
    if file is not None:
        if name or directory:
            raise SpecError(
                "-f cannot be combined with NAME or --dir.",
                remedy="The file already selects the cluster.",
            )
        return Path(file)
    here = Path("cluster.yaml")
    return here if here.exists() and not name and not directory else None


def local_cluster(
    name: str | None, directory: str | None, requested: UpOptions
) -> tuple[Cluster, str]:
    """A local cluster, and which etcd it will run if it is new."""
    called = name_of(name, directory)
    file = Path(directory or cluster_selection.LOCAL_FOLDER / called, "cluster.yaml").absolute()
    file = cluster_selection.place_for_file(file)
    folder = folder_of(file)
    refuse_sudo(folder)
    if name and not directory and not file.exists():
        build = Command("up --dir {}", cluster_selection.LOCAL_FOLDER / name, selects=False)
        cluster_selection.require_no_member(
            name, "start", "To build another cluster with this name:", build
        )
    etcd_text = "" if file.exists() else begin_local(file, requested.to_options(called))
    wanted, warnings = cluster_selection.read(file)
    cluster_selection.select_file(file, None)
    return cluster_selection.remembered(Cluster(file, wanted, folder, warnings)), etcd_text


def name_of(name: str | None, directory: str | None) -> str:
    """The name given; else that of the only local cluster here; else the default."""
    if name:
        return name
    if directory:
        return Path(os.path.abspath(directory)).name  # noqa: PTH100 - a link keeps its name
    found = sorted(cluster_selection.LOCAL_FOLDER.glob("*/cluster.yaml"))
    return found[0].parent.name if len(found) == 1 else DEFAULT_NAME


def require_same_settings(chosen: Cluster, requested: UpOptions) -> None:
    """Refuse options that contradict the file of a cluster that exists."""
    wanted, first = chosen.wanted, chosen.wanted.members[0]
    agrees = {
        f"--members {requested.members}": requested.members in (None, len(wanted.members)),
        f"--etcd-dir {requested.etcd}": requested.etcd is None
        or wanted.source == Directory(str(named(requested.etcd).directory)),
        f"--port {requested.port}": requested.port is None
        or any(MemberUrl.parse(url).port == requested.port for url in first.listen_client_urls),
        f"--address {requested.address}": requested.address in (None, first.host),
        f"--timers {requested.timers}": requested.timers in (None, wanted.timers),
        "--no-tls": not (requested.no_tls and wanted.encrypted),
    }
    conflicting = next((option for option, holds in agrees.items() if not holds), None)
    if conflicting is not None:
        raise SpecError(
            f"{wanted.name} exists already, with other settings than {conflicting}.",
            why=f"Its cluster file is {chosen.file}.",
            remedy=Remedy(
                "Change that file and run " + Command("apply") + ", or create another cluster:",
                Command("up {}-2", wanted.name).plus("{}", conflicting.split(" ", 1)),
            ),
        )


def bring_up(chosen: Cluster, etcd_text: str, shown: Format) -> None:
    from etcdpilot.workflows.commands import command_changes

    if etcd_text and shown is Format.TEXT:
        click.echo(etcd_text)
    # Starting what is stopped needs no confirmation; nothing else is done.
    terminal = StartTerminal(lambda context, plan: None, shown)
    outcome = terminal.carry_out(chosen, command_changes.up())
    assert outcome.status is not None
    if shown is Format.NOTHING:
        click.echo(documents.dump(documents.status_document(outcome.status)))
    elif shown is Format.TEXT:
        click.echo(status_output.status_text(outcome.status))
        click.echo(what_next(chosen, outcome))
    if not outcome.status.healthy:
        raise SystemExit(1)


class StartTerminal(Terminal):
    """Shows the warnings of a plan, and then its steps as they are carried out."""

    def show_plan(self, plan: Plan) -> None:
        if self.format is Format.TEXT:
            with ignoring_closed_output():
                for line in plan_output.warning_lines(plan):
                    click.echo(line)


def with_next_step(refusal: Refusal) -> Refusal:
    """Give a refusal one piece of advice: `repair`, in place of the commands that it would run."""
    error = refusal.error
    add_next_step(error, click.get_current_context().obj)
    if error.next_step is not None and is_by_hand(error.next_step):
        return replace(refusal, remedy="Next step: " + next_action(error.next_step))
    return replace(refusal, remedy=error.advice)


def what_next(chosen: Cluster, outcome: ChangeOutcome) -> str:
    if outcome.remaining is not None and outcome.remaining.refusals:
        return "\n".join(plan_output.refusal_lines(with_next_step(outcome.remaining.refusals[0])))
    if outcome.leaves_edits or (outcome.remaining is not None and outcome.remaining.steps):
        return f"The cluster file contains more changes. To see them and carry them out:  {as_called(Command('apply'))}"
    if outcome.status is not None and outcome.status.stopped:
        return f"To end the maintenance:  {as_called(Command('member start {}', outcome.status.stopped))}"
    rows = outcome.status.members if outcome.status is not None else ()
    if down := [row.name for row in rows if row.state in ("down", "unreachable")]:
        return (
            f"{listed(tuple(down))} could not be started. To see why:  {as_called(Command('plan'))}"
        )
    if not outcome.steps:
        return f"Nothing to do: {chosen.wanted.name} is up and unchanged."
    return plan_output.first_commands(chosen.wanted)
