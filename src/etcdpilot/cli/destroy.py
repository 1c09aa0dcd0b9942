"""`destroy`: ends a cluster and frees its hosts."""

from __future__ import annotations

import asyncio
from copy import replace
from typing import TYPE_CHECKING

import click
from msgspec.structs import asdict

from etcdpilot.console import documents
from etcdpilot.console.changing.dialog import Terminal, cluster_and_place, confirm_name
from etcdpilot.console.changing.way_back_output import way_back_document
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.cluster_selection import (
    NoClusterFile,
)
from etcdpilot.console.selecting.invocation import DIFF, EVENTS, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.selecting.shared_options import yes_i_mean
from etcdpilot.console.shown_advice import say
from etcdpilot.console.text import wrapped
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.way_back import WayBack, by_restore
from etcdpilot.model.sentences import listed

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext
    from etcdpilot.workflows.members.cluster_removal import Destroyed


@click.command()
@click.argument("name", required=False)
@shared(FILE, OUTPUT, EVENTS, DIFF)
@yes_i_mean("Confirm with the name of the cluster, or with the address of --only-host.")
@flag("--yes", hidden=True)  # the answer names the option that it needs
@click.option(
    "--lost",
    "gone",
    multiple=True,
    metavar="MEMBER",
    help="A member whose machine is gone for good. Nothing is removed there. Can be repeated.",
)
@click.option(
    "--only-host",
    "host",
    metavar="HOST",
    help="Free only this host. Its member must have left the cluster.",
)
def destroy(
    call: Invocation, name: str | None, meant: str | None, gone: tuple[str, ...], host: str | None
) -> None:
    """Tear down a cluster and free its hosts for another one. NAME is a local cluster.

    The cluster can be brought back: its data and the state directory, with the CA keys and backups,
    are renamed, not deleted. Services, configuration, certificates and their keys are removed. The
    binaries of etcd are removed too, unless another service uses them.
    """
    from etcdpilot.workflows.members import cluster_removal

    if call.yes and meant is None:
        meant = ""
    if host is not None:
        free_host(call, name, host, meant)
        return
    chosen = call.select_named(name)
    nothing = f"No member of {chosen.wanted.name} runs."
    was_rehearsal = False

    def ask(context: ClusterContext, plan: Plan) -> None:
        from etcdpilot.workflows.state.lost_site import is_rehearsed

        nonlocal was_rehearsal
        was_rehearsal = is_rehearsed(context.wanted, context.state)
        confirm(context, meant)

    terminal = Terminal(ask, call.format, nothing)
    destroyed = asyncio.run(cluster_removal.destroy(chosen, frozenset(gone), terminal))
    if destroyed is None:
        return
    if call.wants_json:
        data = [asdict(each) for each in destroyed.data]
        state = destroyed.secret or (str(destroyed.state) if destroyed.state else None)
        ways = [way_back_document(each) for each in ways_back(destroyed, gone)]
        document = {"cluster": destroyed.cluster, "state": state, "data": data, "way_back": ways}
        click.echo(documents.line(document))
    else:
        ways_text = data_text(ways_back(destroyed, gone))
        say(Remedy(kept_text(destroyed), ways_text, schedule_text(destroyed)))
        if was_rehearsal:
            kept = "What was kept has the original's data and CA keys: protect it, or delete it."
            say(wrapped("! ", f"This was the rehearsal of {destroyed.cluster}. {kept}"))


def state_back(destroyed: Destroyed) -> Remedy:
    """Give the state its place again. A new cluster's state is never overwritten."""
    if destroyed.secret:
        return Remedy(*destroyed.way_back)
    before = str(destroyed.before)
    rename = Command.shell("test ! -e {} && mv {} {}", before, str(destroyed.state), before)
    return Remedy(rename, *destroyed.way_back)


def ways_back(destroyed: Destroyed, lost: tuple[str, ...]) -> list[WayBack]:
    """Data in volumes and in the state directory comes back with the state."""
    ways = [replace(by_restore(x, lost), before=state_back(destroyed)) for x in destroyed.given_up]
    if destroyed.secret or destroyed.contained:
        start = Command("repair") if destroyed.without_data else Command("apply")
        return [replace(each, restore=start) for each in ways]
    return ways


def data_text(ways: list[WayBack]) -> Remedy:
    lines: list[Advice | Command | None] = []
    for way in ways:
        if way.restore.verb == "restore":
            lines += ["Or restore it from its best copy:", way.before, way.restore]
        lines.append("A new cluster in its place can read the old data. " + way.for_keys)
    return Remedy(*lines)


def schedule_text(destroyed: Destroyed) -> Remedy:
    """How to remove what would still start etcdpilot regularly for this cluster."""
    lines: list[Advice | Command] = []
    moved = f"{destroyed.state}/cluster.yaml" if destroyed.contained else ""
    for unit, command in destroyed.timers:
        lines += [
            f"! This machine still has {unit}.timer, which would fail from now on. To remove it:",
            Command.recorded(command).plus("--remove").option("-f", moved),
        ]
    if cron_line := destroyed.cron_line:
        lines += [
            "! If your crontab has this line, delete it:  " + Command.shell("crontab -e"),
            f"    {cron_line}",
        ]
    return Remedy(*lines)


