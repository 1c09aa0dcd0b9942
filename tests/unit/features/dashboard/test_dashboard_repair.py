"""The page of a repair gives only the answers that a person has given, and the past stays."""

import asyncio
import json
import re
import time
from copy import replace
from datetime import UTC, datetime, timedelta
from html import escape, unescape
from unittest.mock import Mock

import pytest

from etcdpilot.console.recovery.copy_table import CopyRow, CopyTable
from etcdpilot.features.dashboard import page_repairs
from etcdpilot.features.dashboard.happenings import DEEDS, happenings
from etcdpilot.features.dashboard.history_recorder import HistoryWriter
from etcdpilot.features.dashboard.noticed_changes import Happening, of_certificates
from etcdpilot.features.dashboard.repair_log import Restored, StepResult
from etcdpilot.model.advice import Remedy
from etcdpilot.model.consent import Consent
from etcdpilot.model.errors import Refused
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.key_counts import KeyCounts, PrefixCount
from etcdpilot.model.losses import (
    CopyOrigin,
    DataTrouble,
    KeyLoss,
    ListedCopy,
    LossCause,
    LossReport,
)
from etcdpilot.model.next_step import NEW_HOST, ManualTask, Question, Repair, Topic
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.unused_data import short_name
from etcdpilot.model.reports.way_back import by_restore
from etcdpilot.model.selection import Selection
from etcdpilot.model.state.generations import SettingChange
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.pki.authority import CLOCK_TOLERANCE
from etcdpilot.workflows.commands.command_table import TABLE
from tests.support.accessibility import shortcomings
from tests.unit.features.dashboard.sample_dashboard import WELL, Browser, browser, cluster

__all__ = ["browser", "cluster"]  # fixtures

PAGE = "/c/prod/repair"
CAUSE = Finding("CLU-004", Severity.ERROR, "etcd-2", "It is down.")
ANSWERS = (ManualTask(CAUSE, Remedy("No")), Repair(CAUSE, Remedy("Yes"), options=(NEW_HOST,)))
QUESTION = Question(CAUSE, Topic.LOST_HOST, "Is it gone?", ANSWERS)


async def test_a_loss_needs_the_open_question_an_offered_answer_and_the_name(browser, cluster):
    cluster.repair = page_repairs.PageRepair(cluster)
    prompt = cluster.repair.prompt = page_repairs.RepairPrompt(QUESTION)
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
    cluster.repair = page_repairs.PageRepair(cluster)
    cluster.repair.introduce(question)
    cluster.repair.prompt = page_repairs.RepairPrompt(question)
    page = (await browser.get(PAGE)).text
    parts = (
        "data of etcd-2 is missing",
        "/var/lib/&lt;etcd&gt;",
        "<table",
        "5 h",
        "will be empty",
        question.text,
    )
    assert sorted(parts, key=page.index) == list(parts) and shortcomings(page) == []


MARKUP = "<b>x</b>"
COMPARED = CopyTable(
    (LossCause("etcd-2", DataTrouble.MISSING), LossCause("etcd-1", DataTrouble.MISSING)),
    (
        CopyRow("etcd-0", "runs", "sound", 1063, "used", 566, 2017, 3),
        CopyRow(MARKUP, "stored", "not read", 1009, "54 revisions behind", age="4 min"),
        CopyRow("2 more", "stored", "not read", 7, is_summary=True),
    ),
    conclusion="Later writes are lost.",
)


def rows_in(page):
    rows = re.findall(r"<tr>(.*?)</tr>", page.partition("<tbody>")[2])
    cells = (re.findall(r"<t[hd] .*?</t[hd]>", row) for row in rows)
    return [[unescape(re.sub(r"<.*?>", "", cell)) for cell in row] for row in cells]


def assert_in_order(page, *parts):
    assert sorted(parts, key=page.index) == list(parts)
    assert shortcomings(page) == [] and "<pre" not in page and MARKUP not in page


async def test_a_plan_has_one_table_with_a_cell_for_each_fact_of_each_copy(browser, cluster):
    repair = cluster.repair = page_repairs.PageRepair(cluster)
    listed = LossReport(datetime.now(UTC), copies=(ListedCopy("earlier", CopyOrigin.BACKUP),))
    repair.publish(listed, COMPARED)
    repair.tell("looking for backups", "… ")
    repair.show_loss(replace(listed, follows_table=True))
    repair.prompt = page_repairs.RepairPrompt(Plan("prod", WELL, ()))
    page = (await browser.get(PAGE)).text
    assert rows_in(page) == [
        ["etcd-0", "runs", "sound", "", "1,063", "566", "usedKeys: 2,017 certain, 3 doubtful"],
        [MARKUP, "stored", "not read", "4 min", "1,009", "–", "54 revisions behind"],
        ["2 more", "stored", "not read", "", "≤ 7", "–", ""],
    ]
    cause = "The data of etcd-1 and etcd-2 is missing."
    assert_in_order(page, cause, "<table", COMPARED.conclusion, "Approve and carry out")
    assert "looking for backups" not in page and page.count("<table") == 1


