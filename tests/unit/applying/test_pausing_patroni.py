"""Pausing and resuming the automatic failover of Patroni. The patronictl of these tests only writes
a file. `tests/local/clients/test_consumers.py` uses the real one."""

from __future__ import annotations

import asyncio
import shutil
from copy import replace
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from etcdpilot.applying import failover
from etcdpilot.hosts.scripts import shell_words
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known
from etcdpilot.model.spec.consumers import RESTART_NEEDED, ConsumerObservation
from etcdpilot.model.spec.host_files import FileObservation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.consumer_steps import PauseFailover, ResumeFailover
from etcdpilot.observing.clock import SystemClock
from etcdpilot.rendering.patroni_commands import is_noted_as_paused, note_file
from etcdpilot.state.consumer_records import paused_programs
from tests.support.states import writing
from tests.unit.applying.sample_patroni import PATRONI

TOOLS = {
    "systemctl": """\
case "$*" in
*ExecStart*) echo "{ path=$HERE/venv/patroni ; argv[]=patroni }" ;;
*) echo postgres ;;
esac""",
    "id": "echo 0",
    "runuser": 'echo "$2" >"$HERE/user"; shift 3; exec "$@"',
    "venv/patronictl": """\
case "$3" in
show-config) cat "$HERE/config" ;;
pause) [ ! -e "$HERE/broken" ] || { echo 'Failed: status code=401'; exit; }; echo 'pause: true' >"$HERE/config" ;;
resume) echo 'ttl: 30' >"$HERE/config" ;;
esac""",
}
SYSTEM_TOOLS = "base64 cat chmod chown date dd dirname env grep mkdir mv pwd rm rmdir sed sha256sum stat sync timeout wc"
RECORDED = RecordedState("token", "c1", (), formed=True)


class Machine:
    """This machine, where Patroni is installed in a directory of its own."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        for name, text in TOOLS.items():
            (folder / name).parent.mkdir(exist_ok=True)
            (folder / name).write_text(f"#!/bin/sh\n{text}\n")
            (folder / name).chmod(0o755)
        for name in SYSTEM_TOOLS.split():
            (folder / name).symlink_to(shutil.which(name))
        self.configure("ttl: 30")
        self.context: Any = SimpleNamespace(
            wanted=SimpleNamespace(
                known_consumers=(replace(PATRONI, certificates=f"{folder}/tls"),)
            ),
            state=writing(folder / "state"),
            clock=SystemClock(),
            recorded=RECORDED,
            show_wait=print,
            is_repair=False,
            problems=[],
        )

    def configure(self, text: str) -> None:
        (self.folder / "config").write_text(f"{text}\n")

    @property
    def is_paused(self) -> bool:
        return (self.folder / "config").read_text() == "pause: true\n"

    @property
    def recorded(self) -> tuple[str, ...]:
        return paused_programs(self.context.state)

    def pause(self) -> None:
        asyncio.run(failover.pause(PauseFailover(("db",)), self.context))

    def resume(self) -> None:
        asyncio.run(failover.resume(ResumeFailover(("db",)), self.context))


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    monkeypatch.setenv("HERE", str(tmp_path))
    monkeypatch.setattr(shell_words, "PREAMBLE", f"export PATH={tmp_path}\n")
    monkeypatch.setattr(failover, "check_since", own_check)
    return Machine(tmp_path)


async def own_check(since: int, consumer: Any, host: object) -> str:
    return consumer.check


def test_patroni_is_paused_as_its_own_user_and_resumed(machine: Machine) -> None:
    machine.pause()
    assert machine.is_paused and machine.recorded == ("db",)
    assert (machine.folder / "user").read_text() == "postgres\n"
    machine.pause()  # as an interrupted command does when it is repeated
    assert machine.recorded == ("db",)
    machine.resume()
    assert not machine.is_paused and machine.recorded == ()


def test_the_pause_stays_while_a_patroni_has_not_come_back_from_its_restart(
    machine: Machine,
) -> None:
    machine.pause()
    (working,) = machine.context.wanted.known_consumers
    away = replace(working, certificates=f"{machine.folder}/away", check="false")
    machine.context.wanted.known_consumers = (working, away)
    Path(away.certificates).mkdir()
    Path(away.waiting).write_text(RESTART_NEEDED)
    with pytest.raises(HostFailed, match="stays paused"):
        machine.resume()
    assert machine.is_paused and machine.recorded == ("db",)


def test_a_pause_of_the_user_stays(machine: Machine) -> None:
    machine.configure("pause: true")
    machine.pause()
    machine.resume()
    assert machine.is_paused


def test_the_host_knows_the_pause_after_the_state_directory_is_lost(machine: Machine) -> None:
    machine.pause()
    machine.context.state = writing(machine.folder / "empty")
    machine.resume()
    assert not machine.is_paused


@pytest.mark.parametrize(
    ("notes", "expected"),
    [
        ([True, False], False),  # the first host has missed the resumption
        ([False, True], True),
    ],
)
def test_the_newest_note_counts(notes, expected) -> None:
    hosts, observed = [], []
    for second, paused in enumerate(notes):
        host = replace(PATRONI, host=f"db-{second}")
        written = datetime.fromtimestamp(second, UTC)
        note = note_file(host, written, paused=paused)
        file = FileObservation(note.path, note.mode, "root", 0, "", note.data.decode(), 0.0)
        hosts.append(host)
        observed.append((host.title, Known(ConsumerObservation((file,)))))
    assert is_noted_as_paused(hosts, observed) is expected


def test_if_patroni_cannot_be_paused_no_member_stops_and_nothing_is_left_to_resume(
    machine: Machine,
) -> None:
    (machine.folder / "broken").touch()
    with pytest.raises(HostFailed, match="could not be paused") as refused:
        machine.pause()
    assert "401" in refused.value.why and "`pause: false` for db" in refused.value.remedy
    (machine.folder / "venv" / "patronictl").unlink()
    with pytest.raises(HostFailed, match="could not be paused") as refused:
        machine.pause()
    assert "patronictl was not found" in refused.value.why
    assert machine.recorded == ()


def test_a_repair_goes_on_if_patroni_cannot_be_paused(machine: Machine) -> None:
    (machine.folder / "broken").touch()
    machine.context.is_repair = True
    machine.pause()
    assert "could not be paused" in machine.context.problems[0]
