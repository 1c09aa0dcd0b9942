"""Sorts the edits that findings offer for other people's members, and makes repairs of them."""

from collections.abc import Iterable, Iterator, Sequence
from copy import replace
from itertools import chain

from etcdpilot.diagnosing.wording.option_edits import edits_for_options
from etcdpilot.model.edits import (
    FileEdit,
    MemberEdit,
    Rejoin,
    ServiceEdit,
)
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import NextStep, Repair
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.installed.edited_members import after_edits
from etcdpilot.planning.repair.faults import WITHOUT_CAUSE
from etcdpilot.workflows.repair.guesses import question_about_guess
from etcdpilot.workflows.repair.step_finder import ABOUT_HISTORIES

JOINING_OPTIONS = {"initial-cluster", "initial-cluster-state"}


def repairs_in_place(findings: Iterable[Finding]) -> Iterator[NextStep]:
    """Yield one repair with all certain edits of these findings, then a question for each guess."""
    faults = list(findings)
    if certain := [each for each in faults if not each.facts.is_guess]:
        edits = chain.from_iterable(fault.facts.edits for fault in certain)
        yield Repair.by_edits(certain[0], "Correct and start the members in place", edits)
    yield from (question_about_guess(each) for each in faults if each.facts.is_guess)


def edits_before_start(member: InstalledMember) -> tuple[MemberEdit, ...]:
    """Return the edit that removes `force-new-cluster` from a member, if it has that option.

    Without the edit, it would leave the cluster of its new data at once. Also return none if its
    options cannot be edited.
    """
    if not member.founds_cluster:
        return ()
    return edits_for_options(member, {"force-new-cluster": None}) or ()


def without_joining_options(fault: Finding, installed: Sequence[InstalledMember]) -> Finding:
    """Return the finding without the edits of `initial-cluster` that only a rejoin by hand needs.

    Our rejoin gives the member a WAL instead.
    """
    edits = fault.facts.edits
    targets = [edit.target for edit in edits if isinstance(edit, Rejoin)]

    def is_rejoining(member: InstalledMember) -> bool:
        """Tell whether the finding lets this member rejoin."""
        return any(target.is_for(member) for target in targets)

    member = next(filter(is_rejoining, installed), None)
    if member is None or not member.files:
        return fault

    def only_joins(edit: MemberEdit) -> bool:
        """Tell whether an edit changes only the member's `initial-cluster` or its state."""
        if not (isinstance(edit, FileEdit) and edit.target.is_for(member)):
            return False
        before, after = after_edits(member, ()).options, after_edits(member, (edit,)).options
        changed = {name for name, _ in before.items() ^ after.items()}
        return bool(changed) and changed <= JOINING_OPTIONS

    needed = tuple(edit for edit in edits if not only_joins(edit))
    return replace(fault, facts=replace(fault.facts, edits=needed))


def is_start(fault: Finding) -> bool:
    """Tell whether a finding only says that a member is down, and its cure is a plain start."""
    edits = fault.facts.edits
    return fault.rule in WITHOUT_CAUSE and all(isinstance(edit, ServiceEdit) for edit in edits)


def is_rejoin(fault: Finding) -> bool:
    """Tell whether a finding shows that a member must rejoin, because the quorum rejects its data.

    A new member that has begun alone, and has stored no key, only needs a correction.
    """
    return fault.rule not in ABOUT_HISTORIES and fault.facts.rules_out_data