async def test_a_later_plan_does_not_show_the_cause_and_loss_of_an_earlier_one(browser, cluster):
    repair = cluster.repair = page_repairs.PageRepair(cluster)
    repair.publish(CAUSE, COMPARED, StepResult("start etcd-0", has_succeeded=True))
    repair.prompt = page_repairs.RepairPrompt(Plan("prod", WELL, ()))
    page = (await browser.get(PAGE)).text
    assert "<table" not in page and CAUSE.what not in page
    assert_in_order(page, "Approve and carry out", "start etcd-0")


@pytest.mark.parametrize(
    ("error", "result"),
    [
        (None, "Repaired, with the loss"),
        (Refused("It has failed.", code="REF-002"), "It has failed."),
    ],
)
async def test_the_result_comes_first_and_the_way_back_is_a_command(
    browser, cluster, error, result
):
    cluster.selection = Selection("my file.yaml")
    repair = cluster.repair = page_repairs.PageRepair(cluster)
    repair.publish(CAUSE, COMPARED, StepResult("start etcd-0", has_succeeded=True))
    repair.publish(Restored(None, (Remedy("Restart the clients."),)))
    repair.tell("Continuing without a backup.")
    report, repair.doing = repair.run.report, ""
    report.causes[CAUSE.rule, CAUSE.where] = CAUSE
    report.changes, report.kept, report.error = ["write a.env"], [("etcd-0", "/old")], error
    report.edits = (SettingChange("etcd.version", "3.5.1", MARKUP),)
    report.given_up, report.way_to = [GivenUpCopy("etcd-0", name=MARKUP)], by_restore
    report.moves = [Mock(**{"before.histories": (("etcd-0",), ("etcd-1",))})]
    page = (await browser.get(PAGE)).text
    report.moves = []
    command = f"etcdpilot undo {short_name(MARKUP)} -f 'my file.yaml'"
    tasks = ("without a backup", "Restart the clients.", "etcd.version")
    evidence = (CAUSE.what, "Copies of the data", "write a.env", "/old", "start etcd-0")
    assert_in_order(page, result, *tasks, f'data-copy="{escape(command)}"', *evidence)
    (way,) = json.loads((await browser.get(f"{PAGE}.json")).text)["way_back"]
    assert way["undo"]["line"] == command
    assert way["restore"]["line"] == f"etcdpilot restore '{MARKUP}' -f 'my file.yaml'"


async def test_the_result_counts_the_lost_keys_of_the_history_that_was_given_up(
    browser, cluster, monkeypatch
):
    one, other = (ListedCopy(name, CopyOrigin.MEMBER, 5) for name in ("etcd-0", "etcd-2"))
    counts = KeyCounts((PrefixCount(MARKUP.encode(), 7, 0, 2),), 9, 4, 5, 5)
    keys = (KeyLoss(one, other, counts.reversed()), KeyLoss(other, one, counts))
    loss = LossReport(datetime.now(UTC), copies=(one, other), keys=keys)
    repair = cluster.repair = page_repairs.PageRepair(cluster)
    answer = Repair(CAUSE, Remedy("Keep it"), consent=Consent(keeps=("etcd-0", "etcd-1")))
    monkeypatch.setattr(repair, "answer_to", lambda _: answer)
    repair.ask(replace(QUESTION, loss=loss), ())
    repair.run.report.changes, repair.doing = ["remove etcd-2"], ""
    page = (await browser.get(PAGE)).text
    assert_in_order(page, "continues with the data of etcd-0", "7 keys lost", "<table")
    assert "2 keys lost" not in page


@pytest.mark.parametrize("is_uncounted", [False, True])
async def test_a_rebuild_from_a_minority_is_no_plain_success(browser, cluster, is_uncounted):
    repair = cluster.repair = page_repairs.PageRepair(cluster)
    repair.publish(replace(COMPARED, has_uncounted_loss=is_uncounted))
    repair.run.report.changes, repair.doing = ["start etcd-0"], ""
    assert ("writes may be lost" in (await browser.get(PAGE)).text) == is_uncounted


async def test_no_answer_is_a_no(cluster, monkeypatch):
    monkeypatch.setattr(page_repairs, "ANSWER_SECONDS", 0.01)
    with pytest.raises(Refused, match="nobody answered"):
        await asyncio.to_thread(page_repairs.PageRepair(cluster).ask, QUESTION, ())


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
