"""Each yes has its evidence, a loss stays an error, and a running change is no incident."""

import asyncio
from copy import replace
from datetime import timedelta

import pytest

from etcdpilot.console.findings.diagnosis_json import diagnosis_document
from etcdpilot.console.findings.diagnosis_output import diagnosis_text
from etcdpilot.diagnosing.rules import diagnose, diagnosis_of
from etcdpilot.diagnosing.summary.five_questions import health_answers
from etcdpilot.libs.wal.origin import LogOrigin
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.comparison import TOO_LARGE
from etcdpilot.model.findings import HealthQuestion
from etcdpilot.model.next_step import is_repairable
from etcdpilot.model.reports.health_answers import Overall, Reply
from etcdpilot.model.reports.known_backups import Backups, HashCheck, HashResult
from etcdpilot.model.reports.past_data_signs import DataStart, Descent, PastData
from etcdpilot.model.spec.backup_settings import BackupComparison, BackupMark, LastBackup, LastWrite
from etcdpilot.model.state.locks import RunningChange
from etcdpilot.observing.members.own_backups import MemberReach, judged_by
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.doctor.past_data_probes import with_lost_mounts
from etcdpilot.workflows.repair.advised_step import during_change, with_foreign_step
from tests.unit.data_copies import changed
from tests.unit.diagnosing import sound_members
from tests.unit.doctor_evidence import (
    CLUSTER_ID,
    NOW,
    SILENT,
    cluster_evidence,
    cut_off,
    dead,
    desired,
    member,
)
from tests.unit.kept_copies import kept_copy

ID, THEN = f"{CLUSTER_ID:x}", int(NOW.timestamp())
BACKUP = LastBackup("c1/b", "s3://b/c1/b.db", 6000, NOW, NOW, ID)
MISSED = BackupMark(BACKUP, LastWrite("6b", 6000, 1, 0), missed_at=5000)
ORIGIN = LogOrigin(THEN - 100, frozenset({1, 2, 3}), 1, CLUSTER_ID)
FOUNDERS = tuple(MemberEntry(number, f"m{number}", (), (), False) for number in (1, 2, 3))
OLD = kept_copy("m1", "/data/member.bak", revision=40, cluster_id=ID, members=FOUNDERS)
OLD = changed(OLD, origin=ORIGIN._replace(began=THEN - 9000), written=THEN - 200)
EMPTY_START = DataStart("m1", origin=ORIGIN, copies=(OLD,))


def answer_to(question, evidence):
    return health_answers(evidence, diagnose(evidence)).answers[question]


def past(start=EMPTY_START, marks=(), **more):
    return cluster_evidence(past=PastData(BackupComparison(marks), (start,), **more))


def beside(descent=None, **changes):
    descents = {OLD.name: descent} if descent else {}
    return replace(EMPTY_START, copies=(changed(OLD, **changes),), descents=descents)


def entry(member_id, name):
    return MemberEntry(member_id, name, (), (), is_learner=False)


def beside_cluster_of(*members):
    return beside(members=members)


def errors_in(evidence):
    return [each.rule for each in diagnose(evidence) if each.severity.is_bad]


@pytest.mark.parametrize(
    ("evidence", "reply", "is_in_doubt"),
    [
        (cluster_evidence(), Reply.YES, False),
        (cluster_evidence(dead(2)), Reply.NO, False),
        (cluster_evidence(member(2, hash={"hash": 1})), Reply.NO, False),
        (cluster_evidence(member(2, hash=TOO_LARGE)), Reply.NOT_CHECKED, False),
        (cluster_evidence(member(2, hash=SILENT)), Reply.NOT_CHECKED, True),
        (cluster_evidence(alarms=SILENT), Reply.NOT_CHECKED, True),
    ],
)
def test_it_serves_only_with_every_voter_the_same_data_and_no_alarm(evidence, reply, is_in_doubt):
    answer = answer_to(HealthQuestion.SERVICE, evidence)
    assert (answer.reply, answer.is_in_doubt) == (reply, is_in_doubt)


