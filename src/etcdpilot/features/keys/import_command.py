"""`kv import`: checks a whole export, saves the keys that it replaces, and writes it."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console import documents
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.invocation import DRY_RUN
from etcdpilot.console.shown_advice import say, warn
from etcdpilot.console.text import clean
from etcdpilot.features.keys.arguments import KeyCluster, of_cluster
from etcdpilot.features.keys.export_commands import API
from etcdpilot.features.keys.undo_command import ACCEPT_UNSAVED, UNSAVED, way_back
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.units import plural
from etcdpilot.workflows.context.dry_run import IS_DRY_RUN, DryRunEnded

if TYPE_CHECKING:
    from etcdpilot.features.keys.export_files import ExportFile
    from etcdpilot.workflows.keys.writes import Imported, KeyImport

INCOMPLETE = "--allow-incomplete"
TYPABLE = re.compile(rb"(?!-)[ -~]*|")  # the beginning of a key that can be an argument


@click.command(name="import")
@of_cluster
@click.argument("source", metavar="FILE|-", type=click.Path(dir_okay=False, allow_dash=True))
@flag("--resume", help="Write only keys that are missing or differ.")
@flag("--only-missing", help="Keep the value of every key that exists.")
@flag("--leases", help="Grant new leases for keys that had one, or a TTL of v2.")
@flag(INCOMPLETE, help="Import an export that was cut off, or from which lines were removed.")
@ACCEPT_UNSAVED
@API(help="With v2, write the keys to etcd's old API, with their directories and TTLs.")
@DRY_RUN
def import_(where: KeyCluster, source: str, api: str, **options: bool) -> None:
    """Write the keys of an export, or of several that were joined. To bring back deleted keys, use
    --only-missing. Without it, all keys get their old values again, even if they were changed
    later. It checks the whole export and saves the keys that it replaces before its first write.
    After an interruption, run the same command again with --resume."""
    from etcdpilot.features.keys.export_files import export_file
    from etcdpilot.workflows.keys.writes import KeyImport

    typed = as_typed(source, api, options)
    on_purpose = None if options["allow_incomplete"] else typed.plus(INCOMPLETE)
    unsaved = None if options["accept_data_loss"] else typed.plus(UNSAVED)
    only_missing = options["only_missing"]
    saved = back = None
    with export_file(source) as file:
        if IS_DRY_RUN.get():
            count = asyncio.run(count_keys(file, on_purpose))
            raise DryRunEnded(f"Would write up to {plural(count, 'key')}.")
        if api == "v2":
            from etcdpilot.features.keys.v2_export_import import import_to_v2

            done = asyncio.run(import_to_v2(where, file, on_purpose, only_missing=only_missing))
        else:
            begin = partial(
                KeyImport,
                resume=options["resume"],
                only_missing=only_missing,
                with_leases=options["leases"],
            )
            done, saved, back = asyncio.run(import_to_v3(where, file, on_purpose, unsaved, begin))
    show_result(where, done, saved)
    if back is not None:
        say(back, err=True)


def as_typed(source: str, api: str, options: dict[str, bool]) -> Command:
    """Return this command, so that advice can add an option."""
    flags = [f"--{name.replace('_', '-')}" for name, is_on in options.items() if is_on]
    command = Command("kv import {}", source).option("--api", "v2" if api == "v2" else None)
    return command.plus("{}", flags)


async def count_keys(file: ExportFile, on_purpose: Command | None) -> int:
    from etcdpilot.backups.export_lines import Pair

    count = 0
    async for lines in file.checked_lines(on_purpose):
        count += sum(isinstance(line, Pair) for line in lines)
    return count


async def import_to_v3(
    where: KeyCluster,
    file: ExportFile,
    on_purpose: Command | None,
    unsaved: Command | None,
    begin: Callable[..., KeyImport],
) -> tuple[Imported, Path | None, Remedy | None]:
    """Return what was written, the file with the keys that this has replaced, and the way back.

    `on_purpose` and `unsaved` are the commands that accept an incomplete export, and keys that
    cannot be saved. Each is None if the user has given that option.

    If the writes fail or are interrupted, the way back is printed here.
    """
    from etcdpilot.features.keys.views import Counter

    counter = Counter(where.call.wants_json)
    async with where.client() as client:
        work = begin(client, progress=counter.imported)
        saved, back = await check_and_save(where, file, on_purpose, unsaved, work)
        done = None
        try:
            done = await work.run(file.checked_lines(on_purpose))
        except ClusterFailed as error:
            flags = list(work.again)
            flags += [] if on_purpose else [INCOMPLETE]
            flags += [] if unsaved else [UNSAVED]
            again = Command("kv import {}", file.source).plus("{}", flags)
            go_on = Remedy(f"{work.done.keys} keys were written. To continue:", again)
            error.advice = Remedy(error.advice, go_on)
            raise
        finally:
            counter.end()
            if done is None and back is not None:
                say(back, err=True)
    return done, saved, back


async def check_and_save(
    where: KeyCluster,
    file: ExportFile,
    on_purpose: Command | None,
    unsaved: Command | None,
    work: KeyImport,
) -> tuple[Path | None, Remedy | None]:
    """Check the whole export, and save the keys that it changes. Nothing is written to etcd.

    Returns their file, and the way back. Both are None if no key changes.
    """
    from etcdpilot.backups.replaced_keys import collecting_replaced
    from etcdpilot.features.keys.undo_copies import report_unsaved, save_replaced
    from etcdpilot.workflows.keys.import_survey import ImportSurvey

    with collecting_replaced() as replaced:
        survey = ImportSurvey(work, replaced)
        await survey.run(file.checked_lines(on_purpose))
        if survey.prefix is None:
            return None, None
        if survey.header is None:
            report_unsaved("This user may not read them.", None if work.only_missing else unsaved)
            return None, None
        saved = save_replaced(replaced, where, survey.header.cluster_id, unsaved)
    typable = TYPABLE.match(survey.prefix)
    assert typable is not None
    options = ["--include-leased"] if work.with_leases else []
    return saved, way_back(typable[0], survey.header.revision, saved, options)


def show_result(where: KeyCluster, done: Imported, saved: Path | None) -> None:
    if done.v2_users:
        names = clean(", ".join(done.v2_users))
        warn(
            f"The users of the v2 API were not imported, because etcd shows no passwords: {names}. "
            "The export lists their roles."
        )
    if where.call.wants_json:
        counts = {"written": done.written, "same": done.same, "without_lease": done.leaseless}
        click.echo(documents.dump({**counts, "overwritten": done.overwritten, "saved": saved}))
        return
    click.echo(
        f"{plural(done.written, 'key')} written"
        + (f"    {done.overwritten} had another value" if done.overwritten else "")
        + (f"    {done.same} already existed" if done.same else "")
    )
    if done.leaseless:
        warn(
            f"{done.leaseless} keys had a lease or a TTL, and now have none. --leases grants new ones."
        )
