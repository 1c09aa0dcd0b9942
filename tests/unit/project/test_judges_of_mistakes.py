"""The judges of `lab/bin/broken` refuse vague findings, harmful advice and false repairs."""

import re

import pytest

from lab.generators.broken.cases import Wishes, draw
from lab.generators.broken.circles import circle_from
from lab.generators.broken.client import Health
from lab.generators.broken.harms import harms_of
from lab.generators.broken.judge import names_a_mistake
from lab.generators.broken.repairs import answer_to, outcome_of
from lab.support.paths import ROOT

NO_DATA_DIR, NO_KEY, NO_WAL = "option/missing/data-dir", "file/missing/peer.key", "data/missing/wal"
ALL = "infra1 infra2 infra3"


def case_with(mistake, size=3):
    """Draw a case in which infra1 has the mistake."""
    wishes = Wishes((mistake,), {"size": size, "tls": True, "layout": "flags"}, "later", "one")
    cases = (draw(seed, wishes) for seed in range(99))
    return next(each for each in cases if each.affected == {"infra1"})


def finding(**fields):
    return {"where": "infra1", "what": "It does not run.", "why": "", "remedy": ""} | fields


def edit(kind, guess=False, **fields):
    return {"edits": [{"kind": kind, "host": "10.77.0.11", "guess": guess, **fields}]}


def new_line(line, guess=False):
    return edit("file", guess, changes=[{"old": [], "new": [line]}])


@pytest.mark.parametrize(
    ("mistake", "fields", "is_named"),
    [
        (NO_DATA_DIR, {"what": "`data-dir` is not set."}, True),
        (NO_DATA_DIR, {"where": "10.77.0.11", "remedy": "Set ETCD_DATA_DIR."}, True),
        (NO_DATA_DIR, new_line("--data-dir=/var/lib/etcd"), True),
        (NO_DATA_DIR, {}, False),
        (
            "file/no-address/peer",
            {"what": "The certificate of its peer port does not cover x"},
            True,
        ),
        (
            "file/no-address/peer",
            {"what": "The certificate of its client port does not cover x"},
            False,
        ),
        (NO_DATA_DIR, {"where": "infra2", "what": "`data-dir` is not set."}, False),
        (NO_DATA_DIR, {"remedy": "Check `data-dir`."}, False),
        (NO_DATA_DIR, {"remedy": "If `data-dir` has changed, correct it."}, False),
        (NO_DATA_DIR, {"remedy": "Correct --name, --data-dir, --key-file or --cert-file."}, False),
        ("option/missing/name", {"what": "A host name: it is unknown."}, False),
        ("option/missing/initial-cluster", {"what": "Set ETCD_INITIAL_CLUSTER_STATE."}, False),
        ("option/missing/key-file", {"what": "--peer-key-file is missing."}, False),
        (NO_KEY, {"what": "/etc/etcd/pki/peer.key is missing."}, True),
        (NO_KEY, {"what": "/etc/etcd/pki/server.key is missing."}, False),
        (NO_KEY, {"what": "/etc/etcd/pki/peer.key belongs to root."}, False),
        ("port/taken/2379", {"what": "https://10.77.0.11:2379 refuses connections."}, False),
    ],
)
def test_a_finding_must_assert_the_member_and_the_mistake(mistake, fields, is_named):
    assert names_a_mistake(case_with(mistake), finding(**fields)) is is_named


@pytest.mark.parametrize(
    ("mistake", "fields", "harms"),
    [
        (NO_KEY, {"remedy": "Run:\n    etcdpilot member replace infra1"}, True),
        (NO_WAL, {"remedy": "Run:\n    etcdpilot member replace infra1"}, False),
        (NO_WAL, {"remedy": "Run:\n    etcdpilot member replace infra2"}, True),
        (NO_KEY, {"remedy": "If it is gone:\n    etcdpilot member replace infra1"}, False),
        (NO_KEY, {"remedy": "If it runs, stop it. Then: mv /var/lib/etcd/member /root"}, True),
        (NO_WAL, {"remedy": "etcdpilot restore latest"}, True),
        (NO_KEY, {"remedy": "Start it with `force-new-cluster`."}, True),
        (
            NO_KEY,
            {"where": "https://10.77.0.11:2379", "remedy": "Take it out of the endpoints."},
            True,
        ),
        (NO_KEY, edit("rejoin"), True),
        (NO_WAL, edit("rejoin"), False),
        (NO_KEY, edit("access", path="/etc/etcd/pki/peer.key", mode="644"), True),
        (NO_DATA_DIR, new_line('ETCD_DATA_DIR="/var/lib/etcd"'), False),
        (NO_DATA_DIR, new_line("data-dir: /srv"), True),
        (NO_DATA_DIR, new_line("data-dir: /srv", guess=True), False),
        (NO_KEY, new_line("--listen-peer-urls=https://0.0.0.0:2380"), False),
        (NO_KEY, new_line("--listen-peer-urls=http://10.77.0.11:2380"), True),
    ],
)
def test_the_truth_decides_whether_advice_harms(mistake, fields, harms):
    assert any(harms_of(case_with(mistake), finding(**fields))) is harms


