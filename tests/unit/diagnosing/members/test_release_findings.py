"""What `doctor` says about releases that are old, mixed or unknown."""

from __future__ import annotations

import json
import re
from copy import replace
from datetime import UTC, datetime, time, timedelta

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.console.documents import finding_document
from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.diagnosing.summary.evidence_gaps import gaps
from etcdpilot.model.etcd.releases import CHECKED_ON, NEWEST_KNOWN, RECOMMENDED, flaws_of
from etcdpilot.model.etcd.v2_api import COST_OF_DEFAULT
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Unknown
from etcdpilot.planning.checks.version_checks import releases_on_the_way, upgrade_refusals
from tests.unit.clusters import cluster
from tests.unit.doctor_evidence import MIB, cluster_evidence, member, status


def findings_for(*releases: str, **changes):
    members = (
        member(number, status={"version": release})
        for number, release in enumerate((releases * 3)[:3], 1)
    )
    return {each.rule: each for each in diagnose(cluster_evidence(*members, **changes))}


@pytest.mark.parametrize("managed", [False, True])
@pytest.mark.parametrize(
    ("release", "way"),
    [
        ("3.1.20", ["3.2", "3.3", "3.4", "3.5"]),
        ("3.3.15", ["3.4", "3.5"]),
        ("3.4.45", ["3.5"]),
    ],
)
def test_the_way_from_an_unmaintained_release_leads_through_every_minor(release, way, managed):
    remedy = findings_for(release, managed=managed)["VER-005"].remedy
    _, v2_cost, steps = str(remedy).rpartition(COST_OF_DEFAULT)
    assert bool(v2_cost) == ("3.4" in way and not managed)  # our own upgrade keeps the API
    assert re.findall(r"\d\.[\d.]*\d", steps) == way
    assert not managed or len(remedy.commands) == 1


def test_an_upgrade_that_skipped_a_minor_release_is_not_finished_directly():
    remedy = findings_for("3.2.21", "3.2.21", "3.4.23")["VER-002"].remedy
    assert re.findall(r"\d\.[\d.]*\d", str(remedy).partition(COST_OF_DEFAULT)[2]) == [
        "3.3",
        "3.4.23",
    ]


@pytest.mark.parametrize(
    ("release", "severity"), [("3.5.99", "info"), ("3.20.0", "warning"), ("4.0.0", "warning")]
)
def test_a_release_that_the_table_lacks_is_a_finding(release, severity):
    assert findings_for(release)["VER-006"].severity.value == severity


def test_the_newest_known_releases_are_no_finding():
    assert findings_for(str(NEWEST_KNOWN)) == findings_for(str(RECOMMENDED[3, 5])) == {}


def test_no_older_patch_passes_for_flawless():
    for newest in RECOMMENDED.values():
        assert all(flaws_of(Version(*newest.line, patch)) for patch in range(newest.patch))
    assert "VER-001" in findings_for(str(Version(*NEWEST_KNOWN.line, NEWEST_KNOWN.patch - 1)))


@pytest.mark.parametrize(("days", "is_named"), [(10, False), (60, True)])
def test_an_old_table_of_releases_is_named_as_a_gap(days, is_named):
    now = datetime.combine(CHECKED_ON + timedelta(days=days), time(), UTC)
    unchecked = map(str, gaps(replace(cluster_evidence(), now=now)))
    assert any(str(CHECKED_ON) in each for each in unchecked) == is_named


def test_json_and_explain_list_every_known_bug():
    bugs = [flaw.what for flaw in flaws_of(Version(3, 5, 30))]
    assert len(bugs) > 1
    assert finding_document(findings_for("3.5.30")["VER-001"])["details"] == bugs
    text = " ".join(CliRunner().invoke(main, ["explain", "VER-001"]).output.split())
    listed = json.loads(CliRunner().invoke(main, ["explain", "VER-001", "-o", "json"]).output)
    assert all(bug.split(" (")[0] in text and bug in " ".join(listed["details"]) for bug in bugs)


@pytest.mark.parametrize("target", [Version(3, 20, 0), Version(4, 0, 0)])
def test_no_advice_invents_a_release(target):
    (refusal,) = upgrade_refusals(cluster(), target, NEWEST_KNOWN)
    assert set(re.findall(r"\d\.[\d.]*\d", str(refusal.remedy))) == {str(NEWEST_KNOWN)}
    assert set(releases_on_the_way(Version(3, 5, 1), target)) <= {*RECOMMENDED.values(), target}


def test_numbers_that_an_old_release_does_not_report_lead_to_no_verdict():
    """The members of a busy cluster are asked at different revisions."""
    old = {"version": "3.3.15", "db_size": 900 * MIB, "db_size_in_use": 0, "raft_applied_index": 0}
    evidence = cluster_evidence(
        *(
            member(
                number,
                status=old | {"header": replace(status(number).header, revision=5000 + number)},
                hash=Unknown("the database is large"),
            )
            for number in (1, 2, 3)
        )
    )
    assert [each.rule for each in diagnose(evidence) if each.rule.startswith("DATA")] == []
    assert any("free space" in str(each) for each in gaps(evidence))


def test_a_bug_that_an_ended_line_never_fixed_leads_to_the_next_line():
    finding = findings_for("3.4.45")["VER-001"]
    assert "a watch can return keys" in finding.what
    assert str(RECOMMENDED[3, 5]) in str(finding.remedy)
