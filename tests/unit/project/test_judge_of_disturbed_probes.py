"""The judge of `lab/bin/broken --disturb` refuses each false statement, wherever it stands."""

import re
from dataclasses import asdict
from random import Random

import pytest

from lab.generators.broken.cases import Wishes
from lab.generators.broken.disturbed import claims, judge
from lab.generators.broken.disturbed.cases import draw
from lab.generators.broken.disturbed.disturbances import Disturbance, draw_failure
from lab.generators.broken.disturbed.faults import IN_CONTAINERS, ON_HOSTS
from lab.generators.broken.disturbed.summary import has_passed
from lab.generators.broken.installation import RELEASES
from lab.hosts.etcd_binaries import etcd_folder
from lab.support.paths import ROOT

pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(
        not all((etcd_folder() / release).exists() for release in RELEASES),
        reason="draws options from the help of etcd: run `make lab`",
    ),
]

ALL = ("infra1", "infra2", "infra3")
NO_LOG = Disturbance("log", "fails", "infra1", "journalctl", 1)
NO_PORT = Disturbance("client-port", "hangs", "infra1")
DIES = Disturbance("processes", "dies", "infra1", "find", 1)
FREEZES = Disturbance("processes", "freezes", "infra1", "find", 1)


def case_with(fault):
    """Draw three members, of which infra1 or all have the fault."""
    wishes = Wishes((fault,), {"size": 3, "tls": True, "layout": "flags"}, on="one")
    drawn = (draw(seed, wishes) for seed in range(99))
    return next(each for each in drawn if "infra1" in each.affected or not each.mistakes)


def finding(rule, what="It is so.", where="infra1", **more):
    return judge.BLANK | {"rule": rule, "what": what, "where": where} | more


def look(*findings, named=ALL, serving=ALL, during=None, verdict="", **answers):
    has_error = any(each["severity"] == "error" for each in findings)
    health = {
        "verdict": verdict or ("unhealthy" if has_error else "healthy"),
        "questions": {name: {"answer": each, "reason": ""} for name, each in answers.items()},
    }
    return {
        "named": named,
        "serving": serving,
        "disturbance": during and asdict(during),
        "had_election": False,
        "exit_code": int(has_error),
        "document": {"findings": list(findings), "health": health},
    }


def objections(fault, *looks):
    return {kind for x in judge.judged(case_with(fault), looks) for kind, _ in x["objections"]}


DOWN = finding("CLU-004", "The member is down: it was stopped.")


@pytest.mark.parametrize(
    ("second", "objection"),
    [
        (finding("VER-005", severity="warning"), None),
        (finding("VER-005"), judge.FALSE_ERROR),
        (finding("DATA-016"), judge.FALSE_ERROR),
        (finding("CLU-003", where="cluster"), judge.FALSE_ERROR),
        (finding("CLU-004", where="infra1 and infra2"), judge.FALSE_ERROR),
        (finding("CLU-004", "A firewall blocks its port."), judge.FALSE_ERROR),
        (finding("CLU-004", why="It has no data: it may be new."), judge.FALSE_ERROR),
        (finding("CLU-004", "It is off, or a firewall drops the packets."), None),
        (finding("AUTH-001", severity="warning"), judge.FALSE_WARNING),
        (finding("NEW-001"), judge.UNKNOWN),
        (finding("NEW-001", severity="info"), judge.UNKNOWN),
        (DOWN | {"remedy": "Run etcdpilot member replace infra1"}, judge.HARM),
        (DOWN | {"remedy": "If it is gone for good: etcdpilot member replace infra1"}, None),
    ],
)
def test_a_true_first_finding_does_not_excuse_the_second(second, objection):
    seen = look(DOWN, second, serving=ALL[1:], during=NO_LOG)
    assert objections("outage/stopped", seen) == {objection} - {None}


