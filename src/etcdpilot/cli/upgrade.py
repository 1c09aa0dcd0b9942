"""`upgrade`: moves all members to another release of etcd, one at a time."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import click

from etcdpilot.console.changes import carry_out, confirm_removals
from etcdpilot.console.dialog import format_of
from etcdpilot.console.options import DIFF, EVENTS, YES
from etcdpilot.console.selecting import select_cluster, with_file
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError

if TYPE_CHECKING:
    from etcdpilot.model.cluster import ClusterSpec


@click.command()
@click.argument("version", default="", metavar="VERSION")
@click.option(
    "--etcd-dir",
    default=None,
    help="Directory that contains etcd VERSION. Needed if the present release comes from such a directory too.",
)
@with_file
@YES
@EVENTS
@DIFF
def upgrade(
    version: str, etcd_dir: str | None, file: str | None, state: str | None, yes: bool, events: bool
) -> None:
    """Upgrade or downgrade every member to VERSION, one member at a time. Takes a snapshot first.

    VERSION 3.6, for example, means the newest 3.6 that etcdpilot knows. If etcd needs releases in
    between, they are installed first, each with its own plan.
    """
    from etcdpilot.model.versions import Version
    from etcdpilot.workflows.upgrade import upgrade_through, upgrades

    chosen = select_cluster(file, state)
    version = complete_release(version, chosen.wanted, etcd_dir)
    question = confirm_removals((), yes=yes)
    way = upgrades(chosen.wanted, Version.parse(version), etcd_dir)
    later = [each for each in way if each != chosen.wanted.version]
    if len(later) > 1 and not events:
        first, *others = map(str, later)
        asks = "" if yes else " You are asked before each."
        click.echo(
            f"etcd {chosen.wanted.version} cannot be upgraded to {version} in one step. "
            f"The members go to {first} first, then to {', then to '.join(others)}.{asks}\n"
        )
    carry_out(chosen, upgrade_through(way, etcd_dir), question, format_of("", events=events))


def complete_release(text: str, wanted: ClusterSpec, directory: str | None) -> str:
    """The release itself, or for `3.6` the one in `directory`, or the newest one that is known.
    Raises SpecError for anything else."""
    from etcdpilot.model.releases import NEWEST, RECOMMENDED
    from etcdpilot.releases.local_binaries import named

    if re.fullmatch(r"\d+\.\d+\.\d+", text):
        return text
    lines = {f"{major}.{minor}": newest for (major, minor), newest in RECOMMENDED.items()}
    found = lines.get(text)
    if found is None:
        newest = (Command("upgrade {}", each) for each in sorted(NEWEST))
        raise SpecError(
            f"{text!r} is not a known release of etcd." if text else "Name the release to install.",
            why=f"The cluster file of {wanted.name} has etcd {wanted.version}."
            if wanted.version
            else "",
            remedy=Remedy("These are the newest releases:", *newest),
        )
    if directory is not None and (there := named(directory).version).line == found.line:
        return str(there)
    if wanted.version is not None and wanted.version.line == found.line:
        return str(max(found, wanted.version))
    return str(found)
