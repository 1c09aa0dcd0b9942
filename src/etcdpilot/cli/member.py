"""`member …`: changes single members. Edits of the cluster file keep its comments."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

import click

from etcdpilot.console import documents
from etcdpilot.console.changing.dialog import Terminal, confirm_steps
from etcdpilot.console.changing.terminal_changes import change_cluster, confirm_removals, maintain
from etcdpilot.console.groups import Verbs
from etcdpilot.console.results import external_member_output
from etcdpilot.console.selecting.cluster_queries import look_at_status
from etcdpilot.console.selecting.invocation import (
    CHANGES,
    DRY_RUN,
    ENDPOINTS,
    ENDPOINTS_OR_VIA,
    FILE,
    OUTPUT,
    Invocation,
    shared,
)
from etcdpilot.console.selecting.shared_options import ALLOW_REDUCED_REDUNDANCY, TOOLS_IMAGE
from etcdpilot.console.selecting.tab_completion import complete_members
from etcdpilot.console.shown_advice import say
from etcdpilot.console.text import columns
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.reports.status import Status
from etcdpilot.model.spec.cluster_spec import ClusterSpec, Discovery, Dns
from etcdpilot.rendering import dns_records
from etcdpilot.workflows.context.cluster import Cluster, require_records

if TYPE_CHECKING:
    from etcdpilot.workflows.change.change_interface import Change

UNKNOWN = "The members of this cluster are not known here."


@click.group(cls=Verbs)
def member() -> None:
    """Add, remove, replace, stop, start and list members."""


@member.command("list")
@shared(FILE, OUTPUT, ENDPOINTS)
def list_(call: Invocation) -> None:
    """List the members with their IDs and URLs, and show which one leads."""
    status = asyncio.run(look_at_status(call.choose_cluster()))
    rows = [
        (
            row.name,
            row.id or "?",
            row.role,
            ",".join(row.peer_urls),
            ",".join(row.client_urls),
        )
        for row in status.members
    ]
    table = columns(("name", "id", "state", "peer URLs", "client URLs"), rows, ["client URLs"])
    call.print_report([documents.member_document(row) for row in status.members], table)


@member.command()
@click.argument("name")
@click.argument("host", required=False)
@shared(FILE, ENDPOINTS, CHANGES)
@click.option("--client-port", type=click.IntRange(1, 65535), help="Port for clients.")
@click.option("--peer-port", type=click.IntRange(1, 65535), help="Port for the other members.")
@click.option(
    "--extra-name",
    multiple=True,
    metavar="NAME",
    help="Another name or address for its certificates. Can be repeated.",
)
@click.option(
    "--wait",
    "wait_for_dns",
    default=0.0,
    metavar="SECONDS",
    help="If the members find each other through DNS: how long to wait for the new records.",
)
def add(call: Invocation, name: str, host: str | None, wait_for_dns: float, **options: Any) -> None:
    """Add a member on HOST. It joins as a learner and is promoted once it has caught up.

    If you only write an address, the member gets the next free name.

    HOST is a name, an address, or a peer URL as etcdctl takes it. If etcdpilot does not manage the
    hosts, it prints what to start there. Start it, then run the same command again.
    """
    from etcdpilot.workflows.commands import command_changes
    from etcdpilot.workflows.members import member_edits

    chosen = call.choose_cluster()
    change = command_changes.member_add(chosen, name, host, **options)
    if chosen.owns_configuration:
        name, host, port = member_edits.newcomer(chosen.wanted, name, host)
        client_port, peer_port = options["client_port"], options["peer_port"] or port
        if isinstance(chosen.wanted.bootstrap, Discovery):
            click.echo(
                f"{name} gets the list of members from the cluster; the discovery token is not used.",
                err=True,
            )
        if isinstance(chosen.wanted.bootstrap, Dns):
            grown = member_edits.cluster_with(chosen, name, host, client_port, peer_port)
            ask_for_dns_records(chosen, grown, name, 0 if call.dry_run else wait_for_dns)
    change_members(call, chosen, change, partial(external_member_output.added_text, name))


def ask_for_dns_records(chosen: Cluster, grown: ClusterSpec, name: str, seconds: float) -> None:
    """Print the DNS records that a new member needs, and wait up to `seconds` for them.

    The member can join without its SRV record, because it gets the member list from the cluster.
    But names in its URLs must resolve, and clients that find the cluster through DNS need the
    record.
    """
    from etcdpilot.workflows.doctor.dns_check import domain_of, wait_for

    domain = domain_of(grown, None)
    alone = copy.replace(grown, members=(grown.member(name),))
    records = dns_records.records(alone, domain.domain, domain.name)
    click.echo(f"Create these DNS records for {name}:", err=True)
    click.echo(dns_records.bind_zone(records, domain.domain), nl=False, err=True)
    if seconds > 0:
        asyncio.run(wait_for(chosen, grown, name, seconds))


@member.command()
@click.argument("name", shell_complete=complete_members)
@shared(FILE, ENDPOINTS, CHANGES)
def remove(call: Invocation, name: str) -> None:
    """Remove a member from the cluster and the cluster file. Its data directory is renamed, not
    deleted.

    NAME may also be the ID of the member.
    """
    from etcdpilot.workflows.commands import command_changes
    from etcdpilot.workflows.members import member_edits

    chosen, name = choose_member(call, name)
    change = command_changes.member_remove(chosen, name)
    again = member_edits.adding_again(chosen.wanted, name) if chosen.owns_configuration else None
    if chosen.wanted.abilities.follows_manager:
        maintain(call, chosen, change)
        say(chosen.wanted.manager.after_removal(name).checked())
        return
    left_to_do = partial(external_member_output.removed_text, name, manager=chosen.manager)
    change_members(call, chosen, change, left_to_do, (name,))
    if again is not None and call.prints_text:
        say(Remedy("Its certificates had extra names. To add it again with them:", again))


@member.command()
@click.argument("name", shell_complete=complete_members)
@click.argument("place", metavar="[HOST]", required=False)
@shared(FILE, ENDPOINTS_OR_VIA, CHANGES)
@ALLOW_REDUCED_REDUNDANCY
@TOOLS_IMAGE
def replace(
    call: Invocation,
    name: str,
    place: str | None,
    reduced_redundancy: bool,
    tools_image: str,
) -> None:
    """Replace a member by an empty one of the same name, because its machine or data is lost, or to
    move it to HOST.

    HOST is the host of the replacement, if it is another machine. NAME may also be the ID of the
    member.
    """
    from etcdpilot.workflows.commands import command_changes

    chosen, name = choose_member(call, name)
    if chosen.pods and chosen.manager.owns_members and not place:
        from etcdpilot.console.repair.pod_replacement_output import replace_in_pods

        if replace_in_pods(call, chosen, name, tools_image):
            return
    change = command_changes.member_replace(
        chosen, name, place, allow_reduced_redundancy=reduced_redundancy
    )
    change_members(call, chosen, change, partial(external_member_output.replaced_text, name))


@member.command()
@click.argument("name", shell_complete=complete_members)
@click.argument("place", metavar="HOST")
@shared(FILE, ENDPOINTS_OR_VIA, CHANGES)
def update(call: Invocation, name: str, place: str) -> None:
    """Give a running member another address. The member list is updated first, then the member is
    restarted with the new address.

    NAME may also be the ID of the member. HOST may also be a peer URL, as for etcdctl.
    """
    from etcdpilot.workflows.commands import command_changes

    chosen, name = choose_member(call, name)
    change = command_changes.member_update(chosen, name, place)
    change_members(call, chosen, change, partial(external_member_output.moved_text, name))


@member.command()
@shared(FILE, ENDPOINTS, CHANGES)
def promote(call: Invocation) -> None:
    """Finish an interrupted `member add`: promote the learners once they have caught up."""
    from etcdpilot.workflows.commands import command_changes

    change_members(
        call,
        call.choose_cluster(),
        command_changes.member_promote(),
        external_member_output.promoted_text,
    )


@member.command("move-leader")
@click.argument("name", required=False, shell_complete=complete_members)
@shared(FILE, OUTPUT, ENDPOINTS, DRY_RUN)
def move_leader(call: Invocation, name: str | None) -> None:
    """Transfer the leadership to NAME, or else to any other voter. Does not edit the cluster
    file."""
    from etcdpilot.workflows.commands import command_changes

    terminal = Terminal(confirm_steps(yes=True), call.format, f"{name} is the leader already.")
    terminal.carry_out(call.choose_cluster(), command_changes.member_move_leader(name))


@member.command()
@click.argument("name", shell_complete=complete_members)
@shared(FILE, ENDPOINTS, CHANGES)
def stop(call: Invocation, name: str) -> None:
    """Stop a member for maintenance, unless the quorum needs it. A leader hands over first. It
    stays down until `member start`, even after a reboot."""
    from etcdpilot.workflows.commands import command_changes

    cluster = managed_cluster(call, "member stop")
    maintain(call, cluster, command_changes.member_stop(name), f"{name} is stopped already.")
    if call.prints_text:
        say(Remedy(f"{name} stays down until you run:", Command("member start {}", name)))


@member.command()
@click.argument(
    "names", metavar="NAME...", nargs=-1, required=True, shell_complete=complete_members
)
@shared(FILE, ENDPOINTS, CHANGES)
def start(call: Invocation, names: tuple[str, ...]) -> None:
    """Start a stopped member, and wait until it has caught up."""
    from etcdpilot.workflows.commands import command_changes

    maintain(call, managed_cluster(call, "member start"), command_changes.member_start(*names))


def managed_cluster(call: Invocation, command: str) -> Cluster:
    from etcdpilot.console.selecting.instead import instead_of

    cluster = call.choose_cluster()
    if cluster.owns_configuration:
        return cluster
    remedy = instead_of(command, cluster.manager, has_file=False)
    raise Refused("etcdpilot does not manage these hosts.", remedy=remedy, code="REF-010")


def choose_member(call: Invocation, name: str) -> tuple[Cluster, str]:
    """The cluster, and the name of the member, which the user may have given by its ID."""
    from etcdpilot.workflows.members.member_edits import name_of

    chosen = call.choose_cluster()
    require_records(chosen, UNKNOWN)
    return chosen, name_of(name, chosen)


def change_members(
    call: Invocation,
    chosen: Cluster,
    change: Change,
    left_to_do: Callable[[Status, int], str],
    removes: tuple[str, ...] = (),
) -> None:
    """`left_to_do`: on hosts that somebody else manages, by the status and the number of steps."""
    if chosen.owns_configuration:
        change_cluster(call, chosen, change, confirm_removals(removes, yes=call.yes))
        return
    terminal = Terminal(confirm_steps(yes=call.yes), call.format, skip_empty=True)
    outcome = terminal.carry_out(chosen, change)
    if outcome.status and (text := left_to_do(outcome.status, outcome.steps)):
        say(text)
    if outcome.status and not call.prints_text:
        for event in external_member_output.start_documents(outcome.status):
            click.echo(documents.line(event))
