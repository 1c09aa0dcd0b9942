"""`undo`: finds the data from before an event, and runs the command that goes back to it.

That is a restore, or `kv undo` for only the missing keys. It takes the options that they advise.
"""

from __future__ import annotations

import asyncio
from copy import replace
from typing import TYPE_CHECKING

import click

from etcdpilot.console.groups import (
    OPENED_COPY,
    SPARES_KUBERNETES,
    ShortName,
    flag,
    run_in_place,
)
from etcdpilot.console.recovery.restore_dialog import DETAILS, LOST, WITHOUT_AUTH
from etcdpilot.console.recovery.store_selection import Finder, decrypt_with, without_signature
from etcdpilot.console.selecting import invocation
from etcdpilot.console.selecting.endpoint_selection import ClusterOptions
from etcdpilot.console.selecting.shared_options import MEANT, TOOLS_IMAGE, data_directory
from etcdpilot.console.shown_advice import repeat_only_options, say, selection
from etcdpilot.console.text import clean, wrapped
from etcdpilot.files.scratch import scratch_folder
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import CONFIRMATION_MISSING, NO_WAY_BACK
from etcdpilot.model.errors import Refused

if TYPE_CHECKING:
    from etcdpilot.console.recovery.undo_event_output import History
    from etcdpilot.model.reports.undo_events import UndoEvent

DIRECTORIES = ("--data-dir", "--wal-dir")
LOGIN = ("--user",)  # the restore of a cluster file logs in by itself
MISSING_KEYS = (
    "Keys that were deleted on purpose come back too. Overwritten keys keep their present values."
)


@click.command()
@invocation.shared(invocation.FILE, invocation.OUTPUT, invocation.DIFF)
@click.argument("name", type=ShortName(), required=False)
@flag("--list", "lists", help="Show the events that have kept data, and change nothing.")
@flag("--only-missing", help="Bring back the missing keys, and change no other.")
@flag("--dry-run", help="Show what going back would lose, and change nothing.")
@flag("--yes", help="Do not ask. This needs NAME, and accepts the loss of all writes since.")
@DETAILS
@LOST
@WITHOUT_AUTH
@data_directory("Go back in a stopped member's data directory.", must_exist=True)
@flag("--drop-leases", help="Also write keys whose lease has ended. They never expire.")
@flag("--include-leased", help="Also change leased keys, such as held locks.")
@flag(
    "--accept-data-loss",
    help="With --only-missing: write even if the replaced keys cannot be saved. That loses writes at the next compaction.",
)
@decrypt_with
@without_signature
@MEANT
@TOOLS_IMAGE
@invocation.shared(invocation.ENDPOINTS)
def undo(
    call: invocation.Invocation,
    name: str | None,
    lists: bool,
    only_missing: bool,
    dry_run: bool,
    data_dir: str | None,
    wal_dir: str | None,
    tools_image: str,
    **_: object,
) -> None:
    """Go back to the data from before a restore, a rebuild or the choice of a history.

    Shows which keys that would lose now, and asks. The present data is kept, so an undo can be
    undone too. NAME is that of an event, or the path of a kept copy. Without it, the last event is
    undone. Selects the cluster as `repair` does.
    """
    from etcdpilot.console.recovery.undo_choice import copy_to_go_back_to, event_named
    from etcdpilot.console.recovery.undo_event_output import (
        history_document,
        history_of,
        history_text,
    )

    require_matching_options()
    # The endpoints beside --data-dir are those of the cluster that gets the missing keys.
    searched = replace(call, external=ClusterOptions()) if data_dir and only_missing else call
    if data_dir:
        repeat_only_options()
    history = history_of(searched, data_dir, wal_dir, tools_image)
    if lists:
        call.print_report(history_document(history), history_text(history))
        return

    copy = name or ""
    if "/" not in copy:
        event = event_named(name, history, undo_with) if name else last_event(history)
        copy = copy_to_go_back_to(event, history, undo_with, tell)
        if call.yes and not (name or dry_run):
            what = "--yes needs the name of the event, because a later one may have followed."
            remedy = Remedy("To undo this one:", undo_with(event.name, "--yes"))
            raise Refused(what, remedy=remedy, code=CONFIRMATION_MISSING)
        name = event.name
        if not data_dir:
            compare_with_others(copy, event, call, tools_image)
    if data_dir and not copy.startswith("/"):
        copy = copy.partition(":")[2] or copy

    confirmed = undo_with(name or copy, "--yes")  # while the typed options are still these
    try:
        if only_missing:
            say(wrapped("! ", MISSING_KEYS))
            click.get_current_context().meta[SPARES_KUBERNETES] = True
            run_in_place(["kv", "undo", "", "--backup", copy, "--only-missing"], DIRECTORIES)
        else:
            restore_copy(call, copy, history)
    except Refused as refusal:
        if not call.yes and refusal.code == CONFIRMATION_MISSING and "topic" not in refusal.facts:
            refusal.advice = Remedy("To go back without a question:", confirmed)
        raise


