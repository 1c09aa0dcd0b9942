"""The overview names the cause of a fault once, and answers the five questions only with proof."""

import re
import time
from copy import replace
from datetime import UTC, datetime, timedelta
from html import unescape

import pytest

from etcdpilot.diagnosing.summary.five_questions import backups_answer
from etcdpilot.features.dashboard import fault_causes
from etcdpilot.features.dashboard.pages import overview_page
from etcdpilot.features.dashboard.verdict_wording import quota_days
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.losses import DataTrouble, LossCause
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import NOT_ASKED, ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.health_answers import HealthAnswer, HealthAnswers
from etcdpilot.model.reports.known_backups import Backups, HashCheck, HashResult
from etcdpilot.model.reports.member_blocks import MemberBlock, ProcessReport
from etcdpilot.model.spec.backup_settings import LastBackup
from tests.support.accessibility import shortcomings
from tests.unit.doctor_evidence import cluster_evidence, desired
from tests.unit.features.dashboard.sample_dashboard import NAMES, browser, cluster, status

__all__ = ["browser", "cluster"]  # fixtures

NO_QUORUM = Finding.critical("CLU-003", "cluster", "The cluster has no quorum.")
ANSWERS = (
    HealthAnswer.yes("all serve"),
    HealthAnswer.no("<b>etcd-1</b> refuses"),
    HealthAnswer.in_doubt("a probe has failed"),
    HealthAnswer.not_checked("its files are unknown"),
    HealthAnswer.yes("a backup is there"),
)


def down(name, reason="etcd does not run on its host"):
    return replace(Finding.critical("CLU-004", name, f"It is down: {reason}."), reason=reason)


def diagnose(cluster, *findings):
    members = tuple(MemberEvidence(name, "https://10.0.0.1:2379", None) for name in NAMES)
    evidence = ClusterEvidence(
        name="prod", now=datetime.now(UTC), members=members, entries=NOT_ASKED, alarms=NOT_ASKED
    )
    cluster.diagnosis = Diagnosis(evidence, cluster.status.quorum, findings)
    cluster._diagnosed = cluster._members(), time.time()


def texts(pattern, page):
    return [unescape(re.sub(r"<.*?>", "", each)) for each in re.findall(pattern, page)]


@pytest.mark.parametrize(
    ("missing", "faults", "cause"),
    [
        ((2, 1), (down("etcd-1"), down("etcd-2")), "The data of etcd-1 and etcd-2 is missing."),
        ((), (down("etcd-2"), down("etcd-1")), "etcd-1 and etcd-2: etcd does not run on its host."),
        (
            (1,),
            (down("etcd-1"), down("etcd-2", "its host is <gone>")),
            "The data of etcd-1 is missing. etcd-2: its host is <gone>.",
        ),
    ],
)
async def test_the_banner_names_a_lost_quorum_once_and_then_its_cause(
    browser, cluster, monkeypatch, missing, faults, cause
):
    lost = [LossCause(NAMES[number], DataTrouble.MISSING) for number in missing]
    monkeypatch.setattr(fault_causes, "data_faults", lambda _: lost)
    cluster.status = status(NAMES[1:], None)
    diagnose(cluster, NO_QUORUM, *faults)
    page = (await browser.get("/")).text
    assert texts(r'<p class="cause">.*?</p>', page) == [f"Cause: {cause}"]
    (banner,) = texts(r'<section class="verdict.*?</section>', page)
    assert banner.count("quorum") == 1 and "1 of 3 voters answer, 2 needed" in banner


def test_a_member_that_only_needs_a_start_does_not_hide_another_ones_lost_data(
    cluster, monkeypatch
):
    monkeypatch.setattr(
        fault_causes, "data_faults", lambda _: [LossCause("etcd-2", DataTrouble.MISSING)]
    )
    diagnose(cluster, down("etcd-1"), NO_QUORUM)
    shown = fault_causes.causes_view(cluster.diagnosis)
    assert "The data of etcd-2 is missing. etcd-1: etcd does not run" in shown


@pytest.fixture
def answered(cluster, monkeypatch):
    health = HealthAnswers(dict(zip(HealthQuestion, ANSWERS, strict=True)), has_errors=False)
    monkeypatch.setattr(overview_page, "health_answers", lambda *_: health)
    diagnose(cluster)
    return cluster


async def test_each_of_the_five_questions_has_its_answer_and_the_reason(browser, answered):
    page = (await browser.get("/")).text
    assert texts(r"<dd>.*?</dd>", page) == [
        "Yes: all serve",
        "No: <b>etcd-1</b> refuses",
        "Not checked: a probe has failed",
        "Not checked: its files are unknown",
        "Yes: a backup is there",
    ]
    assert len(set(texts(r"<dt>.*?</dt>", page))) == 5 and shortcomings(page) == []


def fails_and_returns(cluster):
    for each in (status(("etcd-2",)), status()):
        cluster._take(each, time.time())


def is_unreachable_for_a_while(cluster):
    cluster._fail(HostFailed("prod", "No answer."))
    cluster._take(status(), time.time())


@pytest.mark.parametrize(
    ("event", "reason"),
    [
        (lambda x: setattr(x, "diagnosis", None), "first check"),
        (lambda x: setattr(x, "undiagnosed", HostFailed("prod", "No.")), "has failed"),
        (lambda x: setattr(x, "_diagnosed", (x._members(), time.time() - 120)), "too old"),
        (lambda x: x._fail(HostFailed("prod", "No answer.")), "cannot be checked"),
        (lambda x: x._take(status(("etcd-2",)), time.time()), "has changed"),
        (fails_and_returns, "has changed"),
        (is_unreachable_for_a_while, "has changed"),
    ],
)
async def test_no_answer_is_shown_that_may_be_out_of_date(browser, answered, event, reason):
    event(answered)
    shown = texts(r"<dd>.*?</dd>", (await browser.get("/")).text)
    assert len(shown) == 5
    assert all(each.startswith("Not checked") and reason in each for each in shown)


def test_without_a_forecast_the_database_shows_how_full_it_is(cluster):
    rows = tuple(replace(row, db_size=2**29) for row in status().members)
    cluster.status = replace(status(), members=rows)
    assert quota_days(cluster)[:3] == ("Database full", "25 %", "of 2.0 GiB; no forecast yet")


async def test_the_overview_has_the_evidence_that_doctor_shows(browser, cluster):
    cluster.status = status(NAMES[1:], None)
    diagnose(cluster, NO_QUORUM)
    block = MemberBlock("k3s", ProcessReport("<b> is failed", exit_code=3), is_member=False)
    evidence = replace(cluster.diagnosis.evidence, lookalikes=(block,))
    cluster.diagnosis = replace(cluster.diagnosis, evidence=evidence)
    page = (await browser.get("/")).text
    assert "&lt;b&gt; is failed, exit code 3" in page and not shortcomings(page)


def test_the_answer_about_backups_gives_the_age_of_now_and_not_of_the_last_check():
    taken = datetime.now(UTC) - timedelta(minutes=8, seconds=5)
    newest = LastBackup("prod/b", "file:///backups/prod/b", 3, taken, taken, "1")
    backups = Backups(newest, timedelta(minutes=6), None, newest_hash=HashCheck(HashResult.MATCHES))
    evidence = cluster_evidence(**desired(backups=backups))
    answer = backups_answer(overview_page.with_present_age(evidence), ())
    assert "is 8 minutes old" in answer.reason
