"""The rule table has the last word on which command a finding advises."""

from copy import replace

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.facts import BLOCKED, DOWN, FULL, LOST_QUORUM, OBSTRUCTED, Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.next_step import ManualTask, Repair
from etcdpilot.model.step_wording import AFTERWARDS, worded_for
from tests.unit.tables import cases

START = DOWN.fix("Start it")
CAUSE = Finding.error("CLU-004", "m1", "It is down.", remedy=START)
RESCUE = Repair.by(CAUSE, Command("pki rescue"))


def other(fix):
    return Finding.error("CLU-004", "m2", "It is down.", remedy=fix)


def test_the_cause_keeps_its_words_only_if_the_table_has_chosen_its_command():
    assert worded_for(Repair.by(CAUSE, Command("apply")), [CAUSE]) == (CAUSE,)
    (worded,) = worded_for(RESCUE, [CAUSE])
    assert worded.remedy == RESCUE.remedy and worded.facts == CAUSE.facts


@cases(
    "fix, advice",
    {
        "another command waits": (FULL.fix("Do"), Remedy(AFTERWARDS, FULL.advice("Do"))),
        "a recovery is not offered": (
            LOST_QUORUM.fix("Do"),
            "First follow the finding CLU-004 of m1.",
        ),
        "an obstacle waits": (Fix("Free it.", ailment=BLOCKED), Remedy(AFTERWARDS, "Free it.")),
        "no ailment": ("Look at its log.", "Look at its log."),
    },
)
def test_other_errors_do_not_compete_with_the_step(fix, advice):
    assert worded_for(RESCUE, [CAUSE, other(fix)])[1].remedy == advice


def test_a_warning_keeps_its_advice():
    warning = replace(other(FULL.fix("Do")), severity=Severity.WARNING)
    assert worded_for(RESCUE, [CAUSE, warning])[1] == warning


def test_what_the_log_asks_for_is_never_dropped():
    cause = other(Fix("Give it more memory.", ailment=OBSTRUCTED))
    step = Repair.by(cause, Command("up"))
    assert worded_for(step, [cause])[0].remedy == Remedy(step.remedy, AFTERWARDS, cause.remedy)
    assert worded_for(ManualTask(cause, Remedy("Wait.")), [cause]) == (cause,)