def test_a_failed_probe_gives_neither_an_error_nor_the_mark_of_health():
    diagnosis = diagnosis_of(past(DataStart("m1", "its host did not answer in time")))
    health = diagnosis_document(diagnosis)["health"]
    assert health["verdict"] == "unproven" and len(health["questions"]) == 5
    assert not diagnosis.is_bad and "✓" not in diagnosis_text(diagnosis)


def test_the_absence_of_findings_is_no_yes():
    for question in (HealthQuestion.DATA, HealthQuestion.RESTORE):
        assert answer_to(question, cluster_evidence()).reply is Reply.NOT_CHECKED


def test_a_missing_backup_is_a_no_and_only_a_warning():
    day = timedelta(days=1)
    evidence = cluster_evidence(**desired(backups=Backups(None, None, day)))
    assert answer_to(HealthQuestion.RESTORE, evidence).reply is Reply.NO
    assert health_answers(evidence, diagnose(evidence)).overall is not Overall.UNHEALTHY
    evidence = cluster_evidence(
        **desired(backups=Backups(BACKUP, day, day, newest_hash=HashCheck(HashResult.MATCHES)))
    )
    assert answer_to(HealthQuestion.RESTORE, evidence).reply is Reply.YES


SAME = beside(Descent.SAME, origin=ORIGIN)
STALE = beside(Descent.AHEAD, origin=ORIGIN, revision=10**6)
LOSSES = {
    "more was written since than the copy has": past(),
    "the copy has lost its first WAL file": past(beside(origin=None)),
    "it was restored before that": past(replace(STALE, origin=None, restored_at=THEN - 100)),
    "it has other writes at that revision": past(beside(Descent.FORKED, origin=ORIGIN)),
    "it runs on an earlier copy": past(STALE),
    "it has passed that revision since": past(SAME, noted=(SAME.key_of(OLD),)),
    "we have set it aside": past(beside(has_our_name=True), built_at=THEN - 9001),
    "the member has deleted its first WAL file since": past(
        replace(EMPTY_START, origin=None), noted=(EMPTY_START.key_of(OLD),)
    ),
}
NO_LOSSES = {
    "a restore": past(replace(EMPTY_START, restored_at=THEN)),
    "an accepted loss": past(replace(EMPTY_START, is_accepted=True)),
    "the old data was put back": past(beside(origin=ORIGIN._replace(began=THEN))),
    "a later copy of the database": past(beside(origin=None, written=THEN)),
    "an earlier copy of the same data": past(SAME),
    "a copy without writes": past(beside(revision=1)),
    "one member had run alone": past(beside_cluster_of(entry(9, "m1"))),
    "destroy": past(beside(has_our_name=True, cluster_id="d")),
    "destroy with a fixed token": past(built_at=THEN - 101),
    "a restore by hand": past(DataStart("m1", restored_at=THEN + 5), (MISSED,), has_file=True),
}


@pytest.mark.parametrize("name", LOSSES)
def test_an_empty_start_beside_older_data_is_an_error(name):
    assert errors_in(LOSSES[name]) == ["DATA-031"]
    assert answer_to(HealthQuestion.DATA, LOSSES[name]).reply is Reply.NO


@pytest.mark.parametrize("name", NO_LOSSES)
def test_what_somebody_has_chosen_is_no_loss(name):
    assert answer_to(HealthQuestion.DATA, NO_LOSSES[name]).reply is Reply.YES


def test_no_rebuild_is_advised_while_the_old_cluster_may_serve_elsewhere():
    (finding,) = diagnose(past(beside_cluster_of(*FOUNDERS, entry(4, "far"))))
    assert finding.remedy.commands[0].verb == "doctor" and "--rebuild" not in str(finding.remedy)


def test_without_a_cluster_file_only_data_from_before_the_backup_proves_a_loss():
    assert errors_in(past(DataStart("m1", origin=ORIGIN), (MISSED,))) == ["BAK-016"]
    younger = past(DataStart("m1", origin=ORIGIN._replace(began=THEN + 5)), (MISSED,))
    assert not errors_in(younger) and answer_to(HealthQuestion.DATA, younger).is_in_doubt