def free_host(call: Invocation, name: str | None, host: str, meant: str | None) -> None:
    """Free the host of a former member, while its cluster exists or after it was destroyed."""
    from etcdpilot.workflows.members import cluster_removal

    try:
        chosen = call.select_cluster(needs_hosts=False)
    except NoClusterFile:
        chosen = None
    if chosen is not None and chosen.wanted.pods is not None:
        raise Refused(
            f"The members of {chosen.wanted.name} run in pods, so there is no host to free.",
            remedy=Remedy("To delete the objects of members that have left:", Command("apply")),
            code="REF-010",
        )
    cluster = name or (chosen.wanted.name if chosen is not None else "")
    if not cluster:
        raise SpecError(
            f"The name of the cluster that {host} belonged to is missing.",
            remedy=Remedy("Add it:", Command("destroy NAME --only-host {}", host)),
        )

    def ask(context: ClusterContext, plan: Plan) -> None:
        question = f"This removes etcd of the cluster {cluster} from {host}. Its data is renamed. No other host is changed."
        refused = f"{host} was not freed. Nothing was changed."
        why = "This must be confirmed with the address of the host."
        confirm_name(context, meant, question=question, refused=refused, why=why, host=host)

    terminal = Terminal(ask, call.format, f"Nothing of {cluster} is installed on {host}.")
    freed = asyncio.run(cluster_removal.free_host(chosen, cluster, host, terminal))
    if freed is not None and call.prints_text:
        say("\n".join([f"{host} is free.", *kept_data(freed)]))


def confirm(context: ClusterContext, meant: str | None) -> None:
    name = context.wanted.name
    refused = f"{name} was not destroyed. Nothing was changed."
    why = "This must be confirmed with the name of the cluster."
    members, cluster = context.wanted.members, cluster_and_place(context)
    question = (
        f"This stops {cluster}, with all its members ({len(members)}), and frees their hosts. The "
        "data is kept under another name."
    )
    if context.wanted.pods is not None:
        question = f"This stops {cluster}, and deletes its pods and Services. Its volumes are kept."
    elif context.state.identity() is None:
        hosts = listed(tuple(member.host for member in members))
        question = f"This removes etcd of the cluster {name} from {hosts}. Members on other hosts keep running."
    confirm_name(context, meant, question=question, refused=refused, why=why)


def kept_in_kubernetes(destroyed: Destroyed) -> Advice:
    data = sorted(destroyed.data, key=lambda kept: kept.member)
    return Remedy(
        f"{destroyed.cluster} is stopped. All its volumes were kept, and so were the Secrets of clients:",
        *(f"  data of {each.member}: {each.path}" for each in data),
        f"  CA keys and journal: {destroyed.secret}",
        f"  backups: {destroyed.state}" if destroyed.state else "",
        Remedy("To bring the cluster back:", *destroyed.way_back, Command("apply"))
        if destroyed.known
        else "",
    )


def kept_text(destroyed: Destroyed) -> Advice:
    if destroyed.secret:
        return kept_in_kubernetes(destroyed)
    if not destroyed.known:
        return "\n".join([f"The hosts are free of {destroyed.cluster}.", *kept_data(destroyed)])
    free = "" if destroyed.contained else ", and its hosts are free"
    if destroyed.still_installed:
        free = f", and its hosts are free, except {listed(tuple(destroyed.still_installed))}"
    lines: list[Advice | Command] = [
        f"{destroyed.cluster} is stopped{free}. These files were kept:"
    ]
    lines += kept_data(destroyed)
    what = (
        "data, certificates and backups" if destroyed.contained else "CA keys, journal and backups"
    )
    if destroyed.way_back:
        lines.append("  CA keys and journal: in the state store, as an earlier version")
        what = "data and backups" if destroyed.contained else "backups"
    if destroyed.contained and destroyed.without_data:
        what = f"any remaining {what}"
    lines.append(wrapped("  ", f"{what}: {destroyed.state}    (previously {destroyed.before})"))
    lines.append(way_back(destroyed))
    for host in destroyed.still_installed:
        lines += [
            f"! etcd is still installed on {host}, which could not be reached. If it comes back, free it:",
            Command("destroy {} --only-host {}", destroyed.cluster, host),
        ]
    return Remedy(*lines)


def way_back(destroyed: Destroyed) -> Remedy:
    rename = "give its members' data and its state directory their previous names"
    if destroyed.contained:
        rename = "give this directory its previous name"
    if destroyed.contained and not destroyed.without_data:
        return Remedy("To bring the cluster back:", state_back(destroyed), Command("apply"))
    if not destroyed.without_data:
        how = f"To bring the cluster back, {rename}, and run:"
        return Remedy(how, *destroyed.way_back, Command("apply"))
    return Remedy(
        f"! The data of {listed(destroyed.without_data)} was not kept: its files were already deleted.",
        f"The cluster can only come back from another member's data or a backup. For that, {rename}, and run:",
        *destroyed.way_back,
        Command("repair"),
    )


def kept_data(destroyed: Destroyed) -> list[str]:
    lines = []
    for each in sorted(destroyed.data, key=lambda kept: kept.member):
        what = "snapshots" if each.before == destroyed.snapshots else "data"
        if what == "data" and each.member in destroyed.without_data:
            what = "remaining files"
        where = f"{each.path}    (on {each.host}; previously {each.before})"
        lines.append(wrapped("  ", f"{what} of {each.member}: {where}"))
    before = (each.before for each in destroyed.data if each.before != destroyed.snapshots)
    places = dict.fromkeys(f"{path}.aside-*" for path in before)
    if places:
        older = "data that a restore or a replacement had put aside, if any, on the same hosts: "
        lines.append(wrapped("  ", older + ", ".join(places)))
    return lines
