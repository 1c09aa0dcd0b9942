"""A finding keeps its facts apart from its advice."""

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.edits import EditTarget, Rejoin
from etcdpilot.model.facts import DRIFT, FindingFacts
from etcdpilot.model.findings import Finding
from tests.unit.tables import cases

REJOIN = Rejoin(EditTarget("m2", "h2", "etcd.service"))


@cases(
    "advice, facts",
    {
        "an ailment": (DRIFT.advice("Write it"), FindingFacts(DRIFT)),
        "an edit": (Remedy(REJOIN), FindingFacts(edits=(REJOIN,))),
        "a command that is only printed": (Remedy(Command("apply")), FindingFacts()),
    },
)
def test_facts_outlast_new_words_but_not_the_withdrawal_of_their_cure(advice, facts):
    finding = Finding.error("HOST-005", "m2", "It is wrong.", remedy=advice)
    assert finding.facts == finding.reworded("").facts == facts
    assert finding.instead("Wait.").facts == FindingFacts()
    assert finding.because_of(finding, "Wait.").facts == FindingFacts()
