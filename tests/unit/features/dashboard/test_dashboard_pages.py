"""What the pages of the dashboard say about a cluster."""

from __future__ import annotations

import json
import re
import time
from copy import replace
from datetime import UTC, datetime, timedelta
from urllib.parse import quote

import pytest

from etcdpilot.diagnosing.summary.status_view import with_lag
from etcdpilot.features.dashboard.clusters import WatchedCluster
from etcdpilot.features.dashboard.finding_rows import finding_cards
from etcdpilot.features.dashboard.history import MeasuredValues
from etcdpilot.features.dashboard.key_tree import Level
from etcdpilot.features.dashboard.pages.member_page import log_line
from etcdpilot.features.dashboard.verdict_wording import verdict
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.codes.codes import EXPLANATIONS
from etcdpilot.model.errors import Problem, SpecError
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.next_step import Repair
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import NOT_ASKED, ClusterEvidence
from etcdpilot.model.reports.logs import LogLine
from etcdpilot.model.state.membership import Quorum
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.runs import RunRecord
from tests.unit.doctor_evidence import cluster_evidence
from tests.unit.features.dashboard import sample_dashboard
from tests.unit.features.dashboard.sample_dashboard import NAMES, PLACES, Browser, status
from tests.unit.workflows.repair.broken_clusters import diagnosed

browser, cluster = sample_dashboard.browser, sample_dashboard.cluster  # fixtures


async def test_the_health_is_in_the_header_and_the_title_of_every_page(
    browser: Browser, cluster: WatchedCluster
) -> None:
    cluster.status = status(("etcd-1", "etcd-2"), None)
    for place in (*PLACES, "key?key=a", "nothing"):
        head = (await browser.get(f"/c/prod/{place}")).text.partition("<main")[0]
        assert "<title>✕ No quorum · " in head and "No quorum" in head.partition("<header")[2]
        update = json.loads((await browser.get(f"/c/prod/{place}", **{"x-parts": "yes"})).text)
        assert update["health"] == "✕ No quorum" and "No quorum" in update["parts"][0][2]


@pytest.mark.parametrize(
    ("place", "tab"),
    [("key?key=a", "Keys"), ("backup?name=a", "Backups"), ("member?name=etcd-0", "Members")],
)
async def test_a_page_below_another_marks_its_tab(browser: Browser, place: str, tab: str) -> None:
    assert f'aria-current="page">{tab}</a>' in (await browser.get(f"/c/prod/{place}")).text


def test_members_that_cannot_be_reached_are_not_said_to_have_lost_their_quorum(
    cluster: WatchedCluster,
) -> None:
    cluster.status = replace(status(), quorum=Quorum(3, 0, unseen=3))
    assert verdict(cluster).word == "Unreachable" and "writes" not in verdict(cluster).sentence


async def test_findings_from_before_the_members_changed_are_not_shown(
    browser: Browser, cluster: WatchedCluster
) -> None:
    cluster.status = status(("etcd-2",))
    finding = Finding(
        "CLU-004", Severity.ERROR, "etcd-2", "It is down.", remedy=Remedy(Command("apply"))
    )
    evidence = ClusterEvidence(
        name="prod", now=datetime.now(UTC), members=(), entries=NOT_ASKED, alarms=NOT_ASKED
    )
    cluster.diagnosis = Diagnosis(
        evidence, Quorum(3, 2), (finding,), next_step=Repair.by(finding, Command("apply"))
    )
    cluster._diagnosed = cluster._members(), time.time()
    banner = (await browser.get("/")).text.partition("Members</caption>")[0]
    assert "etcd-2: It is down." in banner and ">Repair</button>" in banner
    cluster.status = status()
    assert "CLU-004" not in (await browser.get("/")).text and verdict(cluster).kind == "work"


def test_findings_with_the_same_code_share_a_card_that_explains_it(cluster: WatchedCluster) -> None:
    found = [Finding("DISK-002", Severity.WARNING, x, "Slow.", "Why.", "Do this.") for x in NAMES]
    cards = finding_cards(found, cluster, changes=False)
    assert cards.count("<h3") == cards.count("Do this.") == cards.count("Slow.") == 1
    assert all(f"member?name={name}" in cards for name in NAMES)
    assert EXPLANATIONS["DISK-002"].title in cards and "explain" not in cards


async def test_a_database_at_three_percent_of_its_quota_does_not_look_full(
    browser: Browser, cluster: WatchedCluster
) -> None:
    used = round(0.03 * 2**31)
    rows = [replace(row, db_size=used, db_size_in_use=used) for row in status().members]
    cluster.status = replace(status(), members=tuple(rows))
    for place in ("", "members", "space"):
        page = (await browser.get(f"/c/prod/{place}")).text
        assert re.findall(r'width="([\d.]+)%" height="100%" class="used', page) == ["3.0"] * 3


async def test_a_member_is_in_maintenance_until_it_answers(
    browser: Browser, cluster: WatchedCluster
) -> None:
    *others, last = status().members
    rows = (*others, replace(last, state="down", db_size=None))
    cluster.status = replace(status(), members=rows, stopped=("etcd-1", last.name))
    assert (await browser.get("/c/prod/members")).text.count("in maintenance") == 1


