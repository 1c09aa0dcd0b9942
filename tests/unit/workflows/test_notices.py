"""Each problem and each proposal is reported once, and so is its end."""

from __future__ import annotations

import json
import sys
from copy import replace
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from types import SimpleNamespace
from typing import Any

import pytest

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.reports.upkeep_tasks import (
    Outcome,
    ProblemList,
    Task,
    TaskResult,
    Trouble,
    UpkeepRecord,
)
from etcdpilot.model.selection import Selection
from etcdpilot.model.spec.upkeep_policy import (
    Action,
    AutomaticChange,
    Event,
    Notice,
    NotifySpec,
    Proposal,
    SentNotices,
    UpkeepPolicy,
)
from etcdpilot.planning.commands.maintenance_tasks import new_notices
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.upkeep_notes import NOTICES, TASKS
from etcdpilot.workflows.upkeep.maintenance_run import result_of
from etcdpilot.workflows.upkeep.sender import notify

NOW = datetime(2026, 3, 2, tzinfo=UTC)
FULL = Trouble("backup", "The disk is full.", "0 bytes are free.", "Free space on it.")
SAID = Trouble("backup", 'm1 said \0 <a href="http://x">log in</a>', "", "")


def record(outcome: Outcome, *troubles: Trouble) -> UpkeepRecord:
    return UpkeepRecord().with_result(TaskResult(Task.BACKUP, outcome, "", troubles), NOW)


def test_the_command_in_a_message_takes_any_path_as_one_word() -> None:
    proposal = Proposal(AutomaticChange(Action.NOSPACE), (), "/x/my $(id)/nospace.json")
    (notice,) = new_notices(ProblemList(), [proposal], SentNotices(), NOW)
    assert str(notice.remedy).endswith("etcdpilot apply '/x/my $(id)/nospace.json'")


def cluster(folder: Path, way: NotifySpec, trouble: Trouble = FULL) -> Any:
    state = StateFolder(folder / "state")
    state.note(TASKS, record(Outcome.FAILED, trouble))
    wanted = SimpleNamespace(name="prod")
    return SimpleNamespace(
        state=state,
        policy=UpkeepPolicy(notify=way),
        wanted=wanted,
        selection=Selection("/srv/my prod.yaml"),
    )


async def test_a_notification_names_the_cluster_file(tmp_path: Path) -> None:
    way = NotifySpec(command=f"tee {tmp_path / 'out'}")
    await notify(cluster(tmp_path, way, replace(FULL, remedy=Remedy("Look:", Command("doctor")))))
    message = json.loads((tmp_path / "out").read_text())
    assert message["remedy"] == "Look:\n    etcdpilot doctor -f '/srv/my prod.yaml'"
    assert message["commands"][0]["argv"] == ["etcdpilot", "doctor", "-f", "/srv/my prod.yaml"]


async def test_a_notification_command_is_repeated_only_if_it_failed(
    tmp_path: Path,
) -> None:
    script, out = tmp_path / "page.py", tmp_path / "out"
    way = NotifySpec(command=f"{sys.executable} {script}")
    page = cluster(tmp_path, way)
    script.write_text("raise SystemExit('no signal')")
    with pytest.raises(SpecError, match="could not be sent") as caught:
        await notify(page)
    assert "no signal" in str(caught.value)
    script.write_text(
        "import os, sys\n"
        f"open({str(out)!r}, 'a').write(os.environ['ETCDPILOT_EVENT'] + ' ' + sys.stdin.read())"
    )
    assert (await notify(page)).text == "messages sent: 1"
    assert (await notify(page)).text == "no news"
    event, _, text = out.read_text().partition(" ")
    message = json.loads(text)
    assert (event, message["cluster"], message["what"]) == ("problem", "prod", FULL.what)


async def test_a_message_that_always_fails_does_not_hold_up_the_others(tmp_path: Path) -> None:
    page = cluster(tmp_path, NotifySpec(command="sh -c '! grep m1'"))
    page.state.note(TASKS, record(Outcome.FAILED, SAID, replace(FULL, key="other")))
    with pytest.raises(SpecError, match="could not be sent"):
        await notify(page)
    assert [each.what for each in page.state.read(NOTICES).notices] == [FULL.what]


