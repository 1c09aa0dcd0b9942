"""In an outage, one screen has the effect, the cause or "unknown", the evidence, and the step."""

from copy import replace

from etcdpilot.console.findings.diagnosis_json import diagnosis_document
from etcdpilot.console.findings.diagnosis_output import diagnosis_text
from etcdpilot.diagnosing.rules import diagnosis_of
from etcdpilot.diagnosing.summary.evidence_blocks import member_blocks, options_behind
from etcdpilot.model.reports.logs import RecentLog
from etcdpilot.model.reports.member_blocks import (
    LogExcerpt,
    MemberBlock,
    ProcessReport,
    QuotedLine,
    UnlikeSetting,
    rows_of,
)
from etcdpilot.workflows.change.member_locations import locate_member
from tests.unit.diagnosing.sound_members import member
from tests.unit.doctor_evidence import NOW, cluster_evidence, entry
from tests.unit.pod_evidence import failing, in_pods, pod, reported, waiting
from tests.unit.start_evidence import LINES, all_down, one_down, seen


def failed(number, *lines):
    """A member whose script says something that no rule knows."""
    said = QuotedLine(f"vault at 10.0.{number}.1 is sealed", NOW)
    block = MemberBlock(
        f"m{number}",
        ProcessReport("etcd.service is failed", exit_code=3, restarts=5),
        log=LogExcerpt(latest=(said,), longer=(QuotedLine("an earlier line"), said)),
        command=("/opt/etcd", "--name", f"m{number}"),
    )
    return seen(number, *lines, block=block)


def screen(evidence, **options):
    return diagnosis_text(diagnosis_of(evidence), **options)


def probe_failed(kind):
    event = {"reason": "Unhealthy", "involvedObject": {"uid": "u2"}}
    return {**event, "message": f"{kind} probe failed: no curl", "lastTimestamp": NOW.isoformat()}


def test_an_unknown_fault_is_called_unknown_and_has_its_evidence():
    said = screen(one_down(failed(2)))
    parts = ("c1 serves without m2", "The cause is unknown.", "exit code 3, 5 restarts", "sealed")
    places = [said.index(part) for part in parts]
    assert places == sorted(places) and said.count("\n") < 24
    assert "The cause is unknown" not in screen(one_down(failed(2, LINES["CLU-035"])))


def test_details_and_json_have_what_the_screen_leaves_out():
    evidence = one_down(failed(2))
    for part in ("Does it serve?", "Not checked", "/opt/etcd --name m2", "an earlier line"):
        assert part in screen(evidence, details=True) and part not in screen(evidence)
    document = diagnosis_document(diagnosis_of(evidence))
    assert document["is_cause_unknown"] and document["evidence"][0]["process"]["exit_code"] == 3


def test_members_with_the_same_fault_appear_once():
    said = screen(all_down(*map(failed, (1, 2, 3))))
    assert said.count("is sealed") == 1 and "Evidence of m1, and likewise m2 and m3" in said


def test_a_sound_cluster_has_no_evidence_and_keeps_its_five_questions():
    assert not member_blocks(cluster_evidence()) and not member_blocks(in_pods())
    assert "Does it serve?" in screen(cluster_evidence())


def test_a_pod_shows_its_end_its_probe_and_what_differs():
    document = pod(2, waiting("CrashLoopBackOff", exitCode=137), image="other/etcd:3.6")
    (block,) = member_blocks(failing(reported(document, probe_failed("Liveness"))))
    assert (block.process.exit_code, block.process.restarts) == (137, 5)
    assert [(x.name, x.output.text) for x in block.probes] == [("liveness", "no curl")]
    assert block.differences == (UnlikeSetting("image", "other/etcd:3.6", "bitnami/etcd:3.5"),)


def test_the_probe_of_a_working_member_is_shown_only_while_it_fails():
    evidence = in_pods(reported(pod(2), probe_failed("Liveness"), probe_failed("Startup")))
    (block,) = member_blocks(evidence)
    assert [each.name for each in block.probes] == ["liveness"]
    assert not member_blocks(replace(evidence, now=NOW.replace(hour=13)))


def test_a_block_has_the_options_that_its_error_names_or_else_its_urls(tmp_path):
    installed = member(tmp_path, 2)
    place = installed.options["listen-peer-urls"].rpartition("//")[2]
    named = MemberBlock("m2", log=LogExcerpt(latest=(QuotedLine(f"no way to {place} here"),)))
    names = [each.partition("=")[0] for each in options_behind(named, installed)]
    assert "listen-peer-urls" in names and "listen-client-urls" not in names
    assert len(options_behind(MemberBlock("m2"), installed)) == 4


def test_without_a_cause_the_block_says_what_the_host_shows():
    start = replace(failed(2), free_bytes=0, listeners=(("10.0.0.12:2380", "perl"),))
    (block,) = member_blocks(one_down(start))
    assert block.files == ("the disk of /var/lib/etcd is full", "10.0.0.12:2380 is in use by perl")


def test_a_long_line_is_never_cut_inside_a_path():
    for before in range(0, 200, 7):
        text = f"{'so ' * (before // 3)}/var/lib/rancher/rke2/server/cred/passwd {'is newer ' * 40}"
        (row,) = rows_of(MemberBlock("m2", log=LogExcerpt(latest=(QuotedLine(text),))), NOW)
        assert "/rke2/server/cred/passwd" in row.text and len(row.text) < len(text)


def test_a_block_says_whose_data_the_member_has_and_how_far_it_goes():
    data = {"stored": (entry(1), entry(2)), "logged": 7, "applied": 9000}
    (block,) = member_blocks(one_down(seen(2, data=data)))
    assert dict(rows_of(block, NOW))["Data"] == "cluster c1, 2 members, last index 7, applied 9000"
    assert "2 members (m1, m2)" in dict(rows_of(block, NOW, details=True))["Data"]


def test_members_with_the_same_lines_and_the_data_of_different_clusters_appear_apart():
    other = replace(failed(3), data=seen(3, data={"cluster_id": "c2"}).data)
    said = screen(all_down(failed(1), failed(2), other))
    assert "Evidence of m1, and likewise m2:" in said and "cluster c2" in said


def test_a_member_that_works_and_keeps_warning_has_a_block():
    warned = MemberBlock("m2", log=LogExcerpt(latest=(QuotedLine("the moon is full", NOW, True),)))
    evidence = cluster_evidence(logs=(RecentLog("m2", block=warned),))
    block = screen(evidence).partition("Evidence of m2:")[2]
    assert "the moon is full" in block and "cluster c1, " in block and "last index 9000" in block


def test_an_unknown_cause_gets_the_command_for_the_whole_log_and_no_guess(tmp_path):
    installed = member(tmp_path, 2)
    start = replace(failed(2), location=locate_member(installed), runs=True)
    for evidence in (all_down(start), one_down(replace(start, runs=False))):
        said = screen(replace(evidence, installed=(installed,)))
        assert said.count("etcdpilot logs m2 --last 100000") == 1
        assert "Check the endpoints" not in said