async def test_the_leader_is_never_behind(browser: Browser, cluster: WatchedCluster) -> None:
    rows = [
        replace(row, applied_index=x)
        for row, x in zip(status().members, (100, 101, 90), strict=True)
    ]
    cluster.status = replace(status(), members=with_lag(tuple(rows), "etcd-0"))
    page = (await browser.get("/c/prod/members")).text
    assert re.findall(r'"Lag"[^>]*><div>(\d+)', page) == ["0", "0", "10"]


async def test_the_overview_has_numbers_and_times_for_programs(browser: Browser) -> None:
    found = json.loads((await browser.get("/c/prod/overview.json")).text)
    assert (found["failures_tolerated"], found["db_size"], found["quota"]) == (1, 2**20, 2**31)
    assert datetime.fromisoformat(found["certificate_expires_at"]) > datetime.now(UTC)
    assert found["numbers"]["Failures tolerated"] == "1" and found["last_backup_at"] is None


@pytest.mark.parametrize(
    "query",
    [
        "hours=0",
        "hours=99999999999999999",
        "minutes=²",
        "from=x",
        "from=9999-01-01",
        "from=0001-01-02",
        "until=0001-01-02",
        "until=latest&skip=999",
        "from=1m&until=2m",
    ],
)
async def test_odd_periods_give_a_page_or_a_clear_error(browser: Browser, query: str) -> None:
    page = await browser.get(f"/c/prod/timeline?{quote(query, safe='=&')}")
    assert page.status in (200, 400) and "Internal error" not in page.text


async def test_a_new_timeline_lists_the_plans_from_before_its_history(
    browser: Browser, cluster: WatchedCluster
) -> None:
    state = StateFolder(cluster.root)
    state.store.make()
    record = RunRecord(state, "restart", lambda: datetime.now(UTC) - timedelta(hours=5))
    record.begin(Plan("prod", sample_dashboard.WELL, ()))
    record.end(None)
    for query, kinds in (("", ["plan"]), ("?hours=1", [])):
        events = json.loads((await browser.get(f"/c/prod/timeline.json{query}")).text)
        assert [each["kind"] for each in events] == kinds


@pytest.mark.parametrize("place", ["", "members"])
async def test_a_page_says_what_is_wrong_with_the_cluster_file(
    browser: Browser, cluster: WatchedCluster, place: str
) -> None:
    problem = Problem("cluster.yaml", 9, 1, "<b>", "there is no such key")
    cluster.problem = SpecError("cluster.yaml has one problem.", problems=(problem,))
    page = (await browser.get(f"/c/prod/{place}")).text
    assert "cluster.yaml:9:1 &lt;b&gt; — there is no such key" in page


async def test_keys_that_are_listed_without_quorum_are_said_to_be_a_members_copy(
    browser: Browser, cluster: WatchedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def answer(*_asked: object, **_options: object) -> Level:
        return Level((), b"")

    monkeypatch.setattr("etcdpilot.features.dashboard.layout.Visit.ask_etcd", answer)
    assert "may be outdated" not in (await browser.get("/c/prod/keys")).text
    cluster.status = status(("etcd-1", "etcd-2"), None)
    assert "may be outdated" in (await browser.get("/c/prod/keys")).text


def test_the_banner_counts_warnings_as_doctor_does_and_names_the_first(cluster: WatchedCluster):
    slow = tuple(Finding("DISK-002", Severity.WARNING, x, "Slow.", "Why.", "Do.") for x in NAMES)
    cluster.diagnosis = diagnosed(cluster_evidence(), *slow)
    assert f"3 warnings. {EXPLANATIONS['DISK-002'].title}" in verdict(cluster).sentence


def test_a_warning_does_not_hide_that_a_check_has_failed(cluster: WatchedCluster):
    slow = Finding("DISK-002", Severity.WARNING, "etcd-0", "Slow.", "Why.", "Do.")
    cluster.diagnosis = diagnosed(cluster_evidence(alarms=Unknown("it timed out")), slow)
    assert verdict(cluster).word == "Not checked"


@pytest.mark.parametrize(
    ("error", "is_dimmed"),
    [("tls: client didn't provide a certificate", True), ("certificate has expired", False)],
)
def test_only_log_lines_that_a_check_causes_are_dimmed(error: str, is_dimmed: bool):
    text = f"rejected connection on peer endpoint: {error}"
    assert ('class="why"' in log_line(LogLine(text, "", "warn", text))) is is_dimmed


async def test_the_sentence_about_growth_agrees_with_the_chart_after_a_burst(browser, cluster):
    now, sizes = time.time(), [2**20] * 36 + [2**23] * 4
    readings = [MeasuredValues(now - 60 * (40 - n), "etcd-0", size=x) for n, x in enumerate(sizes)]
    cluster.writer.history.record(now, None, readings)
    cluster.writer.read_sizes(now)
    page = (await browser.get("/c/prod/space")).text
    assert "went from 1.0 MiB to 8.0 MiB. There is no steady growth" in page
