"""Records that a person lives with a warning, and takes that back."""

from collections.abc import Iterable
from copy import replace
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.reports.upkeep_tasks import AcceptedWarning, is_named
from etcdpilot.model.sentences import quoted
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.upkeep_notes import ACCEPTED, read_problems
from etcdpilot.workflows.context.dry_run import end_if_dry
from etcdpilot.workflows.upkeep.backup_warnings import reopen_deletions

MOST_ACCEPTED = 200  # then the oldest is shown again
LONGEST_REASON = 300


def accept_warnings(
    root: Path, name: str, reason: str, *, always: bool = False
) -> list[AcceptedWarning]:
    """Accept the open warnings with this name. Raise SpecError if there is none.

    With `always`, also accept all later ones with their codes.
    """
    state, now = StateFolder(root), datetime.now(UTC)
    problems = read_problems(state)
    warnings = [each.trouble for each in (*problems.warnings, *problems.accepted)]
    named = [each for each in warnings if is_named(each.key, name)]
    error = next((x.trouble for x in problems.errors if is_named(x.key, name)), None)
    if error and not named:
        what = f"{error.key} is an error. Only warnings can be accepted."
        raise SpecError(what, why=error.what, remedy=error.remedy)
    if not named:
        raise SpecError(
            f"The maintenance has no open warning {quoted(name)}.",
            why=f"Open warnings: {names(each.key for each in problems.warnings)}.",
            remedy=Remedy("To look for new ones:", Command("upkeep run --only doctor")),
        )
    if always:
        named += [replace(each, key=each.code) for each in named if each.code]
    new = {x.key: AcceptedWarning.of(x, now, reason[:LONGEST_REASON]) for x in named}
    end_if_dry(f"Would accept: {names(new)}.")

    def with_new(before: tuple[AcceptedWarning, ...]) -> tuple[AcceptedWarning, ...]:
        others = (each for each in before if each.key not in new)
        return (*others, *new.values())[-MOST_ACCEPTED:]

    state.amend(ACCEPTED, with_new)
    return list(new.values())


def take_back(root: Path, name: str) -> list[AcceptedWarning]:
    """End the acceptances with this name. Raise SpecError if there is none."""
    state = StateFolder(root)
    accepted = state.read(ACCEPTED)
    named = [each for each in accepted if is_named(each.key, name)]
    if not named:
        raise SpecError(
            f"No warning {quoted(name)} is accepted.",
            why=f"Accepted warnings: {names(each.key for each in accepted)}.",
            remedy=Remedy("To see all warnings:", Command("upkeep status")),
        )
    end_if_dry(f"Would no longer accept: {names(each.key for each in named)}.")
    state.amend(ACCEPTED, lambda before: tuple(each for each in before if each not in named))
    reopen_deletions(state, {each.key for each in named})
    return named


def names(keys: Iterable[str]) -> str:
    return "; ".join(keys) or "none"
