"""`kv undo`: shows what has changed below a prefix, and writes the earlier values back."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator, Sequence
from itertools import batched, islice
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console import documents
from etcdpilot.console.conventions import TIMED_OUT
from etcdpilot.console.groups import SPARES_KUBERNETES, flag
from etcdpilot.console.recovery.moment_options import IGNORE_HASH, at_option, one_moment
from etcdpilot.console.recovery.store_selection import key_options, with_keys, with_store
from etcdpilot.console.selecting.shared_options import TOOLS_FOR_COPIES
from etcdpilot.console.shown_advice import say
from etcdpilot.console.text import printable
from etcdpilot.features.keys.arguments import BACKUP, KeyCluster, of_cluster, only
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, Refused, SpecError
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.state.restore_record import REGISTRY_PREFIX
from etcdpilot.model.units import plural

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient
    from etcdpilot.features.keys.past import PastState
    from etcdpilot.workflows.keys.undo_writes import KeyUndo, UndoPlan

MOST_SHOWN = 50
EFFECTS = {"added": "to bring back", "changed": "to change back", "removed": "to delete"}
UNSAVED = "--accept-data-loss"
ACCEPT_UNSAVED = flag(
    UNSAVED,
    help="Write even if the replaced keys cannot be saved. That loses writes at the next compaction.",
)


@click.command()
@of_cluster
@click.argument("names", metavar="PREFIX", nargs=-1, type=click.UNPROCESSED)
@at_option("Undo the changes after", "--since")
@click.option("--revision", type=click.IntRange(1), help="Go back to this revision.")
@BACKUP(
    help="Go back to the keys of this backup, or to those that `kv undo` or `kv import` has saved."
)
@flag("--only-missing", help="Bring back deleted keys, and change no other.")
@flag("--drop-leases", help="Also write keys whose lease has ended. They never expire.")
@flag("--include-leased", help="Also change leased keys, such as held locks.")
@ACCEPT_UNSAVED
@IGNORE_HASH
@with_store
@with_keys
@TOOLS_FOR_COPIES
@flag("--dry-run", help="Show all differences, and change nothing.")
@flag("--yes", help="Do not ask.")
def undo(
    where: KeyCluster,
    names: tuple[str, ...],
    at: PastMoment | None,
    revision: int | None,
    backup: str | None,
    ignore_hash: bool,
    dry_run: bool,
    **options: bool,
) -> None:
    """Give the keys below PREFIX their earlier values, and delete those that were created later.

    Shows the differences and asks first. A key that somebody changes after that stays as it is, and
    the command then exits with 1. After an interruption, run it again with the same --revision.
    """
    from etcdpilot.features.keys.past import PastState

    if not names or not (at or revision or backup):
        raise SpecError(
            f"{'The moment to go back to' if names else 'The argument PREFIX'} is missing.",
            remedy=Remedy(
                "For example:",
                Command("kv undo PREFIX --since 10m"),
                Command("kv undo PREFIX --revision REVISION"),
                Command("kv undo PREFIX --backup latest"),
            ),
        )
    if at is not None:
        one_moment(at, revision, backup)
    past = PastState(where, at, backup, ignore_hash)
    work, saved = asyncio.run(carry_out(past, only(names, "undo"), revision or 0, options, dry_run))
    if where.call.wants_json:
        show_document(work, dry_run, saved)
    elif work.plan.reversals and not dry_run:
        show_result(work, saved)
    sys.exit(1 if work.left_out else 0)


async def carry_out(
    past: PastState, prefix: bytes, revision: int, options: dict[str, bool], dry_run: bool
) -> tuple[KeyUndo, Path | None]:
    """Return the work, and the file with the keys that it has replaced."""
    from etcdpilot.console.changing.dialog import confirm, wait_for_answer
    from etcdpilot.features.keys import views
    from etcdpilot.features.keys.undo_copies import keep_replaced
    from etcdpilot.workflows.keys.undo_writes import KeyUndo

    call, is_agreed, saved = past.where.call, False, None

    async def agree() -> None:
        nonlocal is_agreed
        if not call.yes:
            await wait_for_answer(lambda: confirm(f"Change {plural(len(plan.reversals), 'key')}?"))
        is_agreed = True

    def how_to_continue() -> Remedy:
        again = repetition(past, prefix, revision, earlier, options)
        done = f"{work.undone} of {plural(len(plan.reversals), 'key')} were changed."
        go_on = Remedy(f"{done} To continue:", again)
        return Remedy(way_back(plan.prefix, plan.revision, saved) if saved else None, go_on)

    counter = views.Counter(call.wants_json)
    async with past.where.client() as client:
        of_plan = {name: is_on for name, is_on in options.items() if name != "accept_data_loss"}
        plan, earlier = await planned(past, client, prefix, revision, of_plan)
        if past.backup and click.get_current_context().meta.get(SPARES_KUBERNETES):
            refuse_objects(plan, past.backup)
        if call.prints_text or not (dry_run or call.yes):
            show_plan(plan, None if dry_run else MOST_SHOWN, err=call.wants_json)
        work = KeyUndo(client, plan, lambda done: counter.show(done, len(plan.reversals)))
        try:
            if plan.reversals and not dry_run:
                again = repetition(past, prefix, revision, earlier, options)
                all_the_same = None if options["accept_data_loss"] else again.plus(UNSAVED)
                saved = await keep_replaced(plan, past.where, client, all_the_same)
                await work.run(agree)
        except ClusterFailed as error:
            error.advice = Remedy(error.advice, how_to_continue())
            raise
        except asyncio.CancelledError:
            if not is_agreed:
                raise
            counter.end()
            if timed_out := click.get_current_context().obj.get(TIMED_OUT):
                timed_out.advice = how_to_continue()
                raise timed_out from None
            say(Remedy("Stopped.", how_to_continue()), err=True)
            sys.exit(130)
        finally:
            counter.end()
            if saved and not is_agreed:
                saved.unlink()
    return work, saved


def refuse_objects(plan: UndoPlan, copy: str) -> None:
    """Raise Refused if the plan writes objects of Kubernetes, which refer to each other."""
    from etcdpilot.model.code_names import NO_WAY_BACK

    if any(each.key.startswith(REGISTRY_PREFIX) for each in plan.reversals):
        how = "To see which objects differ, so that you can create them again with kubectl:"
        what = "Objects of Kubernetes must not be written past its API server."
        raise Refused(what, remedy=Remedy(how, Command("backup diff {}", copy)), code=NO_WAY_BACK)


def repetition(
    past: PastState, prefix: bytes, revision: int, reached: int, options: dict[str, bool]
) -> Command:
    """Return this command with the revision that it has reached, because `10m` moves on."""
    again = Command("kv undo {}", prefix).option("--store", past.where.store)
    if past.backup is not None:
        again = again.plus("--backup {}", past.backup)
    if past.backup is None or revision:
        again = again.plus("--revision {}", revision or reached)
    switches = options | {"ignore_hash": past.ignore_hash}
    flags = [f"--{name.replace('_', '-')}" for name, is_on in switches.items() if is_on]
    return again.plus("{}", [*flags, *key_options()])


async def planned(
    past: PastState, client: CoreClient, prefix: bytes, revision: int, options: dict[str, bool]
) -> tuple[UndoPlan, int]:
    """Return the plan, and the revision to which it goes back if that is known."""
    from etcdpilot.backups.replaced_keys import ENDING
    from etcdpilot.features.keys.past import records_then
    from etcdpilot.features.keys.undo_copies import plan_way_back
    from etcdpilot.workflows.keys.undo_writes import plan_undo

    if past.backup and past.backup.endswith(ENDING):
        if revision:
            raise SpecError(f"{past.backup} has no revisions.", remedy="Leave out --revision.")
        return await plan_way_back(Path(past.backup), prefix, past.where, client, options), 0
    await past.limit_to_cluster(client, prefix)
    async with records_then(past, client, prefix, revision) as (earlier, reached):
        return await plan_undo(client, prefix, earlier, only_keys=None, **options), reached


def show_plan(plan: UndoPlan, most: int | None, *, err: bool) -> None:
    for lines in batched(plan_lines(plan, most), 1000, strict=False):
        click.echo("\n".join(lines), err=err)


def plan_lines(plan: UndoPlan, most: int | None) -> Iterator[str]:
    from etcdpilot.features.keys.views import difference_text
    from etcdpilot.workflows.keys.undo_writes import LEASED

    counts = plan.counts
    for kind, effect in EFFECTS.items():  # so that thousands of one kind do not hide the others
        shown = min(counts[kind], most or counts[kind])
        yield from (difference_text(each.difference) for each in islice(plan.of_kind(kind), shown))
        if counts[kind] > shown:
            yield f"… and {counts[kind] - shown} more {effect}. --dry-run shows all."
    totals = [f"{counts[kind]} {effect}" for kind, effect in EFFECTS.items()]
    yield "    ".join(totals) if counts else "Nothing to undo."
    if plan.expired:
        names = some_of(plan.expired)
        yield f"! Left out, because their lease has ended: {names}. --drop-leases writes them."
    if plan.leased:
        yield f"! {LEASED}: {some_of(plan.leased)}. --include-leased changes them."


def show_result(work: KeyUndo, saved: Path | None) -> None:
    click.echo(f"{plural(work.undone, 'key')} changed")
    for why, keys in work.left_out.items():
        click.echo(f"! {why}: {some_of(keys)}")
    if work.undone:
        say(way_back(work.plan.prefix, work.plan.revision, saved), err=True)


def way_back(
    prefix: bytes, revision: int, saved: Path | None, options: Sequence[str] = ()
) -> Remedy:
    """Word the command that gives the replaced keys the values that they had at `revision`."""
    if saved is None:
        back = Command("kv undo {} --revision {}", prefix, revision).plus("{}", list(options))
        return Remedy("To take this back before a compaction, with all later changes:", back)
    back = Command("kv undo {} --backup {}", prefix, saved)
    return Remedy("To take this back:", back.plus("{}", [*options, *decryption_options()]))


def decryption_options() -> list[str]:
    """Repeat --decrypt-with: the replaced keys are encrypted like the backups."""
    from etcdpilot.backups.keyring import KEY_FILES

    return [word for file in KEY_FILES.get() for word in ("--decrypt-with", file)]


def some_of(keys: Sequence[bytes]) -> str:
    more = f" and {len(keys) - 10} more" if len(keys) > 10 else ""
    return ", ".join(map(printable, keys[:10])) + more


def show_document(work: KeyUndo, dry_run: bool, saved: Path | None) -> None:
    from etcdpilot.features.keys.views import difference_document

    plan = work.plan
    document = {
        "revision": plan.revision,
        "differences": (difference_document(each.difference) for each in plan.reversals),
        "done": not dry_run,
        "changed": work.undone,
        "kept": [printable(each) for each in work.kept],
        "leased": [printable(each) for each in plan.leased],
        "too_large": [printable(each) for each in work.too_large],
        "lease_ended": [printable(key) for key in (*plan.expired, *work.expired)],
        "saved": saved,
    }
    documents.print_long(document, "differences")