def require_matching_options() -> None:
    """Raise UsageError for an option that has no meaning beside the others."""
    given = click.get_current_context().params
    if given["lists"] and (given["name"] or given["only_missing"]):
        raise click.UsageError("--list takes no name, and no --only-missing.")
    if (given["drop_leases"] or given["include_leased"]) and not given["only_missing"]:
        raise click.UsageError("--drop-leases and --include-leased need --only-missing.")


def restore_copy(call: invocation.Invocation, copy: str, history: History) -> None:
    """Give the whole cluster the data of this copy.

    With --yes, the name of the event is the consent: it says which cluster is meant, too.
    """
    given = click.get_current_context().params
    if history.cluster:
        consent = ["--yes-i-mean", history.cluster] if call.yes and not given["meant"] else []
        run_in_place(["restore", copy, *consent], without=LOGIN)
        return
    from etcdpilot.console.restore_terminal import RestoreTerminal

    terminal = RestoreTerminal(
        call,
        given["dry_run"],
        data_dir=given["data_dir"],
        wal_dir=given["wal_dir"],
        tools_image=given["tools_image"],
        verb="undo",
        source=copy,
        meant=None if call.yes else given["meant"],
    )
    terminal.restore(shows_details=given["details"])


def tell(note: str) -> None:
    """Print a note. A warning begins with an exclamation mark."""
    mark = "! " if note.startswith("! ") else ""
    say(wrapped(mark, clean(note.removeprefix(mark))))


def compare_with_others(
    copy: str, event: UndoEvent, call: invocation.Invocation, tools_image: str
) -> None:
    """Compare the chosen copy with the others of its event. Raise Refused if they differ.

    The command that goes back then finds the chosen one fetched.
    """
    from etcdpilot.console.recovery.undo_choice import compared_copy, rivals_of

    others = rivals_of(copy, event)
    if not others:
        return
    ctx = click.get_current_context()
    folder = ctx.with_resource(scratch_folder())
    finder = Finder(call.file, call.state, None, call.external, tools_image=tools_image)
    naming = (lambda name: undo_with(name, "--yes")) if call.yes else undo_with
    ctx.meta[OPENED_COPY] = asyncio.run(compared_copy(finder, copy, others, folder, naming, tell))


def undo_with(*words: str) -> Command:
    """Return this command with these words in place of its name, and the user's other options."""
    typed = replace(selection(), arguments=())
    if "--list" in words:
        typed = replace(typed, options=tuple(x for x in typed.options if x[0] in DIRECTORIES))
    _, *line = Command("undo {}", list(words), again=True).selected(typed)
    return Command(words=tuple(line), selects=False)


def last_event(history: History) -> UndoEvent:
    """Return the event that `undo` means without a name. After an interruption, that is the same.

    Raise Refused if there is none, or if a restore was interrupted before it replaced any data.
    """
    from etcdpilot.console.recovery.undo_choice import unsearched_text

    events, source = history.events, history.interrupted
    if source and (undone := next((x for x in events if x.has_copy(source)), None)):
        return undone
    if source and history.cluster and not any(each.is_open for each in events):
        what = f"The interrupted restore of {source} has replaced no data yet."
        remedy = Remedy("To go on with the old data:", Command("restore --cancel"))
        raise Refused(what, remedy=remedy, code=NO_WAY_BACK)
    if not events:
        remedy = Remedy("To undo changes of keys:", Command("kv undo PREFIX --since 10m"))
        what = "Nothing to undo: no restore or repair has kept data of this cluster."
        raise Refused(what, why=unsearched_text(history), remedy=remedy, code=NO_WAY_BACK)
    return events[0]