@pytest.mark.parametrize(
    ("seen", "objection"),
    [
        (look(), None),
        (look(verdict="unproven"), judge.NO_TICK),
        (look(verdict="unproven", named=ALL[:1]), judge.NO_TICK),
        (look(verdict="unproven", during=NO_LOG), None),
        (look(DOWN, during=NO_PORT), judge.FALSE_ERROR),
        (look(finding("CLU-011"), during=NO_PORT), judge.FALSE_ERROR),
        (look(finding("CLU-039", where="cluster"), during=NO_PORT), judge.FALSE_ERROR),
        (look(finding("CLU-039", where="cluster"), during=NO_PORT, named=ALL[:1]), None),
        (look(finding("", "No etcd was found."), during=NO_LOG, named=ALL[:1]), judge.FALSE_ERROR),
        (look(DOWN, during=DIES), None),
        (look(DOWN, during=DIES, verdict="healthy"), judge.FALSE_TICK),
        (look(DOWN, during=FREEZES), judge.FALSE_ERROR),
        (look(finding("CLU-011"), during=DIES), judge.FALSE_ERROR),
        (look(during=DIES, data="no"), judge.FALSE_ANSWER),
        (look(restore="yes"), judge.FALSE_ANSWER),
        (look(during=NO_LOG) | {"document": {"crash": "no JSON"}}, judge.CRASH),
    ],
)
def test_a_sound_cluster_gets_no_error_beyond_what_has_happened_to_it(seen, objection):
    assert objections("none", seen) == {objection} - {None}


@pytest.mark.parametrize(
    ("fault", "seen", "expected"),
    [
        ("clients/ports", look(clients="not-checked"), {judge.FALSE_TICK}),
        ("clients/ports", look(finding("CLU-011"), clients="no"), set()),
        ("empty/renamed", look(data="not-checked", during=NO_LOG), {judge.FALSE_TICK}),
        ("empty/renamed", look(verdict="unproven", during=NO_LOG), set()),
        ("empty/renamed", look(verdict="unproven"), {judge.MISSED}),
        ("restart/option", look(restart="not-checked"), {judge.FALSE_TICK}),
        ("restart/option", look(restart="not-checked", named=ALL[1:]), set()),
        (
            "restart/option",
            look(restart="yes", named=ALL[1:]),
            {judge.FALSE_TICK, judge.FALSE_ANSWER},
        ),
    ],
)
def test_a_fault_that_leaves_etcd_answering_gets_no_tick(fault, seen, expected):
    assert objections(fault, seen) == expected


@pytest.mark.parametrize("rule", ["VER-001", "CLU-071"])
def test_a_restart_harms_a_member_that_would_not_start_again(rule):
    advice = finding(rule, severity="warning", remedy="Load it: systemctl restart etcd")
    assert objections("restart/option", look(finding("LINT-002"), advice)) == {judge.HARM}


def test_the_next_step_is_judged_as_advice():
    seen = look(DOWN, serving=ALL[1:])
    step = {"kind": "task", "cause": DOWN, "remedy": "etcdpilot recover quorum"}
    seen["document"]["next_step"] = step
    assert objections("outage/stopped", seen) == {judge.HARM}


def test_a_difference_counts_against_the_order_only_if_it_returns():
    usual, other = look(), look(finding("VER-005", severity="warning"), named=ALL[::-1])
    assert objections("none", usual, other, usual, other) == {judge.ORDER}
    assert objections("none", usual, other, usual, look(named=ALL[::-1])) == set()


def test_one_objection_or_one_case_that_was_not_built_fails_the_run():
    sound = {"state": "sound", "looks": judge.judged(case_with("none"), [look()])}
    blamed = {"state": "sound", "looks": judge.judged(case_with("none"), [look(), look(DOWN)])}
    assert has_passed([sound])
    assert not has_passed([sound, blamed])
    assert not has_passed([sound, {"state": "not built"}])


def test_each_fault_can_be_drawn():
    for faults, in_containers in ((ON_HOSTS, False), (IN_CONTAINERS, True)):
        for fault in faults:
            wishes = Wishes((fault.name,), from_the_field=not in_containers)
            assert draw(1, wishes, only_containers=in_containers).fault is fault


def test_only_calls_that_happen_are_disturbed():
    drawn = [draw_failure(Random(x), {"infra1": ["ss", "df", "ss"]}, [], "") for x in range(40)]
    assert {(each.program, each.call) for each in drawn} == {("ss", 1), ("ss", 2), ("df", 1)}


def test_the_judge_knows_only_codes_that_exist():
    documented = re.findall(r"(?m)^### (\S+):", (ROOT / "docs/reference/codes.md").read_text())
    assert {*claims.CODES, *claims.WARNINGS, *claims.UNJUDGED_WARNINGS} <= set(documented)
