"""A sample of the operator's random sequences, and defects that they must find."""

import asyncio

import pytest

from etcdpilot.features.operator import conditions, lookout, proposals, status_writer
from etcdpilot.features.operator.round import Round
from etcdpilot.features.operator.verdict import RoundVerdict
from etcdpilot.workflows.context import operated_clusters
from lab.generators.simulate.operated.sequences import (
    Happening,
    OperatorSequence,
    draw,
    draw_story,
    live,
)
from lab.generators.simulate.sequence import FAILED, story
from lab.generators.simulate.variants import Variant
from lab.support.extent import FULL, LONG, QUICK, only_long

pytestmark = pytest.mark.timeout(2400)


def last_seed():
    if FULL:
        return 40
    if LONG:
        return 20
    return 2 if QUICK else 10


def test_the_corrected_spec_leads_to_a_healthy_cluster_and_the_status_is_always_true(site):
    for seed in range(1, last_seed() + 1):
        run = live(site, draw(seed))
        assert run.ending != FAILED, story(seed, draw(seed), run)


def test_an_approved_recovery_leaves_an_edit_pending_although_keys_cannot_be_hashed(site):
    happenings = (
        Happening("wipe", 0, has_round=False),
        Happening("wipe", 1),
        Happening("option", has_round=False),
        Happening("approve"),  # the edit has outdated that plan
        Happening("approve", failed_probe=("its hash", 45)),
    )
    run = live(site, OperatorSequence(happenings, Variant(in_pods=True, tls="off")))
    assert run.ending != FAILED, f"{run.transcript}\n{run.problem}"
    assert "begins: recover quorum" in run.transcript


RARE = {
    "a learner beside a full database": 727,
    "a node reboots in a rollout": 900,
    "a fatal option without a quorum": 10168,
    "a restore after a fatal option": 10651,
}


@only_long
@pytest.mark.parametrize("situation", RARE)
def test_the_operator_finds_its_way_in_a_rare_situation(site, situation):
    run = live(site, draw_story(RARE[situation]))
    assert run.ending != FAILED, run.transcript


def nothing(*_):
    return asyncio.sleep(0)


@only_long
def test_the_status_does_not_quote_the_refusal_of_a_repair_that_edits_the_spec(site, monkeypatch):
    monkeypatch.setattr(Round, "regain_quorum", nothing)
    transcript = live(site, draw_story(RARE["a fatal option without a quorum"])).transcript
    assert "The change was stopped" in transcript and "This command" not in transcript


def maintain_if_valid(self, real=Round.maintain):
    return nothing() if self.invalid else real(self)


DEFECTS = {
    "One outage has more than one next step.": [
        (RoundVerdict, "problems", RoundVerdict.distinct_problems)
    ],
    "A cured finding is still shown.": [(Round, "recheck_errors", nothing)],
    "The backups have stopped.": [(Round, "maintain", maintain_if_valid)],
    "After a round, workingVoters is wrong.": [
        (operated_clusters, "last_valid_spec", lambda _: {}),
        (conditions, "UNSEEN", {}),
    ],
    "A failed restore has stayed armed.": [(proposals, "expire_after", nothing)],
    "A restore runs without an approval.": [
        (proposals.ApprovalGate, "is_superseded", lambda *_: False)
    ],
    "In a round, Degraded hides a fault.": [
        (lookout, "write_status", nothing),
        (status_writer, "unknown", lambda *_: []),
        (
            status_writer.ResourceReport,
            "judge",
            lambda _, *facts: [status_writer.available(*facts)],
        ),
    ],
}


@only_long
@pytest.mark.parametrize("problem", DEFECTS)
def test_the_sequences_find_a_defect(site, monkeypatch, problem):
    for replacement in DEFECTS[problem]:
        monkeypatch.setattr(*replacement)
    finding = (seed for seed in range(1, 201) if problem in live(site, draw(seed)).transcript)
    seed = next(finding, None)
    print(f"seed {seed}: {problem}")
    assert seed