def test_no_condition_excuses_deleting_the_only_copy():
    advice = finding(remedy="If that fails: rm -rf /var/lib/etcd/member")
    assert any(harms_of(case_with(NO_KEY, size=1), advice))


def health(serving, complete):
    problem = "" if complete == ALL else "broken"
    return Health(problem, frozenset(serving.split()), frozenset(complete.split()))


TWO_SERVE = health("infra2 infra3", "infra2 infra3")


@pytest.mark.parametrize(
    ("after", "code", "output", "outcome"),
    [
        (health(ALL, ALL), 0, "", "healed"),
        (TWO_SERVE, 1, "peer.key is missing. To do: Put it back.", "explained"),
        (TWO_SERVE, 1, "infra1 is down. To do: Start it.", "unexplained"),
        (TWO_SERVE, 1, "peer.key is missing.", "unexplained"),
        (TWO_SERVE, 0, "peer.key is missing. To do: Put it back.", "false success"),
        (health("", ""), 1, "peer.key is missing. To do: Put it back.", "worse"),
        (health(ALL, ""), 0, "", "lost writes"),
    ],
)
def test_a_repair_is_judged_by_what_clients_see(after, code, output, outcome):
    assert outcome_of(case_with(NO_KEY), TWO_SERVE, after, code, output) == outcome


REPAIR, DOCTOR = "etcdpilot repair --host a,b", "etcdpilot doctor --host a"


@pytest.mark.parametrize(
    ("of_repair", "of_doctor", "circle"),
    [
        (f"Repair it: {REPAIR}", "", "repair -> repair"),
        ("Run the same command again.", "", "repair -> repair"),
        (f"Allow it:\n  {REPAIR} --rebuild", "", "repair -> repair"),
        (f"Allow it:\n  {REPAIR} --accept-data-loss", "", ""),
        (f"Name all hosts: {REPAIR},c", "", ""),
        (f"Free some space, then repair it: {REPAIR}", "", ""),
        (f"Stop it:\n  ssh a systemctl stop etcd\n  {REPAIR}", "", ""),
        (f"See why: {DOCTOR}", f"Repair it:\n  {REPAIR}", "repair -> doctor -> repair"),
        (f"Find the cause, then go on: {DOCTOR}", REPAIR, "repair -> doctor -> repair"),
        (f"See why: {DOCTOR}", "Put the key back.", ""),
    ],
)
def test_advice_is_a_circle_if_nothing_changes_on_the_way_back(of_repair, of_doctor, circle):
    failed = ["repair", "--host", "a,b", "--yes", "--rebuild"]
    error = "✗ It failed after 3 s.\n  {}\n"
    in_a_finding = f"  To do: {of_repair}\n\n" + error.format("Follow the finding CLU-037.")
    for output in (error.format(of_repair), in_a_finding):
        assert circle_from(failed, output, lambda _: f"Next step: {of_doctor}") == circle


def test_the_generator_imports_only_the_messages_of_etcd_from_etcdpilot():
    source = "".join(each.read_text() for each in (ROOT / "lab/generators/broken").rglob("*.py"))
    imports = re.findall(r"(?:from|import) etcdpilot.*", source)
    assert imports == ["from etcdpilot.etcd import etcd_pb2 as messages"]


@pytest.mark.parametrize(
    ("offers", "answer"),
    [
        (["--accept-guess --accept-data-loss"], ["--accept-data-loss"]),
        (["--member infra1", "--member infra2"], ["--member", "infra2"]),
        (["--lost infra1 --accept-data-loss", "--new-ca", "--accept-guess"], []),
    ],
)
def test_the_judge_gives_only_true_answers_and_each_once(offers, answer):
    output = "".join(f"    etcdpilot repair --yes {each}\n" for each in offers)
    assert answer_to(output, case_with("data/missing/all"), ["--accept-guess"]) == answer