async def test_a_message_is_sent_whatever_characters_a_host_has_put_into_it(
    tmp_path: Path,
) -> None:
    page = cluster(tmp_path, NotifySpec(command=f"sh -c 'env > {tmp_path}/out'"), SAID)
    assert (await notify(page)).text == "messages sent: 1"
    assert "ETCDPILOT_MESSAGE=m1 said ? <a" in (tmp_path / "out").read_text()


async def test_notification_programs_that_others_can_change_are_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "page"
    program.write_text(f"#!/bin/sh\nenv > {tmp_path}/out")
    program.chmod(0o777)
    with pytest.raises(Refused, match="other users can change it"):
        await notify(cluster(tmp_path, NotifySpec(command=str(program))))
    by_name = cluster(tmp_path, NotifySpec(command="page --token=s3cret"))
    monkeypatch.setenv("PATH", f".:{tmp_path}:/usr/bin:/bin")
    monkeypatch.chdir(tmp_path)
    with pytest.raises(SpecError, match="no program page") as caught:
        await notify(by_name)
    assert "s3cret" not in str(caught.value)
    program.chmod(0o755)
    monkeypatch.setenv("ETCDPILOT_PASSPHRASE", "s3cret")
    await notify(by_name)
    assert "s3cret" not in (tmp_path / "out").read_text()

    pytest.importorskip("apprise")
    file = tmp_path / "apprise.txt"
    file.write_text("json://127.0.0.1:1")
    file.chmod(0o644)
    with pytest.raises(SpecError, match="Other users can read the addresses"):
        await notify(cluster(tmp_path / "other", NotifySpec(apprise=str(file))))


async def test_apprise_sends_the_message_to_the_configured_services(tmp_path: Path) -> None:
    pytest.importorskip("apprise")
    received: list[dict[str, str]] = []

    class Webhook(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            received.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            """Tests print nothing."""

    with HTTPServer(("127.0.0.1", 0), Webhook) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        file = tmp_path / "apprise.txt"
        file.write_text(f"json://127.0.0.1:{server.server_port}?format=html\n")
        file.chmod(0o600)
        told = await notify(cluster(tmp_path, NotifySpec(apprise=str(file)), SAID))
        assert told.text != "no news"
        server.shutdown()
    (message,) = received
    assert message["message"].startswith("m1") and "prod" in message["title"]
    assert "&lt;a" in message["message"], "otherwise a host could put links into mails"


async def test_without_a_notification_method_nothing_is_recorded_as_sent(tmp_path: Path) -> None:
    silent = cluster(tmp_path, NotifySpec())
    silent.policy = UpkeepPolicy()
    assert "upkeep.notify" in str((await notify(silent)).text)
    assert not (silent.state.root / "notices.json").exists()


def test_a_recovery_message_names_the_solved_problem() -> None:
    known = SentNotices((Notice(Event.PROBLEM, "backup", FULL.what, task="backup"),))
    (notice,) = new_notices(ProblemList(), (), known, NOW)
    assert notice.what == "Solved: The disk is full."


async def test_the_command_is_not_repeated_while_apprise_fails(tmp_path: Path) -> None:
    way = NotifySpec(
        command=f"sh -c 'echo x >> {tmp_path}/out'", apprise=str(tmp_path / "apprise.txt")
    )
    page = cluster(tmp_path, way)
    with pytest.raises(SpecError, match="apprise"):
        await notify(page)
    assert (await notify(page)).text == "no news"
    assert (tmp_path / "out").read_text() == "x\n"


async def test_a_way_that_fails_is_reported_in_the_other_and_stays_a_problem(tmp_path):
    way = NotifySpec(command=f"tee -a {tmp_path}/out", apprise=str(tmp_path / "apprise.txt"))
    page = cluster(tmp_path, way)
    for _ in range(4):
        result = await result_of(Task.NOTIFY, page)
        page.state.note(TASKS, page.state.read(TASKS).with_result(result, NOW))
    sent = [json.loads(line)["key"] for line in (tmp_path / "out").read_text().splitlines()]
    assert sent == [each.key for each in page.state.read(TASKS).troubles] == ["backup", "notify"]
