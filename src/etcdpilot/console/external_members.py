"""`member …` for external clusters: each command changes the member list, and prints what to do on
the hosts."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

import click

from etcdpilot.console.dialog import Format, Terminal, confirm_steps, format_of
from etcdpilot.console.endpoints import ExternalCluster, carry_out_on
from etcdpilot.console.status import summary
from etcdpilot.libs.identifiers import plain_hex

if TYPE_CHECKING:
    from etcdpilot.model.status import MemberRow, Status
    from etcdpilot.workflows.execute import Outcome, Planner
    from etcdpilot.workflows.opening import LockedContext


def add(chosen: ExternalCluster, name: str, host: str | None, *, yes: bool, events: bool) -> None:
    from etcdpilot.workflows import external_members

    done = carry_out(
        chosen,
        f"member add {name}",
        lambda context: external_members.join(context, name, host),
        yes=yes,
        events=events,
    )
    print_next_step(done, name, f"{name} is a voting member already.")


def substitute(
    chosen: ExternalCluster, name: str, host: str | None, *, yes: bool, events: bool
) -> None:
    from etcdpilot.workflows import external_members

    done = carry_out(
        chosen,
        f"member replace {name}",
        lambda context: external_members.substitute(context, name, host),
        yes=yes,
        events=events,
        record=lambda context: external_members.note_replaced(context, name),
    )
    idle = (
        f"{name} answers, so it is not replaced. To move it to another host, add a member with another name there,\n"
        f"and then remove {name}."
    )
    print_next_step(done, name, idle)


def remove(chosen: ExternalCluster, name: str, *, yes: bool, events: bool) -> None:
    from etcdpilot.workflows import external_members

    done = carry_out(
        chosen,
        f"member remove {name}",
        lambda context: external_members.leave(context, name),
        yes=yes,
        events=events,
    )
    if done is not None and done.status is not None:
        click.echo(summary(done.status))
        click.echo(
            f"The etcd of {name} ends by itself. Disable its service. Rename its data directory before it joins again."
        )
        click.echo(client_urls(done.status))


def promote(chosen: ExternalCluster, *, yes: bool, events: bool) -> None:
    from etcdpilot.workflows import external_members

    done = carry_out(chosen, "member promote", external_members.promote, yes=yes, events=events)
    if done is not None and done.status is not None:
        click.echo(summary(done.status) if done.steps else "There is no learner.")


def update(chosen: ExternalCluster, name: str, host: str, *, yes: bool, events: bool) -> None:
    from etcdpilot.workflows import external_members

    done = carry_out(
        chosen,
        f"member update {name}",
        lambda context: external_members.move(context, name, host),
        yes=yes,
        events=events,
    )
    row = row_of(done, name)
    if row is not None:
        url = ",".join(row.peer_urls)
        click.echo(
            f"The other members look for {name} at {url} now. Restart its etcd there, with these options:\n"
            f"    --initial-advertise-peer-urls={url}  --listen-peer-urls={url}\n"
            "Change its client URLs too, if they contain the old address."
        )


def carry_out(
    chosen: ExternalCluster,
    command: str,
    plan: Planner,
    *,
    yes: bool,
    events: bool,
    record: Callable[[LockedContext], None] | None = None,
) -> Outcome | None:
    """None if the output is for a program. `record` is called before the first step."""
    from etcdpilot.workflows.execute import Change, record_nothing

    output = format_of("", events=events)
    terminal = Terminal(confirm_steps(yes=yes), output, skip_empty=True)
    outcome = asyncio.run(
        carry_out_on(chosen, Change(command, plan=plan, record=record or record_nothing), terminal)
    )
    return outcome if output is Format.TEXT else None


def row_of(done: Outcome | None, name: str) -> MemberRow | None:
    """`name` may also be an ID."""
    rows = done.status.members if done is not None and done.status is not None else ()
    number = plain_hex(name)
    return next(
        (row for row in rows if row.name == name or plain_hex(row.id or "") == number), None
    )


def client_urls(status: Status) -> str:
    urls = ",".join(url for row in status.members for url in row.client_urls)
    return f"Programs that use this cluster need its client URLs:\n    {urls}"


def print_next_step(done: Outcome | None, name: str, idle: str) -> None:
    """Print how to start the new member, if it does not run yet. `idle`: the text if nothing was
    done."""
    if done is None or done.status is None:
        return
    row, status = row_of(done, name), done.status
    if row is None or row.state != "added":
        click.echo(f"{summary(status)}\n{client_urls(status)}" if done.steps else idle)
        return
    from etcdpilot.rendering.joining import Newcomer, start_instructions

    other = next(each for each in status.members if each.client_urls and each.peer_urls)
    peers = {each.name: each.peer_urls for each in status.members}
    new = Newcomer(
        name,
        row.peer_urls[0],
        peers,
        other.client_urls[0],
        other.peer_urls[0],
        status.version or "",
    )
    click.echo("\n" + "\n".join(start_instructions(new)))
    click.echo("\nWhen it runs, run the same command again: it gives the new member its vote.")
