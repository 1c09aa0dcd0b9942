"""`member …`: each command edits the cluster file, keeping its comments, and carries the change
out."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING

import click

from etcdpilot.cli.status import look_at_status
from etcdpilot.console import documents, external_members
from etcdpilot.console.advice import say
from etcdpilot.console.changes import carry_out, confirm_removals
from etcdpilot.console.completion import complete_members
from etcdpilot.console.dialog import Terminal, confirm_steps, format_of
from etcdpilot.console.endpoints import (
    ExternalCluster,
    carry_out_on,
    choose_cluster,
    with_endpoints,
)
from etcdpilot.console.groups import RenamedOption, Verbs
from etcdpilot.console.options import ALLOW_REDUCED_REDUNDANCY, DIFF, EVENTS, YES, waived
from etcdpilot.console.selecting import SelectedCluster, require_records, with_file, with_output
from etcdpilot.console.text import columns
from etcdpilot.files.reading import read_text
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.cluster import ClusterSpec, Discovery, Dns, MemberSpec
from etcdpilot.model.errors import SpecError

if TYPE_CHECKING:
    from etcdpilot.model.plans import Plan
    from etcdpilot.workflows.opening import ClusterContext

DEFAULT_PEER_PORT = 2380
UNKNOWN = "The members of this cluster are not known here."


def name_of(name: str, chosen: SelectedCluster) -> str:
    """The name of the member if `name` is its ID, as etcdctl prints it. Otherwise `name` itself."""
    from etcdpilot.state.directory import StateFolder

    identity = StateFolder(chosen.state).identity()
    if name in chosen.wanted.names or identity is None:
        return name
    return identity.name_of(name)


def host_and_port(place: str) -> tuple[str, int | None]:
    """Split HOST, which is a name, an address or a peer URL. Only URLs have a port."""
    if "://" not in place:
        return place, None
    try:
        url = MemberUrl.parse(place)
    except ValueError as error:
        raise SpecError(f"{place} is not a peer URL.", why=f"{error}.") from error
    return url.host, url.port


def peer_ports(member: MemberSpec) -> set[int]:
    return {MemberUrl.parse(url).port for url in member.advertise_peer_urls}


@click.group(cls=Verbs)
def member() -> None:
    """Add, remove, replace, move and list members."""


@member.command("list")
@with_file
@with_output
@with_endpoints
def list_(file: str | None, state: str | None, output: str, external: ExternalCluster) -> None:
    """List the members with their IDs and URLs, and show which one leads."""
    status = asyncio.run(look_at_status(choose_cluster(file, state, external), external))
    if output == "json":
        click.echo(json.dumps(documents.status_document(status)["members"], indent=2))
        return
    rows = [
        (
            row.name,
            row.id or "?",
            "leader" if row.is_leader else row.state,
            ",".join(row.peer_urls),
            ",".join(row.client_urls),
        )
        for row in status.members
    ]
    click.echo(columns(("name", "id", "state", "peer URLs", "client URLs"), rows))


@member.command()
@click.argument("name")
@click.argument("host", required=False)
@with_file
@with_endpoints
@YES
@EVENTS
@DIFF
@click.option(
    "--client-port", type=click.IntRange(1, 65535), default=None, help="Port for clients."
)
@click.option(
    "--peer-port", type=click.IntRange(1, 65535), default=None, help="Port for the other members."
)
@click.option(
    "--extra-name",
    "extra_names",
    multiple=True,
    metavar="NAME",
    help="Another name or address for its certificates. Can be repeated.",
)
@click.option(
    "--wait",
    "--wait-for-dns",
    "wait_for_dns",
    cls=RenamedOption,
    default=0.0,
    metavar="SECONDS",
    help="If the members find each other through DNS: how long to wait for the new records.",
)
def add(
    name: str,
    host: str | None,
    file: str | None,
    state: str | None,
    external: ExternalCluster,
    yes: bool,
    events: bool,
    client_port: int | None,
    peer_port: int | None,
    extra_names: tuple[str, ...],
    wait_for_dns: float,
) -> None:
    """Add a member on HOST. It joins as a learner and is promoted once it has caught up.

    If you only write an address, the member gets the next free name.

    HOST is a name, an address, or a peer URL as etcdctl takes it. If etcdpilot does not manage the
    hosts, it prints what to start there. Start it, then run the same command again.
    """
    from etcdpilot.workflows import members

    chosen = choose_cluster(file, state, external)
    if isinstance(chosen, ExternalCluster):
        if client_port or peer_port or extra_names:
            raise SpecError(
                "--client-port, --peer-port and --extra-name need hosts that etcdpilot manages.",
                remedy="To choose a port, write HOST as a peer URL, such as https://10.0.1.13:2380.",
            )
        external_members.add(chosen, name, host, yes=yes, events=events)
        return
    is_new = host is None and name not in chosen.wanted.names
    if is_new and chosen.wanted.abilities.needs_host and is_address_or_domain(name):
        host, name = name, name_on(name, chosen.wanted)
    if host is not None:
        host, port = host_and_port(host)
        if port != DEFAULT_PEER_PORT:
            peer_port = peer_port or port
    if isinstance(chosen.wanted.bootstrap, Discovery):
        click.echo(
            f"{name} gets the list of members from the cluster; the discovery token is not used.",
            err=True,
        )
    if isinstance(chosen.wanted.bootstrap, Dns):
        from etcdpilot.cli.dns import print_new_records
        from etcdpilot.state.directory import StateFolder
        from etcdpilot.workflows.execute import CurrentFile

        current = CurrentFile(
            chosen.file, read_text(chosen.file), chosen.wanted, StateFolder(chosen.state)
        )
        print_new_records(
            chosen,
            members.with_member(current, name, host, client_port, peer_port),
            name,
            wait_for_dns,
        )
    change = members.add(name, host, client_port, peer_port, extra_names)
    carry_out(chosen, change, confirm_removals((), yes=yes), format_of("", events=events))


def is_address_or_domain(text: str) -> bool:
    return "." in text or ":" in text


def name_on(place: str, wanted: ClusterSpec) -> str:
    """The name of the member on this host, which an interrupted run may have added; else the next
    free one."""
    from etcdpilot.workflows.migrating import next_name

    host, _ = host_and_port(place)
    there = (member.name for member in wanted.members if member.host == host)
    return next(there, None) or next_name(wanted.names)


@member.command()
@click.argument("name", shell_complete=complete_members)
@with_file
@with_endpoints
@YES
@EVENTS
@DIFF
def remove(
    name: str,
    file: str | None,
    state: str | None,
    external: ExternalCluster,
    yes: bool,
    events: bool,
) -> None:
    """Remove a member from the cluster and the cluster file. Its data directory is renamed, not
    deleted.

    NAME may also be the ID of the member.
    """
    from etcdpilot.workflows import members

    chosen = choose_cluster(file, state, external)
    if isinstance(chosen, ExternalCluster):
        external_members.remove(chosen, name, yes=yes, events=events)
        return
    require_records(chosen, UNKNOWN)
    name = name_of(name, chosen)
    old = next((each for each in chosen.wanted.members if each.name == name), None)
    question = confirm_removals((name,), yes=yes)
    carry_out(chosen, members.remove(name), question, format_of("", events=events))
    if old is not None and old.extra_names and not events:
        say(
            Remedy(
                "Its certificates had extra names. To add it again with them:",
                Command("member add {} {}", name, old.host).option(
                    "--extra-name", *old.extra_names
                ),
            )
        )


@member.command()
@click.argument("name", shell_complete=complete_members)
@click.argument("place", metavar="[HOST]", required=False)
@click.option("--host", default=None, help="The same as HOST.")
@with_file
@with_endpoints
@YES
@EVENTS
@DIFF
@ALLOW_REDUCED_REDUNDANCY
def replace(
    name: str,
    place: str | None,
    host: str | None,
    file: str | None,
    state: str | None,
    external: ExternalCluster,
    yes: bool,
    events: bool,
    reduced_redundancy: bool,
) -> None:
    """Replace a member by an empty one of the same name, because its machine or data is lost, or to
    move it to HOST.

    HOST is the host of the replacement, if it is another machine. NAME may also be the ID of the
    member.
    """
    from etcdpilot.workflows import members

    host = host or place
    chosen = choose_cluster(file, state, external)
    if isinstance(chosen, ExternalCluster):
        external_members.substitute(chosen, name, host, yes=yes, events=events)
        return
    require_records(chosen, UNKNOWN)
    change = members.replace(
        name_of(name, chosen), host, waived(reduced_redundancy=reduced_redundancy)
    )
    carry_out(chosen, change, confirm_removals((), yes=yes), format_of("", events=events))


@member.command()
@click.argument("name", shell_complete=complete_members)
@click.argument("address", metavar="HOST", required=False)
@click.option("--host", default=None, help="The same as HOST.")
@with_file
@with_endpoints
@YES
@EVENTS
@DIFF
def update(
    name: str,
    address: str | None,
    host: str | None,
    file: str | None,
    state: str | None,
    external: ExternalCluster,
    yes: bool,
    events: bool,
) -> None:
    """Give a running member another address. The member list is updated first, then the member is
    restarted with the new address.

    NAME may also be the ID of the member. HOST may also be a peer URL, as for etcdctl.
    """
    from etcdpilot.workflows import members

    chosen, wanted = choose_cluster(file, state, external), host or address
    if wanted is None:
        raise SpecError(
            "The new address is missing.",
            remedy=Remedy("Add it:", Command("member update {} HOST", name)),
        )
    if isinstance(chosen, ExternalCluster):
        external_members.update(chosen, name, wanted, yes=yes, events=events)
        return
    require_records(chosen, UNKNOWN)
    name = name_of(name, chosen)
    new_host, port = host_and_port(wanted)
    if (
        port is not None
        and name in chosen.wanted.names
        and port not in peer_ports(chosen.wanted.member(name))
    ):
        raise SpecError(
            f"`member update` only changes the host of a member, but {wanted} has another port too.",
            remedy=Remedy(
                f"Write `peer-port: {port}` for {name} in {chosen.file}, and run:", Command("apply")
            ),
        )
    question = confirm_removals((), yes=yes)
    carry_out(chosen, members.move(name, new_host), question, format_of("", events=events))


@member.command()
@with_file
@with_endpoints
@YES
@EVENTS
@DIFF
def promote(
    file: str | None, state: str | None, external: ExternalCluster, yes: bool, events: bool
) -> None:
    """Finish an interrupted `member add`: promote the learners once they have caught up."""
    from etcdpilot.workflows.execute import Change

    chosen = choose_cluster(file, state, external)
    if isinstance(chosen, ExternalCluster):
        external_members.promote(chosen, yes=yes, events=events)
        return
    question = confirm_removals((), yes=yes)
    carry_out(
        chosen,
        Change("member promote"),
        question,
        format_of("", events=events),
    )


@member.command("move-leader")
@click.argument("name", required=False, shell_complete=complete_members)
@with_file
@with_endpoints
def move_leader(
    name: str | None, file: str | None, state: str | None, external: ExternalCluster
) -> None:
    """Hand the leadership to NAME. Without NAME, any other voter gets it. Does not edit the cluster
    file."""
    from etcdpilot.workflows import operations
    from etcdpilot.workflows.execute import Change, Goal

    async def plan(context: ClusterContext) -> Plan:
        if name is not None and name not in context.wanted.names:
            raise SpecError(
                f"There is no member {name}.",
                remedy=Remedy("To see the members:", Command("member list")),
            )
        return await operations.move_leader(context, name)

    change = Change("member move-leader", plan=plan, goal=Goal.KEEP_HEALTHY)
    terminal = Terminal(confirm_steps(yes=True), nothing=f"{name} is the leader already.")
    asyncio.run(carry_out_on(choose_cluster(file, state, external), change, terminal))
