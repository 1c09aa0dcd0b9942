"""Kills for lack of memory, from the events of Docker and Podman to the finding."""

import json
import os
import subprocess
import time
from copy import replace

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.diagnosing.summary.evidence_gaps import event_gaps
from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.model.findings import Severity
from etcdpilot.model.spec.containers import Engine, EngineCheck
from etcdpilot.model.state.installed import InstalledMember, LogSource
from etcdpilot.observing.starts.engine_memory_kills import SCRIPT, parse_kills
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


def by_kernel(second, task="etcd", container="c0ffee"):
    group = f"/system.slice/docker-{container}.scope"
    return (
        f"{second}.250000 h2 kernel: oom-kill:constraint=CONSTRAINT_MEMCG,nodemask=(null),"
        f"mems_allowed=0,oom_memcg={group},task_memcg={group},task={task},pid=7,uid=0\n"
    )


def test_the_kernel_shows_the_kills_whose_events_are_gone(tmp_path):
    then = int(time.time()) - 600
    log = by_kernel(then) + by_kernel(then + 9, "etcdctl") + by_kernel(then + 20, container="beef")
    docker = 'case "$*" in *.Id*) echo c0ffee ;; *inspect*) echo 50331648 false 0 ;; esac'
    for program, script in (("docker", docker), ("journalctl", f"printf %s '{log}'")):
        (tmp_path / program).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / program).chmod(0o755)
    words, path = ["sh", "-c", SCRIPT, "sh", "docker", "etcd2", ""], os.environ["PATH"]
    printed = subprocess.check_output(words, env={"PATH": f"{tmp_path}:{path}"})
    kills = parse_kills(answers(printed), target_of(MEMBER), ENGINE)
    assert (kills.count, kills.is_confirmed, kills.is_last_exit) == (1, True, False)
    first, *_ = diagnose(replace(cluster_evidence(), installed=(MEMBER,), memory_kills=(kills,)))
    assert first.severity is Severity.WARNING and "48 MiB" in first.what


def test_a_kill_that_the_engine_and_the_kernel_report_counts_once():
    first, *_ = findings(cluster_evidence(), TWICE, kernel=by_kernel(10) + by_kernel(20))
    assert first.why.startswith("2 exits")


def test_a_restart_without_a_trace_is_named_as_not_checked():
    member = replace(MEMBER, manager=replace(ENGINE, check=EngineCheck(True, False)))
    (gap,) = event_gaps(one_down(seen(2, restarts=1), installed=(member,)))
    assert "kills of m2 for lack of memory" in gap
