"""The options that name a recorded moment, its snapshot, and the periods as text and as JSON."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import click

from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.invocation import Callback
from etcdpilot.console.text import clean, columns, mark
from etcdpilot.model.errors import SpecError
from etcdpilot.model.json_values import to_json
from etcdpilot.model.moments import PastMoment, moment_of
from etcdpilot.model.units import time_text

if TYPE_CHECKING:
    from etcdpilot.backups.plain_snapshot import BackupInput
    from etcdpilot.backups.stream.chains import Chain, Chains
    from etcdpilot.console.recovery.store_selection import Finder

FORMS = "10m, 14:05, '2026-01-31 14:05:30' (local time), 2026-01-31T14:05:30Z or latest"
IGNORE_HASH = flag(
    "--ignore-hash", help="Use recorded changes even if their hash differs from etcd's."
)


def at_option(doing: str, name: str = "--at") -> Callable[[Callback], Callback]:
    """The command gets `at`: a PastMoment, or None."""

    def parse(
        context: click.Context, option: click.Parameter, text: str | None
    ) -> PastMoment | None:
        try:
            return None if text is None else moment_of(text, datetime.now(UTC))
        except ValueError as error:
            raise click.BadParameter(f"{clean(str(error))} Write {FORMS}.") from None

    return click.option(
        name,
        "at",
        metavar="TIME",
        callback=parse,
        help=f"{doing} this time, which `backup stream` has recorded: {FORMS}.",
    )


def revision_option(doing: str) -> Callable[[Callback], Callback]:
    text = f"{doing} this revision, which `backup stream` has recorded."
    return click.option("--revision", type=click.IntRange(1), help=text)


def one_moment(
    at: PastMoment | None, revision: int | None, backup: str | None = None
) -> PastMoment | None:
    """UsageError if they name more than one."""
    if at is not None and revision:
        raise click.UsageError("Name a time or a revision, not both.")
    moment = PastMoment(revision=revision) if revision else at
    if moment is not None and backup is not None:
        raise click.UsageError("Name a backup or a recorded moment, not both.")
    return moment


def chains_of(finder: Finder) -> Chains:
    from etcdpilot.workflows.context.recorded_changes import chains_in

    where = finder.where
    return chains_in(where.store, where.cluster, where.chosen.state)


def snapshot_or_moment(
    finder: Finder, word: str, moment: PastMoment | None, *, ignore_hash: bool
) -> AbstractAsyncContextManager[BackupInput]:
    """That of the moment if there is one, or else the backup `word`."""
    if moment is None:
        return finder.snapshot(word)
    return snapshot_of_moment(finder, moment, ignore_hash=ignore_hash)


@asynccontextmanager
async def snapshot_of_moment(
    finder: Finder, moment: PastMoment, *, ignore_hash: bool = False
) -> AsyncIterator[BackupInput]:
    """As a plain file. Says on standard error how it was made, and what was checked."""
    from etcdpilot.backups.stream.point_in_time import rebuilt
    from etcdpilot.backups.stream.recorded_moments import locate

    if moment.time is not None and moment.time > datetime.now(UTC):
        raise SpecError(f"{time_text(moment.time)} is in the future.", remedy=f"Write {FORMS}.")
    chains = chains_of(finder)
    async with rebuilt(chains, await locate(chains, moment), ignore_hash=ignore_hash) as found:
        lines = [f"{found.name}:", *(f"  {note}" for note in found.notes)]
        click.echo("\n".join(map(clean, lines)), err=True)
        yield found


def periods_text(chains: Sequence[Chain]) -> str:
    from etcdpilot.backups.stream.recorded_moments import periods_of

    periods = periods_of(chains)
    rows = [
        (
            time_text(each.first_second),
            time_text(each.until),
            f"{each.first} to {each.last}",
            each.cluster_id + (", before a restore" if each.abandoned else ""),
        )
        for each in periods
    ]
    lines = ["", "Recorded changes, for --at and --revision:"]
    lines += [columns(("from", "until", "revisions", "cluster ID"), rows)] if rows else []
    lines += [
        f"! Gap from {time_text(gap.since)} to {time_text(gap.until)}: {clean(gap.why)}."
        for gap in (each.gap for each in periods)
        if gap is not None
    ]
    lines += [f"{mark(False)} {clean(each)}" for chain in chains for each in chain.problems]
    return "\n".join(lines)


def periods_document(chains: Sequence[Chain]) -> dict[str, Any]:
    from etcdpilot.backups.stream.recorded_moments import periods_of

    return {
        "periods": to_json(periods_of(chains)),
        "stream_problems": [each for chain in chains for each in chain.problems],
    }
