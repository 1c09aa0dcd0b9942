"""`upgrade`: moves all members to another release of etcd, one at a time."""

from __future__ import annotations

import click

from etcdpilot.console.changes import change_cluster, confirm_removals
from etcdpilot.console.invocation import CHANGES, FILE, Invocation, shared


@click.command()
@click.argument("version", default="", metavar="VERSION")
@click.option(
    "--etcd-dir",
    "directories",
    multiple=True,
    help="Directory that contains etcd VERSION, or whose subdirectories contain it and the releases in between. Can be "
    "repeated. Needed if the present release comes from such a directory too.",
)
@click.option(
    "--drop-v2",
    is_flag=True,
    help="Delete the keys and users of the v2 API before etcd 3.6. Refused unless the value of each key is in v3, or in "
    "the file of --v2-export.",
)
@click.option(
    "--v2-export",
    metavar="FILE",
    default=None,
    type=click.Path(dir_okay=False),
    help="An export of the v2 keys, for --drop-v2.",
)
@shared(FILE, CHANGES)
def upgrade(
    call: Invocation,
    version: str,
    directories: tuple[str, ...],
    drop_v2: bool,
    v2_export: str | None,
) -> None:
    """Upgrade or downgrade every member to VERSION, one member at a time. Takes a snapshot first.

    VERSION 3.6, for example, means the newest 3.6 that etcdpilot knows. If etcd needs releases in
    between, they are installed first, each with its own plan. The v2 API stays on up to 3.5. If it
    has keys, the upgrade stops there, and says how to move them.
    """
    from etcdpilot.model.advice import Command
    from etcdpilot.model.etcd.versions import Version
    from etcdpilot.planning.commands.v2_store import V2Terms
    from etcdpilot.releases.shelf import shelf_of
    from etcdpilot.workflows.members import upgrade as workflow

    if v2_export and not drop_v2:
        raise click.UsageError("--v2-export needs --drop-v2.")
    chosen, shelf = call.select_cluster(), shelf_of(directories)
    wanted = chosen.wanted
    target = Version.parse(workflow.complete_release(version, wanted, shelf))
    way = workflow.upgrades(wanted, target, shelf)
    again = Command("upgrade {}", target).option("--etcd-dir", *directories)
    change = workflow.upgrade_through(wanted, way, shelf, V2Terms(again, drop_v2, v2_export or ""))
    later = [each for each in way if each != wanted.version]
    if len(later) > 1 and call.prints_text:
        first, *others = map(str, later)
        asks = "" if call.yes else " You are asked before each."
        stops = wanted.serves_v2 and workflow.passes_end_of_v2(wanted, target) and not drop_v2
        v2 = (
            " The v2 API stays on up to 3.5. If it has keys, the upgrade stops there."
            if stops
            else ""
        )
        click.echo(
            f"etcd {wanted.version} cannot be upgraded to {target} in one step. "
            f"The members go to {first} first, then to {', then to '.join(others)}.{asks}{v2}\n"
        )
    change_cluster(call, chosen, change, confirm_removals((), yes=call.yes))
