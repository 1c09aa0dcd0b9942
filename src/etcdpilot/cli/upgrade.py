"""`upgrade`: moves all members to another release of etcd, one at a time."""

from __future__ import annotations

import click

from etcdpilot.console.changes import change_cluster, confirm_removals
from etcdpilot.console.invocation import CHANGES, FILE, Invocation, shared


@click.command()
@click.argument("version", default="", metavar="VERSION")
@click.option(
    "--etcd-dir",
    default=None,
    help="Directory that contains etcd VERSION. Needed if the present release comes from such a directory too.",
)
@shared(FILE, CHANGES)
def upgrade(call: Invocation, version: str, etcd_dir: str | None) -> None:
    """Upgrade or downgrade every member to VERSION, one member at a time. Takes a snapshot first.

    VERSION 3.6, for example, means the newest 3.6 that etcdpilot knows. If etcd needs releases in
    between, they are installed first, each with its own plan.
    """
    from etcdpilot.model.etcd.versions import Version
    from etcdpilot.workflows.upgrade import complete_release, upgrade_through, upgrades

    chosen = call.select_cluster()
    version = complete_release(version, chosen.wanted, etcd_dir)
    question = confirm_removals((), yes=call.yes)
    way = upgrades(chosen.wanted, Version.parse(version), etcd_dir)
    later = [each for each in way if each != chosen.wanted.version]
    if len(later) > 1 and call.prints_text:
        first, *others = map(str, later)
        asks = "" if call.yes else " You are asked before each."
        click.echo(
            f"etcd {chosen.wanted.version} cannot be upgraded to {version} in one step. "
            f"The members go to {first} first, then to {', then to '.join(others)}.{asks}\n"
        )
    change_cluster(call, chosen, upgrade_through(way, etcd_dir), question)
