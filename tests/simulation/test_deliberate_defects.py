"""Each check of the simulation can fail: a sequence that ends well fails with a defect in
etcdpilot."""

import re
from copy import replace
from typing import NamedTuple

import pytest

from etcdpilot.applying import cluster_switch, failover, services
from etcdpilot.model.advice import rendered
from etcdpilot.model.reports import salvaged_copies
from etcdpilot.model.selection import Selection
from etcdpilot.planning.checks import general_checks
from etcdpilot.planning.commands import revoke_plan
from etcdpilot.state import consumer_records
from etcdpilot.workflows.change import first_answers
from lab.generators.simulate.drawing import Action, Sequence
from lab.generators.simulate.replacements import replace_everywhere
from lab.generators.simulate.sequence import FAILED, HEALTHY, live, shrink
from lab.generators.simulate.variants import Variant


class Defect(NamedTuple):
    replaced: list  # what etcdpilot has, and what takes its place
    actions: list
    problem: str
    variant: Variant = Variant()


async def nothing(*_, **__):
    pass


def status_with_a_note(context, real=first_answers.brief_answers):
    (context.state.root / "looked").write_text("")
    return real(context)


def with_an_unknown_option(advice, selection, **more):
    return re.sub(r"(member\sreplace)", r"\1 --now", rendered(advice, selection, **more))


def select_only_the_newest(*arguments, real=revoke_plan.select, **more):
    selection = real(*arguments, **more)
    return replace(selection, revoked=selection.revoked[-1:])


DEFECTS = {
    "no general checks": Defect(
        [(general_checks.CHECKS, ())], [Action("lose", 2), Action("restart")], "The quorum is lost"
    ),
    "a recovery takes the oldest data": Defect(
        [
            (
                salvaged_copies.most_advanced,
                lambda found: min(found, key=lambda x: x.salvaged.index),
            ),
            (salvaged_copies.losses, lambda *_: ()),
        ],
        [
            Action("stop", 1),
            *(Action("lose", each) for each in (2, 3, 4)),
            Action("recover quorum"),
        ],
        "A recovery has lost acknowledged writes",
        Variant(members=5),
    ),
    "only the newest certificate is revoked": Defect(
        [(revoke_plan.select, select_only_the_newest)],
        [Action("pki revoke", 15)],
        "`pki revoke` has succeeded, but a member accepts",
    ),
    "a restore stops no member": Defect(
        [
            (services.stop_leader_last, nothing),
            (cluster_switch.require_gone, nothing),
            (cluster_switch.require_silence, nothing),
            (cluster_switch.require_none_returned, lambda *_: None),
            (cluster_switch.disable, nothing),
        ],
        [Action("restore")],
        "The data of a running member was moved",
    ),
    "a pause is not recorded": Defect(
        [(consumer_records.note_paused, lambda *_: None), (failover.note_on, nothing)],
        [Action("restart")],
        "still paused",
        Variant(consumers=True),
    ),
    "status writes": Defect(
        [(first_answers.brief_answers, status_with_a_note)],
        [Action("status")],
        "only looks, and has changed",
    ),
    "advice forgets -f": Defect(
        [(rendered, lambda advice, _, **more: rendered(advice, Selection(), **more))],
        [Action("wipe")],
        "selects another cluster",
        Variant(selection="-f"),
    ),
    "advice has an unknown option": Defect(
        [(rendered, with_an_unknown_option)], [Action("wipe")], "does not parse"
    ),
}


@pytest.mark.parametrize("name", DEFECTS)
def test_a_deliberate_defect_is_detected(site, name):
    defect = DEFECTS[name]
    sequence = Sequence(defect.variant, tuple(defect.actions), hosts_return=False)
    assert live(site, sequence).ending == HEALTHY
    with pytest.MonkeyPatch.context() as patch:
        replace_everywhere(patch, defect.replaced)
        run = live(site, sequence)
    assert run.ending == FAILED and defect.problem in run.problem, run.transcript


def test_a_failing_sequence_shrinks_to_what_is_needed(site, monkeypatch):
    needed = Action("wipe")
    sequence = Sequence(
        Variant(tls="off"), (Action("defrag", 7, killed_at=3), needed, Action("env"))
    )
    with monkeypatch.context() as patch:
        replace_everywhere(patch, DEFECTS["advice has an unknown option"].replaced)
        shortest, _ = shrink(site, sequence, live(site, sequence))
    assert shortest == Sequence(Variant(), (needed,))
