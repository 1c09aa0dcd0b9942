"""`recover data`: writes a sound snapshot from damaged data."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from etcdpilot.console import documents
from etcdpilot.console.invocation import FILE, OUTPUT, Invocation, shared

NEW_FILE = click.Path(dir_okay=False, path_type=Path)


@click.command()
@shared(FILE, OUTPUT)
@click.argument("path", type=click.Path(path_type=Path, readable=False))
@click.option(
    "--out", required=True, type=NEW_FILE, help="The snapshot to write. It must not exist."
)
@click.option(
    "--base",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="An older backup of the same cluster. With the WAL, it can replace all that is damaged.",
)
@click.option(
    "--wal-dir",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="The WAL of the member, if it is not in PATH.",
)
@click.option(
    "--keys",
    type=NEW_FILE,
    help="List every key as certain or doubtful in this file, as JSON lines.  [default: OUT.keys.jsonl, if a key is doubtful]",
)
@click.option(
    "--committed-only",
    is_flag=True,
    help="Leave out entries without a commit mark in the WAL. They may have been acknowledged.",
)
def data(
    call: Invocation,
    path: Path,
    out: Path,
    base: Path | None,
    wal_dir: Path | None,
    keys: Path | None,
    committed_only: bool,
) -> None:
    """Write a sound snapshot from a damaged data directory or database file, using its intact pages
    and its WAL. Needs no cluster and no etcd, and never changes PATH.

    Says what is damaged, which keys are certain, and which revisions are lost. Exits with 1 if the
    snapshot was written, but may lack something.
    """
    from etcdpilot.console.salvage import salvaged_file_document, salvaged_file_text
    from etcdpilot.workflows.salvaging import SalvageOrder, salvage_to_file

    saved = salvage_to_file(SalvageOrder(path, out, base, wal_dir, keys, not committed_only))
    click.echo(
        documents.dump(salvaged_file_document(saved))
        if call.wants_json
        else salvaged_file_text(saved)
    )
    sys.exit(0 if saved.result.is_complete else 1)
