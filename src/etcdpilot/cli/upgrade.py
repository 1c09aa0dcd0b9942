"""`upgrade`: moves all members to another release of etcd, one at a time."""

from collections.abc import Sequence
from functools import partial
from typing import Any

import click

from etcdpilot.console.changing.terminal_changes import change_cluster, confirm_removals
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.invocation import CHANGES, FILE, Invocation, shared
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import ClusterSpec


@click.command()
@click.argument("version", default="", metavar="VERSION")
@click.option(
    "--etcd-dir",
    multiple=True,
    help="Directory that contains etcd VERSION, or whose subdirectories contain it and the releases in between. Can be "
    "repeated. Needed if the present release comes from such a directory too.",
)
@flag(
    "--drop-v2",
    help="Delete the keys and users of the v2 API before etcd 3.6. Refused unless the value of each key is in v3, or in "
    "the file of --v2-export.",
)
@click.option(
    "--v2-export",
    metavar="FILE",
    type=click.Path(dir_okay=False),
    help="An export of the v2 keys, for --drop-v2.",
)
@shared(FILE, CHANGES)
def upgrade(call: Invocation, version: str, drop_v2: bool, **options: Any) -> None:
    """Upgrade or downgrade every member to VERSION, one member at a time. Takes a snapshot first.

    VERSION 3.6, for example, means the newest 3.6 that etcdpilot knows. If etcd needs releases in
    between, they are installed first, each with its own plan. The v2 API stays on up to 3.5. If it
    has keys, the upgrade stops there, and says how to move them.
    """
    from etcdpilot.workflows.commands import command_changes

    if options["v2_export"] and not drop_v2:
        raise click.UsageError("--v2-export needs --drop-v2.")
    cluster = call.select_cluster()
    show = partial(announce_way, call, cluster.wanted, drop_v2=drop_v2)
    change = command_changes.upgrade(cluster, version, drop_v2=drop_v2, show=show, **options)
    change_cluster(call, cluster, change, confirm_removals((), yes=call.yes))


def announce_way(
    call: Invocation, wanted: ClusterSpec, way: Sequence[Version], *, drop_v2: bool
) -> None:
    """Name the releases in between, if there are any."""
    from etcdpilot.workflows.members.release_change import passes_end_of_v2

    later = [str(each) for each in way if each != wanted.version]
    if len(later) < 2 or not call.prints_text:
        return
    text = (
        f"etcd {wanted.version} cannot be upgraded to {way[-1]} in one step. "
        f"The members go to {later[0]} first, then to {', then to '.join(later[1:])}."
    )
    if not call.yes:
        text += " You are asked before each."
    if wanted.serves_v2 and passes_end_of_v2(wanted, way[-1]) and not drop_v2:
        text += " The v2 API stays on up to 3.5. If it has keys, the upgrade stops there."
    click.echo(f"{text}\n")
