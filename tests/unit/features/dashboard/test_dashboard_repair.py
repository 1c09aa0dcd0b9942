"""The page of a repair gives only the answers that a person has given, and the past stays."""

import asyncio
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import pytest

from etcdpilot.features.dashboard import repairs
from etcdpilot.features.dashboard.changes import Happening, of_certificates
from etcdpilot.features.dashboard.happenings import DEEDS, happenings
from etcdpilot.features.dashboard.history_recorder import HistoryWriter
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.losses import (
    CopyOrigin,
    DataTrouble,
    ListedCopy,
    LossCause,
    LossReport,
)
from etcdpilot.model.next_step import NEW_HOST, ManualTask, Question, Repair, Topic
from etcdpilot.pki.authority import CLOCK_TOLERANCE
from etcdpilot.workflows.commands.table import TABLE
from tests.support.accessibility import shortcomings
from tests.unit.features.dashboard.sample_dashboard import Browser, browser, cluster

__all__ = ["browser", "cluster"]  # fixtures

PAGE = "/c/prod/repair"
CAUSE = Finding("CLU-004", Severity.ERROR, "etcd-2", "It is down.")
ANSWERS = (ManualTask(CAUSE, Remedy("No")), Repair(CAUSE, Remedy("Yes"), options=(NEW_HOST,)))
QUESTION = Question(CAUSE, Topic.LOST_HOST, "Is it gone?", ANSWERS)


async def test_a_loss_needs_the_open_question_an_offered_answer_and_the_name(browser, cluster):
    cluster.repair = repairs.PageRepair(cluster)
    prompt = cluster.repair.prompt = repairs.RepairPrompt(QUESTION)
    assert shortcomings((await browser.get(PAGE)).text) == []
    right = f"prompt={prompt.id}&answer=1&name=prod&host=h"
    for mistake in ("prompt=old", "answer=0", "answer=yes", "name=dev", "host=", "host=-x"):
        assert (await browser.post(PAGE, f"{right}&{mistake}")).status == 400
    await browser.post(PAGE)  # a second click on Repair joins this one
    assert cluster.repair.prompt is prompt and not prompt.answer.done()
    assert [(await browser.post(PAGE, right)).status for _ in range(2)] == [303, 400]
    assert prompt.answer.result().options == (("--new-host", "h"),)


async def test_the_cause_and_a_table_of_the_copies_stand_above_the_question(browser, cluster):
    now = datetime.now(UTC)
    cause = LossCause("etcd-2", DataTrouble.MISSING, "/var/lib/<etcd>")
    backup = ListedCopy("prod/old", CopyOrigin.BACKUP, 1, now - timedelta(hours=5), keys=0)
    question = replace(QUESTION, loss=LossReport(now, (cause,), (backup,), used=backup.name))
    cluster.repair = repairs.PageRepair(cluster)
    cluster.repair.introduce(question)
    cluster.repair.prompt = repairs.RepairPrompt(question)
    page = (await browser.get(PAGE)).text
    parts = ("/var/lib/&lt;etcd&gt; is missing", "<table", "5 h", "will be empty", question.text)
    assert sorted(parts, key=page.index) == list(parts) and shortcomings(page) == []


async def test_no_answer_is_a_no(cluster, monkeypatch):
    monkeypatch.setattr(repairs, "ANSWER_SECONDS", 0.01)
    with pytest.raises(Refused, match="nobody answered"):
        await asyncio.to_thread(repairs.PageRepair(cluster).ask, QUESTION, ())


async def test_a_read_only_dashboard_starts_no_repair(cluster, tmp_path):
    assert (await Browser(cluster, tmp_path, changes=False).post(PAGE)).status == 403
    assert cluster.repair is None


def test_every_change_has_words_for_its_event():
    assert set(TABLE) <= set(DEEDS)


async def test_the_event_of_a_pruned_backup_stays_and_a_restart_does_not_repeat_it(cluster):
    event = Happening(time.time(), "backup", "Backup of revision 7")
    for writer in (cluster.writer, HistoryWriter(cluster.writer.history)):
        writer.remember([event])
        await writer.flush()
    assert await happenings(cluster) == [event]


async def test_certificates_of_one_minute_are_one_event_whichever_hosts_are_reachable(cluster):
    now = datetime.now(UTC)
    for ages in ((500, 498, 100), (498,), (503, 500, -50)):
        starts = (now - CLOCK_TOLERANCE - timedelta(seconds=age) for age in ages)
        report = Mock(now=now, rows=[Mock(facts=Mock(not_before=each)) for each in starts])
        cluster.writer.remember(of_certificates(report))
        await cluster.writer.flush()
        events = [(round(now.timestamp() - x.at), x.page) for x in await happenings(cluster)]
        assert events == [(100, "/c/prod/certificates"), (500, "/c/prod/certificates")]
