"""Kills for lack of memory, from the events of Docker and Podman to the finding."""

import json
from copy import replace

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.model.findings import Severity
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.state.installed import InstalledMember, LogSource
from etcdpilot.observing.starts.memory_kills import parse_kills
from tests.unit.doctor_evidence import cluster_evidence
from tests.unit.start_evidence import one_down, seen

ENGINE = Engine("etcd2", is_up=True, systemd_unit="etcd.service", unit_file="/bin/wrapper")
MEMBER = InstalledMember("etcd.service", {"name": "m2"}, ENGINE, LogSource(), LocalMachine())
LOOPING = one_down(
    seen(2, "opening the WAL", "etcd.service: Main process exited, code=exited, status=137/n/a")
)


def docker(second, *actions, name="etcd2"):
    actor = {"Attributes": {"name": name, "exitCode": "137"}}
    return [{"Action": each, "Actor": actor, "timeNano": second * 10**9} for each in actions]


def podman(second):
    time = f"1970-01-01T00:00:{second}.123456789Z"
    return [{"Name": "etcd2", "Status": "died", "ContainerExitCode": 137, "Time": time}]


TWICE = docker(10, "oom", "die") + docker(15, "create") + docker(20, "die", "oom")


def findings(evidence, events, **facts):
    facts = {"now": "60", "script": "docker run \\\n --memory=48M etcd\n", **facts}
    facts["events"] = "\n".join(map(json.dumps, events))
    said = answers("".join(f"{word}\0{text}\0" for word, text in facts.items()).encode())
    kills = tuple(filter(None, [parse_kills(said, target_of(MEMBER), ENGINE)]))
    return diagnose(replace(evidence, installed=(MEMBER,), memory_kills=kills))


@pytest.mark.parametrize("evidence", [LOOPING, cluster_evidence()], ids=["down", "serves again"])
@pytest.mark.parametrize("events", [TWICE, podman(10) + podman(20)], ids=["Docker", "Podman"])
@pytest.mark.parametrize("state", [f"{48 << 20} false 0", ""], ids=["restarted", "removed"])
def test_repeated_kills_name_the_limit_and_the_script(evidence, events, state):
    first, *others = findings(evidence, events, state=state)
    assert first.severity.is_bad and "48 MiB, from /bin/wrapper" in first.what
    assert "--memory=1024M" in str(first.remedy)
    assert not [each for each in (first, *others) if each.facts.edits]


def test_one_kill_of_a_member_that_serves_again_is_a_warning():
    first, *_ = findings(cluster_evidence(), docker(10, "oom", "die"))
    assert (first.rule, first.severity) == ("CLU-037", Severity.WARNING)


@pytest.mark.parametrize(
    ("events", "facts"),
    [
        (docker(10, "kill", "die") + docker(20, "kill", "die"), {}),
        (docker(10, "die"), {}),
        (podman(10) + podman(20), {"state": "0 false 0"}),
        (docker(10, "oom", "die", name="etcd22"), {}),
        (TWICE + docker(30, "update"), {}),
        (TWICE, {"edited": "30"}),
        (TWICE + docker(30, "create"), {"edited": "18", "state": f"{1 << 30} false 0"}),
    ],
    ids=[
        "by a command",
        "once",
        "without a limit",
        "another container",
        "updated",
        "edited",
        "recreated",
    ],
)
def test_other_kills_are_not_blamed_on_its_memory(events, facts):
    assert not [x for x in findings(cluster_evidence(), events, **facts) if "memory" in x.what]


def test_without_its_engine_the_last_line_is_not_blamed():
    first, *_ = diagnose(LOOPING)
    assert first.rule == "CLU-037" and "memory" in first.what and "WAL" not in first.why
