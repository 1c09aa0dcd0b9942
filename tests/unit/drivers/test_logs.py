"""Reading a member's log. The journal is read in tests/hosts/test_applied.py."""

import asyncio
import json
import os

import pytest

from etcdpilot.drivers import log_readers
from etcdpilot.drivers.log_readers import ContainerLog, HostLog
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.kube.api_types import KubeRejected
from etcdpilot.model.errors import SpecError
from etcdpilot.model.state.installed import LogSource
from etcdpilot.workflows.doctor.member_logs import follow, installed_reader, line_of, tail_of


@pytest.fixture(autouse=True)
def without_pauses(monkeypatch):
    monkeypatch.setattr(log_readers, "PAUSE", 0.01)


def reader(**source):
    return HostLog(LocalMachine().run, LogSource(**source), "")


async def texts(log, lines=100):
    return [each.text for each in (await tail_of(log, "a", lines, previous=False)).lines]


async def next_texts(lines, count):
    async with asyncio.timeout(20):
        return [(await anext(lines)).text for _ in range(count)]


async def test_the_end_of_a_file_is_read_and_a_missing_or_empty_one_has_no_lines(tmp_path):
    file = tmp_path / "a $(b) *.log"
    assert await texts(reader(file=str(file))) == []
    file.touch()
    assert await texts(reader(file=str(file))) == []
    file.write_bytes(b"one\ntwo\r\n\xff\x1b[2J\n")
    assert await texts(reader(file=str(file)), 2) == ["two", "\ufffd?[2J"]


async def test_the_log_of_a_static_pod_includes_its_earlier_containers(tmp_path):
    (folder := tmp_path / "kube-system_etcd-a_1" / "etcd").mkdir(parents=True)
    for number, text in enumerate(("F first", "P sec\n2026-01-01T00:00:00Z stderr F ond")):
        (folder / f"{number}.log").write_text(f"2026-01-01T00:00:00Z stderr {text}\n")
        os.utime(folder / f"{number}.log", (number, number))
    assert await texts(reader(pods=f"{tmp_path}/kube-system_etcd-*/etcd")) == ["first", "second"]


NOISY_ENGINE = """#!/bin/sh
exec >&2
echo 'Emulate Docker CLI using podman.'
echo '2026-01-01T00:00:01.5+01:00 one'
case $3 in
--since=2026-01-01T00:00:01.5+01:00) echo '2026-01-01T00:00:02.5+01:00 two' ;;
--since=*) exit 125 ;;
esac
"""


async def test_a_notice_of_the_engine_is_neither_a_line_nor_a_time(tmp_path):
    (engine := tmp_path / "docker").write_text(NOISY_ENGINE)
    engine.chmod(0o755)
    log = reader(container=(str(engine), "etcd"))
    assert await next_texts(follow(log, 9), 2) == ["one", "two"]
    assert "podman" not in await log.recent(9)


async def test_following_shows_each_line_once_and_whole_also_after_a_rotation(tmp_path):
    (file := tmp_path / "etcd.log").write_text("old\none\ntw")
    lines = follow(reader(file=str(file)), 2)
    assert await next_texts(lines, 1) == ["one"]
    with file.open("a") as appended:
        appended.write("o\nthree\n")
    assert await next_texts(lines, 2) == ["two", "three"]
    file.rename(tmp_path / "etcd.log.1")
    file.write_text("a new file, which is longer than the first\n")
    assert await next_texts(lines, 1) == ["a new file, which is longer than the first"]
    file.write_text("cut\n")
    assert await next_texts(lines, 1) == ["cut"]


class RestartingPod:
    """What the API server has at each look. None: the next container has not started."""

    def __init__(self, *looks):
        self.looks = list(looks)

    async def logs(self, *place, **settings):
        if self.looks[0] is None:
            raise KubeRejected("server", str(self.looks.pop(0)))
        return "\n".join(self.looks[0])

    async def follow_logs(self, *place, **settings):
        for line in self.looks.pop(0):
            yield line


async def test_following_a_pod_repeats_nothing_of_a_container_that_has_ended():
    api = RestartingPod(["a", "b"], ["a", "b"], ["a", "b", "c"], None, ["d"])
    lines = follow(ContainerLog(api, "space", "etcd-0", "etcd"), 10)
    assert await next_texts(lines, 4) == ["a", "b", "c", "d"]


def test_a_line_of_etcd_is_split_and_a_key_in_it_cannot_begin_another_line():
    fields = {
        "level": "warn",
        "ts": "T",
        "caller": "x.go:1",
        "msg": "slow\n",
        "key": "a\nb",
        "n": 1,
    }
    line = line_of(json.dumps(fields))
    assert (line.time, line.level, line.message) == ("T", "warn", 'slow  key="a\\nb" n=1')
    assert (line_of("{broken").level, line_of("{broken").message) == ("", "{broken")


def test_with_endpoints_alone_the_error_names_the_ways_to_the_log():
    with pytest.raises(SpecError, match="logs etcd-0 --host HOST"):
        installed_reader((), "etcd-0")