def test_only_a_lost_write_that_is_back_ends_a_loss():
    assert judged_by(MemberReach(ID, 9000, None), MISSED).is_missed
    assert not judged_by(MemberReach(ID, 9000, True), MISSED).is_missed
    only_deletes = replace(MISSED, last_write=LastWrite("6b", 4000, 1, 0))
    assert judged_by(MemberReach(ID, 9000, True), only_deletes).is_missed


def test_what_could_not_be_compared_or_found_is_no_yes():
    compacted = PastData(BackupComparison((BackupMark(BACKUP),), is_by_revision=True))
    unowned = past(DataStart("m1", of_unknown_owner="/volumes/old"))
    for evidence in (cluster_evidence(past=compacted), unowned):
        assert answer_to(HealthQuestion.DATA, evidence).reply is Reply.NOT_CHECKED
    deleted = desired(
        backups=Backups(BACKUP, timedelta(0), None, newest_hash=HashCheck(HashResult.MISSING))
    )
    assert answer_to(HealthQuestion.RESTORE, cluster_evidence(**deleted)).reply is not Reply.YES


def test_a_backup_whose_store_was_not_read_is_no_yes():
    known = desired(backups=Backups(BACKUP, timedelta(0), None))
    serving = cluster_evidence(**known)
    assert answer_to(HealthQuestion.RESTORE, serving).reply is Reply.NOT_CHECKED
    outage = replace(serving, members=())
    assert answer_to(HealthQuestion.RESTORE, outage).reply is Reply.NOT_CHECKED


def restarting_m2(*members):
    change = RunningChange("restart", 2, 4, frozenset({"m2"}))
    return during_change(replace(diagnosis_of(cluster_evidence(*members)), change=change))


def test_a_member_that_our_change_has_stopped_gets_no_repair_and_the_exit_code_stays():
    diagnosis = restarting_m2(dead(2))
    assert [each.rule for each in diagnosis.findings] == ["TOOL-008"]
    assert diagnosis.is_bad and not is_repairable(diagnosis.next_step)
    assert "`restart` is running, at step 2 of 4" in diagnosis_text(diagnosis).splitlines()[0]


def test_other_faults_still_show_during_a_change():
    findings = restarting_m2(dead(2), dead(3), *(cut_off(2, 3, number=x) for x in (4, 5))).findings
    assert {("TOOL-008", "m2"), ("CLU-004", "m3")} <= {(x.rule, x.where) for x in findings}


def test_an_empty_start_without_the_mount_of_an_earlier_look_is_a_loss(tmp_path):
    def look(start, mount):
        (seen,) = with_lost_mounts([start], {"m1": mount}, StateFolder(tmp_path))
        return errors_in(past(seen))

    old, empty = DataStart("m1", origin=OLD.storage.origin), DataStart("m1", origin=ORIGIN)
    assert look(old, "/data") == []
    assert look(DataStart("m1", "it ended early"), "") == []
    assert look(empty, "") == look(empty, "") == ["DATA-031"]
    assert look(old, "/data") == []
    assert look(replace(empty, is_accepted=True), "") == look(empty, "") == []


def test_a_host_that_was_not_searched_leaves_the_data_in_doubt(tmp_path):
    unseen = sound_members.member(tmp_path, 1, has_failed=True)
    evidence = replace(past(DataStart("m1")), installed=(unseen,))
    assert answer_to(HealthQuestion.DATA, evidence).is_in_doubt


def test_a_host_that_fails_during_the_choice_of_a_repair_hides_no_finding(monkeypatch):
    async def failing(*_):
        raise HostFailed("h2", "h2 failed while reading /data.")

    monkeypatch.setattr("etcdpilot.workflows.repair.platform_choice.foreign_platform", failing)
    before = diagnosis_of(cluster_evidence(dead(2)))
    after = asyncio.run(with_foreign_step(None, before))
    assert after.findings == before.findings and "h2 failed" in diagnosis_text(after, details=True)
