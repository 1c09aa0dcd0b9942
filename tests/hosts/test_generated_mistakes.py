"""A fixed sample of `lab/bin/broken`. `make faults-installations` runs hundreds of cases."""

import json
import subprocess
import sys

import pytest

from lab.generators.broken.command import what_is_missing
from lab.hosts.engine_image import why_no_engines
from lab.support.extent import only_long
from lab.support.paths import ROOT

pytestmark = pytest.mark.skipif(bool(what_is_missing()), reason=what_is_missing() or "")


def records_of(folder, *options, code=0):
    file = folder / "records.jsonl"
    argv = [sys.executable, ROOT / "lab/bin/broken", "--into", file, *options]
    done = subprocess.run(argv, capture_output=True, text=True)
    assert done.returncode == code, done.stdout + done.stderr
    return [json.loads(line) for line in file.read_text().splitlines()]


@only_long
def test_doctor_names_a_mistake_in_each_layout_and_finds_no_error_without_one(tmp_path):
    *broken, sound = records_of(tmp_path, "--seed", "101,129,158,168,176,140")
    assert sound["state"] == "sound"
    for record in broken:
        (verdict,) = record["doctor"].values()
        assert (record["state"], verdict["named"]) == ("broken", True), record["case"]


def test_repair_heals_a_mistake_and_keeps_the_keys(tmp_path):
    case = ("--mistake", "option/shadowed/name", "--layout", "package", "--moment", "later")
    (record,) = records_of(tmp_path, *case, "--size", "1", "--repair")
    assert record["repair"]["outcome"] == "healed"


@only_long
@pytest.mark.parametrize(
    ("seed", "mistake"),
    [
        (20002, "binary/unusable/truncated"),
        (2002, "file/missing/options"),
        (21454, "file/old/ca.crt"),
        (11214, "file/swapped/peer"),
        (10037, "file/closed-directory"),
        (11112, "data/started-alone"),
        (20017, "data/truncated/db"),
        (21273, "option/other-value/initial-cluster-token"),
        (21055, "option/copied/listen-peer-urls"),  # and a damaged database
        (2042, "address/unexpanded"),
        (20019, "option/wrong-word/experimental"),
        (20054, "option/wrong-scale/heartbeat-interval"),
        (21008, "option/wrong-scale/max-request-bytes"),
    ],
)
def test_what_evidence_determines_is_healed_in_place(tmp_path, seed, mistake):
    (record,) = records_of(tmp_path, "--seed", str(seed), "--repair")
    assert mistake in record["case"] and record["repair"]["outcome"] == "healed"
    assert "adoption" not in record["repair"]["output"]


@only_long
@pytest.mark.parametrize(("seed", "answer"), [(60035, "--accept-guess"), (60017, "--ca-key")])
def test_a_missing_unit_or_a_wrong_certificate_is_healed_after_an_answer(tmp_path, seed, answer):
    (record,) = records_of(tmp_path, "--seed", str(seed), "--repair")
    assert answer in record["repair"]["output"]
    assert "adoption" not in record["repair"]["answered"]["output"]


@only_long
def test_a_guess_is_kept_if_it_reveals_a_second_mistake(tmp_path):
    (record,) = records_of(tmp_path, "--seed", "63010", "--repair")
    assert record["repair"]["answered"]["outcome"] == "healed"


@only_long
def test_nobody_is_asked_to_choose_between_clusters_without_a_write(tmp_path):
    case = "--seed 60042 --mistake data/started-alone --size 3 --no-tls --moment first --on all"
    (record,) = records_of(tmp_path, *case.split(), "--repair")
    assert "3 different clusters" in record["repair"]["output"]
    assert record["repair"]["outcome"] == "healed"


@only_long
def test_the_restarts_of_a_cured_crash_loop_are_no_fault(tmp_path):
    (record,) = records_of(tmp_path, "--seed", "2003", "--repair")
    assert "binary/other-release" in record["case"] and "✓ Repaired" in record["repair"]["output"]


@only_long
def test_members_that_run_on_empty_data_do_not_get_their_old_data_one_at_a_time(tmp_path):
    (record,) = records_of(tmp_path, "--seed", "30072", "--repair", code=1)
    output = record["repair"]["output"]
    assert "Stop all members" in output
    assert "What was changed" not in output


@only_long
def test_data_beside_a_cluster_without_keys_is_shown(tmp_path):
    (record,) = records_of(tmp_path, "--seed", "30148", "--repair", code=1)
    assert "there is data in /var/lib/etcd/default" in record["repair"]["output"]


@only_long
@pytest.mark.skipif(bool(why_no_engines()), reason=str(why_no_engines()))
@pytest.mark.timeout(1200)
def test_the_printed_steps_heal_containers_for_good(tmp_path):
    for record in records_of(tmp_path, "--containers", "--seed", "17,18,19,24", "--repair"):
        assert record["repair"]["outcome"] == "healed", record["case"]


@only_long
def test_doctor_says_nothing_false_about_a_member_that_dies_at_a_probe(tmp_path):
    case = "--disturb --seed 78096 --mistake none --layout flags --size 1 --probe processes/dies"
    (record,) = records_of(tmp_path, *case.split())
    undisturbed, disturbed = record["looks"]
    assert undisturbed["document"]["health"]["verdict"] == "healthy"
    assert disturbed["disturbance"]["effect"] == "dies" and disturbed["had_election"]
