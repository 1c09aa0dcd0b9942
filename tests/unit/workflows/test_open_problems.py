"""What opens and ends a problem, and which messages follow."""

import json
from copy import replace
from datetime import UTC, datetime, timedelta

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.reports.upkeep_tasks import (
    NOTHING_CHECKED,
    AcceptedWarning,
    Outcome,
    ProblemList,
    SkippedCheck,
    Task,
    TaskResult,
    Trouble,
    UpkeepRecord,
)
from etcdpilot.model.spec.upkeep_policy import Action, AutomaticChange, Proposal, SentNotices
from etcdpilot.planning.commands.maintenance_tasks import KEPT_WORDINGS, new_notices, still_known
from etcdpilot.state.format_versions import UPKEEP, present_note
from etcdpilot.state.store import RecordPlaces

START, DAY = datetime(2026, 3, 2, tzinfo=UTC), timedelta(days=1)
FULL = Trouble("backup", "The store cannot be written.", "Only 3 MiB are free in /b/tmpabc.")
SLOW = Trouble.of(Finding.warning("DISK-002", "m1", "It is slow.", "", Remedy(Command("doctor"))))
EXPIRY = replace(
    Trouble.of(Finding.warning("TLS-001", "m1", "It expires.")), deadline=START + 29 * DAY
)


class Runs:
    """Runs of a timer, which store their records in between."""

    def __init__(self):
        self.record, self.sent, self.now = UpkeepRecord(), SentNotices(), START
        self.accepted, self.proposals = [], []

    @property
    def problems(self):
        return ProblemList.of(self.record, self.accepted)

    def __call__(self, *troubles, hours=1, task=Task.DOCTOR, outcome=Outcome.DONE, unchecked=()):
        self.now += timedelta(hours=hours)
        result = TaskResult(task, outcome, "", troubles, unchecked)
        self.record = from_json(UpkeepRecord, to_json(self.record.with_result(result, self.now)))
        self.sent = still_known(self.sent, self.problems, self.now)
        notices = list(new_notices(self.problems, self.proposals, self.sent, self.now))
        for each in notices:
            self.sent = from_json(SentNotices, to_json(self.sent.after(each)))
        return [each.event.value for each in notices]


def test_each_error_and_proposal_is_reported_once_and_so_is_its_end():
    run = Runs()
    run.proposals = [Proposal(AutomaticChange(Action.NOSPACE), ("disarm",), "/x/nospace.json")]
    assert run(FULL) == ["problem", "proposal"]
    assert run(FULL) == []
    run.proposals = []
    assert run(outcome=Outcome.WAITING) == ["recovery"], "only the proposal is gone"
    assert run.record.troubles == (FULL,)
    assert run(FULL) == []
    assert run() == ["recovery"]
    assert run(FULL) == ["problem"]


def test_an_open_error_is_repeated_every_week():
    run = Runs()
    assert [day for day in range(16) if run(FULL, hours=24)] == [0, 7, 14]


def test_a_lasting_warning_is_sent_once_and_a_passing_one_never():
    run = Runs()
    for _ in range(3):
        assert run(SLOW) + run(SLOW, hours=12) + run() == []
    assert run(SLOW) + run(hours=48, unchecked=(NOTHING_CHECKED,)) + run() == []
    assert run(SLOW) + run(SLOW, hours=24) == ["problem"]
    assert not run.record.troubles
    assert run(SLOW, hours=9000) + run() == []
    assert run.sent == SentNotices() and run.record.problems == ()


def test_a_task_that_keeps_waiting_is_sent_once():
    run = Runs()
    assert [run(outcome=Outcome.WAITING, hours=24) for _ in range(3)] == [[], ["problem"], []]


def test_a_deadline_is_repeated_although_its_host_has_died():
    run, days_left = Runs(), []
    assert run(EXPIRY) == ["problem"]
    for _ in range(40):
        if run(hours=24, unchecked=(SkippedCheck("m1"),)):
            days_left.append(round((EXPIRY.deadline - run.now) / DAY))
    assert days_left == [14, 7, 3, 1, 0]
    run(unchecked=(SkippedCheck("m"), SkippedCheck("m1", codes=("HOST",))))
    assert not run.problems.keys


def test_a_task_that_cannot_check_takes_the_evidence_of_another():
    run = Runs()
    assert run(EXPIRY, task=Task.CERTIFICATES) + run(EXPIRY) == ["problem"]
    run(task=Task.CERTIFICATES, unchecked=(NOTHING_CHECKED,))
    run()
    assert not run.problems.keys


def test_a_new_error_of_a_failing_task_is_sent_but_other_numbers_are_not():
    run, denied = Runs(), replace(FULL, why="Permission denied.")
    assert run(FULL) + run(denied) == ["problem", "problem"]
    assert run(replace(FULL, why="Only 12 bytes are free in /b/tmpxyz.")) + run(denied) == []
    flood = [run(replace(FULL, why="x" * number)) for number in range(20)]
    assert sum(map(len, flood)) == KEPT_WORDINGS - 2
    assert run(replace(FULL, why="Other."), hours=24) == ["problem"]


def test_an_error_is_not_solved_because_doctor_finds_it_too():
    run = Runs()
    run(FULL, task=Task.BACKUP)
    assert run(Trouble.of(Finding.error("BAK-019", "cluster", FULL.what))) == ["problem"]
    assert len(run.problems.errors) == 1


def test_a_fault_that_fails_several_tasks_is_sent_once_and_so_is_its_end():
    run = Runs()
    assert run(FULL, task=Task.BACKUP) == ["problem"]
    assert run(replace(FULL, key="test-restore"), task=Task.TEST_RESTORE) == []
    assert run(task=Task.BACKUP) == ["recovery"]


def test_an_accepted_warning_hides_no_error_and_no_other_finding_or_deadline():
    run, error = Runs(), replace(SLOW, severity=Severity.ERROR, what="It fails.")
    run.accepted = [AcceptedWarning.of(each, START) for each in (SLOW, EXPIRY)]
    assert run(SLOW) + run() + run(SLOW, EXPIRY) + run(SLOW, EXPIRY, hours=48) == []
    assert run(SLOW, error) + run(SLOW) + run(error) == ["problem", "recovery", "problem"]
    run(SLOW)
    assert run(SLOW, replace(SLOW, what="Another disk is slow.")) == ["problem"]
    assert run(replace(EXPIRY, deadline=START + 400 * DAY)) == ["problem"]


def test_what_an_earlier_release_has_sent_stays_open_and_is_not_sent_again(tmp_path):
    run, time = Runs(), START.isoformat()
    troubles = [{"key": x.key, "what": x.what, "why": x.why} for x in (FULL, EXPIRY)]
    result = {"task": "doctor", "outcome": "failed", "text": "", "troubles": troubles}
    task = {"result": result, "ended": time, "completed": None}
    stored = present_note(UPKEEP, json.dumps({"tasks": [task]}).encode(), RecordPlaces(tmp_path))
    run.record = from_json(UpkeepRecord, json.loads(stored))
    run.sent = from_json(SentNotices, {"notices": [x | {"event": "problem"} for x in troubles]})
    assert len(run.problems.errors) == 2
    assert run(FULL, replace(EXPIRY, severity=Severity.CRITICAL)) == []
    assert run() == ["recovery", "recovery"]


def test_the_end_of_a_deadline_is_sent_only_if_it_had_become_urgent():
    run, error = Runs(), replace(EXPIRY, severity=Severity.ERROR)
    assert run(error) + run() == ["problem"]
    assert run(error) + run(error, hours=16 * 24) + run() == ["problem", "problem", "recovery"]
