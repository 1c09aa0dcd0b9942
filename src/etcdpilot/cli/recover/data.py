"""`recover data`: salvages damaged data, of a whole cluster or into a snapshot."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Mapping
from contextlib import nullcontext
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console.groups import flag
from etcdpilot.console.recovery.recoveries import RECOVERY, recover_cluster
from etcdpilot.console.recovery.salvage_output import salvaged_file_document, salvaged_file_text
from etcdpilot.console.recovery.store_selection import Finder, is_on_member
from etcdpilot.console.selecting.invocation import (
    DIFF,
    ENDPOINTS,
    EVENTS,
    FILE,
    OUTPUT,
    Invocation,
    shared,
)
from etcdpilot.console.selecting.shared_options import TOOLS_FOR_COPIES
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.reports.salvaged_copies import RECOVER_DATA
from etcdpilot.workflows.context.dry_run import end_if_dry

if TYPE_CHECKING:
    from etcdpilot.workflows.backup.salvage import SalvagedFile, SalvageOrder

NEW_FILE = click.Path(dir_okay=False, path_type=Path)


@click.command()
@shared(FILE, OUTPUT)
@click.argument("path", type=click.Path(path_type=Path, readable=False), required=False)
@click.option("--out", type=NEW_FILE, help="With PATH: the snapshot to write. It must not exist.")
@click.option(
    "--base",
    metavar="FILE|NAME|latest",
    help="An older backup of the same cluster. With the WAL, it can replace all that is damaged.  "
    "[default without PATH: the newest backup]",
)
@click.option(
    "--wal-dir",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="With PATH: the WAL of the member, if it is elsewhere.",
)
@click.option(
    "--key-list",
    "keys",
    type=NEW_FILE,
    help="With PATH: list every key as certain or doubtful in this file, as JSON lines.  "
    "[default: OUT.keys.jsonl, if a key is doubtful]",
)
@flag(
    "--committed-only",
    help="With PATH: leave out entries without a commit mark in the WAL. They may have been acknowledged.",
)
@TOOLS_FOR_COPIES
@shared(RECOVERY, EVENTS, DIFF, ENDPOINTS)
def data(
    call: Invocation,
    path: Path | None,
    out: Path | None,
    base: str | None,
    wal_dir: Path | None,
    keys: Path | None,
    committed_only: bool,
    lost: tuple[str, ...],
    member: str | None,
    accept_data_loss: bool,
    keep_revisions: bool,
    without_auth: bool,
    meant: str | None,
) -> None:
    """Salvage damaged data, using its intact pages and its WAL. Shows what is damaged, which keys
    are certain, and which revisions are lost.

    Without PATH, examines copies of the data of all members, and restores the cluster from the best
    result. The old data is renamed. Refused if enough members can still form a quorum.

    PATH is a kept copy, a data directory or a database file, also in an archive. The result is
    written to --out as a snapshot. That needs no etcd, and never changes PATH. Exits with 1 if the
    snapshot was written, but may lack something.
    """
    of_file = {
        "--out": out,
        "--wal-dir": wal_dir,
        "--key-list": keys,
        "--committed-only": committed_only,
    }
    of_cluster = {
        "--lost": lost,
        "--member": member,
        "--keep-revisions": keep_revisions,
        "--without-auth": without_auth,
    }
    if path is None:
        from etcdpilot.workflows.backup.restore_plans import RestoreOptions

        if call.external.is_named:
            raise SpecError(
                "Without a cluster file, this command needs PATH or the name of a kept copy.",
                remedy=Remedy("To recover the whole cluster:", Command("repair")),
            )
        refuse_options(of_file, "needs PATH, the data to read")
        options = RestoreOptions(
            RECOVER_DATA, lost, keep_revisions, accept_data_loss, without_auth=without_auth
        )
        recover_cluster(call, options, member, meant, base)
        return
    from etcdpilot.workflows.backup.salvage import SalvageOrder

    refuse_options(of_cluster, "is for the members of a cluster, and cannot be used with PATH")
    if out is None:
        raise SpecError(
            "The option --out is missing: where should the snapshot be written?",
            remedy=Remedy(Command("recover data {} --out salvaged.db", path, again=True)),
        )
    end_if_dry(f"Would salvage {path} into {out}.")
    order = SalvageOrder(path, out, None, wal_dir, keys, not committed_only)
    saved = asyncio.run(to_file(call, order, base))
    call.print_report(salvaged_file_document(saved), salvaged_file_text(saved))
    sys.exit(0 if saved.result.is_complete else 1)


def refuse_options(given: Mapping[str, object], why: str) -> None:
    for name in (name for name, value in given.items() if value):
        raise SpecError(f"The option {name} {why}.")


async def to_file(call: Invocation, order: SalvageOrder, base: str | None) -> SalvagedFile:
    from etcdpilot.workflows.backup.salvage import salvage_unpacked

    finder = Finder(call.file, call.state, None, call.external)
    name = str(order.path)
    async with (
        finder.snapshot(base) if base else nullcontext() as backup,
        finder.kept_data(name) if is_on_member(name) else nullcontext() as kept,
    ):
        if backup is not None and not backup.path.exists():
            raise SpecError(f"The snapshot {backup.name} does not exist.")
        order = replace(order, path=kept.path) if kept else order
        return await salvage_unpacked(
            replace(order, base=backup.path if backup else None), finder.keyring, name
        )
