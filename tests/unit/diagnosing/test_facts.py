"""A rule states its facts, and no advice adds or hides any."""

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.edits import EditTarget, Rejoin
from etcdpilot.model.facts import DRIFT, FRAGMENTED, FindingFacts, Fix
from etcdpilot.model.findings import Finding
from etcdpilot.model.plans.plans import Refusal
from tests.unit.tables import cases

REJOIN = Rejoin(EditTarget("m2", "h2", "etcd.service"))


@cases(
    "fix, facts",
    {
        "an ailment": (DRIFT.fix("Write it"), FindingFacts(DRIFT)),
        "an ailment behind a sentence": (
            Fix("Wait for the night.", FRAGMENTED.fix("Reclaim it")),
            FindingFacts(FRAGMENTED),
        ),
        "an edit": (Fix(REJOIN), FindingFacts(edits=(REJOIN,))),
        "an edit before more words": (
            Fix(REJOIN).followed_by(" Then wait."),
            FindingFacts(edits=(REJOIN,)),
        ),
        "an edit that is left to a person": (Fix(REJOIN).by_hand, FindingFacts()),
        "the advice of an edit": (Fix(REJOIN).advice, FindingFacts()),
        "the advice of an ailment": (DRIFT.advice("Write it"), FindingFacts()),
        "a command that is only printed": (Remedy(Command("apply")), FindingFacts()),
    },
)
def test_facts_outlast_new_words_but_not_the_withdrawal_of_their_cure(fix, facts):
    finding = Finding.error("HOST-005", "m2", "It is wrong.", remedy=fix)
    assert finding.facts == finding.reworded("").facts == facts
    assert finding.instead("Wait.").facts == FindingFacts()
    assert finding.because_of(finding, "Wait.").facts == FindingFacts()


def test_advice_is_rendered_from_the_facts():
    advice = Fix("First:", REJOIN, DRIFT.fix("Then")).advice
    assert advice == "First:\nSet the data of m2 aside, and let it rejoin.\nThen: etcdpilot apply"
    assert advice.edits == (REJOIN,)


def test_a_refusal_has_only_the_ailment_that_it_states():
    assert Refusal("No.", "", DRIFT.advice("Write it"), "I2").ailment is None
