"""A timer belongs to one state directory, and never fails in silence."""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
from copy import replace
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest
import time_machine
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.libs.systemd_files import ServiceUnit, file_variables
from etcdpilot.model.errors import HostFailed, SpecError
from etcdpilot.model.reports.upkeep_tasks import Outcome, Task, TaskResult, Trouble
from etcdpilot.rendering.schedule import MESSENGER_SOCKET, Job, cron_line
from etcdpilot.state import schedules
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import TIMER_RUNS
from etcdpilot.state.upkeep_notes import only_run
from etcdpilot.workflows.context.cluster_file import read_file
from etcdpilot.workflows.doctor.timer_probes import timer_findings
from etcdpilot.workflows.members.cluster_removal import timers_of
from etcdpilot.workflows.timers import jobs, systemd_timer, timer_changes
from etcdpilot.workflows.upkeep import dead_mans_switch, maintenance_run, watchdog
from tests.released.copies import PLACE
from tests.released.inspection import INSTALLED
from tests.released.program import HERE, LATEST, releases_with

EXTERNAL = "name: prod\nhosts: {kind: external}\naccess: {endpoints: ['http://127.0.0.1:1']}\n"


class Checkout:
    """A directory with a cluster file, and a command that collects its messages."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.file = folder, folder / "cluster.yaml"
        self.root, self.pages = folder / ".etcdpilot/prod", folder / "pages"
        self.notify = f"notify: {{command: tee -a {self.pages}}}"
        if not folder.exists():
            folder.mkdir()
            self.write()

    def write(self, upkeep: str = "", more: str = "") -> None:
        self.file.write_text(f"{EXTERNAL}upkeep: {{{upkeep}}}\n{more}\n")

    def run(self, line: str):
        return CliRunner().invoke(main, [*line.split(), "-f", str(self.file)])

    def must(self, line: str) -> str:
        result = self.run(line)
        assert result.exit_code == 0, (result.output, result.exception)
        return result.output

    def timer(self) -> list[str]:
        self.run("upkeep run --scheduled")
        return self.events()

    def events(self) -> list[str]:
        lines = self.pages.read_text().splitlines() if self.pages.exists() else []
        self.pages.unlink(missing_ok=True)
        return [json.loads(line)["event"] for line in lines]

    def findings(self, **later: int):
        now = datetime.now(UTC) + timedelta(**later)
        return timer_findings(read_file(self.file)[0], self.root, now)

    def codes(self, **later: int) -> list[str]:
        return [each.rule for each in self.findings(**later)]


@pytest.fixture(autouse=True)
def units(tmp_path, monkeypatch) -> Path:
    """Replace systemd by a folder, and all tasks but the messages by a success."""
    folder, program = tmp_path / "units", tmp_path / "etcdpilot"
    folder.mkdir()
    program.touch()

    def try_job(job, _, word):
        if word != "--check":
            error = CliRunner().invoke(main, [*job.command[1:], word]).exception
            if error:
                raise HostFailed("here", "It failed.", why=str(error))
        return ""

    for name, value in {
        "UNITS": folder,
        "SECRETS": tmp_path / "secrets",
        "systemctl": lambda *_: "",
        "require_sound": lambda _: None,
        "has_systemd": lambda: True,
        "own_command": lambda: str(program),
        "try_in_unit": try_job,
        "try_as_cron": try_job,
    }.items():
        monkeypatch.setattr(systemd_timer, name, value)
    monkeypatch.setattr(schedules, "UNITS", folder)
    monkeypatch.setattr(timer_changes, "require_files_of_root", lambda *_: None)
    for command in ("upkeep.install", "backup.schedule"):
        monkeypatch.setattr(f"etcdpilot.cli.{command}.continue_as_root", lambda *_, **__: None)
    for task in set(Task) - {Task.NOTIFY}:
        let_end(monkeypatch, TaskResult(task, Outcome.DONE, "done"))
    return folder


def let_end(monkeypatch, result: TaskResult) -> None:
    async def work(_):
        return result

    monkeypatch.setitem(maintenance_run.WORK, result.task, work)


def let_fail(monkeypatch) -> None:
    trouble = Trouble("repair", "The disk is full.")
    let_end(monkeypatch, TaskResult(Task.REPAIR, Outcome.FAILED, trouble.what, (trouble,)))


@pytest.fixture
def prod(tmp_path) -> Checkout:
    return Checkout(tmp_path / "prod")


def texts_in(folder: Path) -> dict[str, str]:
    return {each.name: each.read_text() for each in folder.iterdir()}


# ---- whose it is ----


def test_a_cluster_of_the_same_name_neither_counts_replaces_nor_removes_a_unit(
    prod, units, tmp_path
):
    installer, other = "upkeep install", Checkout(tmp_path / "100% $other")
    for each in (prod, other):
        each.write(more="backup: {stream: true}")
    prod.must(installer)
    before = texts_in(units)
    assert other.codes() == ["TOOL-023"] and not timers_of(StateFolder(other.root))
    assert "stays as it is" in other.must(f"{installer} --remove")
    for _ in range(2):
        other.must(installer)
    assert len(texts_in(units)) == 2 * len(before)
    assert other.codes() == prod.codes() == []
    other.must(f"{installer} --remove")
    assert texts_in(units) == before


def test_a_moved_directory_keeps_its_units_and_a_copy_does_not(prod, units, tmp_path):
    prod.write(more="backup: {stream: true}")
    prod.must("upkeep install")
    assert Checkout(shutil.copytree(prod.folder, tmp_path / "copy")).codes() == ["TOOL-023"]
    moved = Checkout(prod.folder.rename(tmp_path / "moved"))
    assert moved.codes() == ["TOOL-021"]
    moved.must("upkeep install")
    assert moved.codes() == [] and str(prod.folder) not in str(texts_in(units))


def install_units(release: str, pattern: str, prod: Checkout, units: Path) -> None:
    program = units.parent / "etcdpilot"
    paths = {f"{PLACE}/state": prod.root, PLACE: prod.folder, INSTALLED: program}
    for file in (HERE / release / "timers").glob(pattern):
        text = file.read_text()
        for recorded, path in paths.items():
            text = text.replace(str(recorded), str(path))
        (units / file.name).write_text(text)


@pytest.mark.parametrize("release", releases_with("timers"))
@pytest.mark.parametrize("way_out", ["upkeep install", "backup schedule --remove"])
def test_an_overdue_timer_for_backups_alone_is_replaced_or_removed(prod, units, release, way_out):
    install_units(release, "etcdpilot-backup-*", prod, units)
    schedules.note_scheduled_run(StateFolder(prod.root), schedules.JobKind.BACKUP)
    assert prod.codes(hours=48) == []
    (finding,) = prod.findings(hours=50)
    assert finding.rule == "TOOL-020"
    assert way_out in [" ".join(each.words) for each in finding.remedy.commands]
    prod.must(way_out)
    assert not list(units.glob("etcdpilot-backup-*")) and prod.codes() == []


def test_a_timer_for_backups_alone_of_another_cluster_is_left_alone(prod, units, tmp_path):
    install_units(LATEST, "etcdpilot-backup-*", prod, units)
    before, other = texts_in(units), Checkout(tmp_path / "other")
    other.must("backup schedule --remove")
    other.must("upkeep install")
    assert before.items() < texts_in(units).items()


@pytest.mark.parametrize("release", releases_with("timers"))
def test_the_units_of_a_release_are_recognised_and_watched(prod, units, release):
    install_units(release, "etcdpilot-*", prod, units)
    prod.write(more="backup: {stream: true}")
    prod.must("upkeep run")
    assert (prod.codes(), prod.codes(hours=4)) == ([], ["TOOL-020"])
    prod.must("upkeep install")
    prod.must("upkeep install --remove")
    assert texts_in(units) == {}


# ---- whether it works ----


@pytest.mark.parametrize(
    ("installer", "hours"),
    [
        ("upkeep install", 3),
        ("upkeep install --every 6h --cron", 13),
        ("upkeep run --scheduled", 49),
    ],
)
def test_a_timer_is_overdue_after_two_missed_runs_until_it_is_removed(prod, installer, hours):
    prod.must(installer)
    assert prod.codes(hours=hours - 1) == []
    (finding,) = prod.findings(hours=hours + 1)
    assert finding.rule == "TOOL-020"
    assert "--scheduled" in installer or f"etcdpilot {installer}\n" in str(finding.remedy)
    prod.must(" ".join(finding.remedy.commands[-1].words))
    assert prod.codes(days=200) == []


def test_only_the_timer_itself_shows_that_it_works(prod):
    prod.must("upkeep install --cron")
    prod.timer()
    state, then = StateFolder(prod.root), datetime.now(UTC) - timedelta(days=200)
    state.amend(TIMER_RUNS, lambda runs: replace(runs, installed_at=then, last_run=then))
    prod.run("upkeep run")
    prod.must("upkeep install --cron")
    schedules.note_scheduled_run(state, schedules.JobKind.BACKUP)
    status = prod.run("upkeep status")
    assert status.exit_code == 1 and "is overdue" in status.output
    prod.timer()
    prod.must("upkeep status")


@pytest.mark.parametrize("options", ["", "--cron"])
def test_a_moved_program_is_reported_at_once(prod, tmp_path, options):
    prod.must(f"upkeep install {options}")
    prod.timer()
    (tmp_path / "etcdpilot").unlink()
    assert prod.codes() == ["TOOL-021"]


@pytest.mark.parametrize(
    ("upkeep", "more"),
    [
        ("notify: {command: cat}", ""),
        ("", "backup: {schedule: 15m}"),
        ("", "backup: {stream: true}"),
        ("", "backup: {store: ELSEWHERE}"),
    ],
)
def test_a_unit_is_outdated_until_it_is_installed_again(prod, monkeypatch, upkeep, more):
    with monkeypatch.context() as earlier:  # the whole test is in a temporary directory
        earlier.setattr(jobs, "writable", lambda _: [str(prod.folder)])
        prod.must("upkeep install")
    assert prod.codes() == []
    prod.write(upkeep, more.replace("ELSEWHERE", f"{prod.folder}-store"))
    (finding,) = prod.findings()
    assert finding.rule == "TOOL-022"
    prod.must(" ".join(finding.remedy.commands[0].words))
    assert prod.codes() == []


@pytest.mark.parametrize("schedule", ["hourly", "daily", "weekly", "6h", "15m"])
def test_a_line_for_cron_is_read_back(schedule):
    command = ("env", "A=b", "/x", "-f", "/1% a", "--state", "/it's", "upkeep", "run")
    job = schedules.cron_job(cron_line(Job("u", "c", command, schedule), 7))
    assert (job.schedule, job.program, job.file, job.state) == (schedule, "/x", "/1% a", "/it's")


def test_the_first_run_of_cron_does_not_report_that_cron_has_not_run(prod, monkeypatch):
    prod.write(more=f"backup: {{store: {prod.folder}/store, schedule: hourly}}")
    prod.must("upkeep install --cron")
    missing = []

    async def diagnose(cluster):
        missing.append(len([*schedules.missing_schedules(cluster.wanted, cluster.state)]))
        # If this run were killed now, it would not count as completed.
        overdue = prod.findings(hours=4)[0]
        assert "never completed a run" in overdue.what
        assert overdue.severity.is_bad is (missing[-1] == 0)
        return TaskResult(Task.DOCTOR, Outcome.DONE, "done")

    monkeypatch.setitem(maintenance_run.WORK, Task.DOCTOR, diagnose)
    prod.must("upkeep run")
    prod.must("upkeep run --scheduled")
    assert missing == [1, 0]


def test_a_typo_that_status_passes_over_is_an_error_of_the_timer(prod):
    prod.must("upkeep install")
    prod.write("typo: 1")
    status = prod.run("upkeep status")
    assert status.exit_code == 1 and "cannot work" in status.output


def test_a_timer_that_has_only_lacked_its_file_is_not_overdue(prod):
    prod.must("upkeep install")
    then = datetime.now(UTC) - timedelta(days=2)
    StateFolder(prod.root).amend(TIMER_RUNS, lambda runs: replace(runs, installed_at=then))
    prod.write("typo: 1")
    prod.run(f"upkeep run --scheduled --state {prod.root}")
    prod.write()
    prod.must("upkeep run")
    assert (prod.codes(), prod.codes(hours=4)) == ([], ["TOOL-020"])


# ---- messages ----


@pytest.mark.parametrize("options", ["", "--cron"])
def test_only_a_new_or_changed_notify_is_tested(prod, options):
    for notify in (prod.notify, prod.notify.replace("tee -a", "tee -ai")):
        prod.write(notify)
        for events in (["test"], []):
            prod.must(f"upkeep install {options}")
            assert prod.events() == events


@pytest.mark.parametrize("text", ["backup: {shedule: daily}", "\t{", None])
def test_a_run_without_a_valid_file_says_so_once(prod, text):
    prod.write(prod.notify)
    assert prod.timer() == []
    if text:
        prod.write(more=text)
    else:
        prod.file.unlink()
    prod.run("upkeep run")
    prod.run("upkeep run --scheduled --dry-run")
    assert prod.events() == []
    assert (prod.timer(), prod.timer()) == (["problem"], [])
    prod.write(prod.notify)
    assert (prod.timer(), prod.timer()) == (["recovery"], [])


def test_a_timer_that_is_older_than_its_state_says_so_once(prod):
    prod.write(prod.notify)
    assert prod.timer() == []
    (prod.root / "format.json").write_text('{"format": 99}')
    assert (prod.timer(), prod.timer()) == (["problem"], [])
    (prod.root / "format.json").unlink()
    assert prod.timer() == ["recovery"]


def test_the_last_working_notify_stands_in_for_a_broken_one(prod, monkeypatch):
    prod.write(prod.notify)
    prod.must("upkeep run --test-message")
    prod.write("notify: {command: no-such-pager}")
    let_fail(monkeypatch)
    assert (prod.timer(), prod.timer()) == (["test", "problem"], [])
    prod.write("typo: 1")
    assert prod.timer() == ["problem"]


def test_a_notify_that_was_removed_is_not_used_again(prod):
    for upkeep in (prod.notify, "", "typo: 1"):
        prod.write(upkeep)
        assert prod.timer() == []


def test_the_messenger_runs_the_installed_command_and_returns_its_failure(prod, units, monkeypatch):
    script = prod.folder / "page"
    script.write_text('printf %s "$1 $ETCDPILOT_TEXT"; exit 3')
    prod.write(f"notify: {{command: sh {script} s3cret}}")
    prod.must("upkeep install")
    texts = texts_in(units)
    assert "s3cret" not in str(texts)
    run = ServiceUnit([texts["etcdpilot-upkeep-prod.service"]])
    assert run.setting("NoNewPrivileges") == "yes"
    for name, value in run.environment(lambda _: ()).items():
        if name.startswith("ETCDPILOT_"):
            monkeypatch.setenv(name, value)
    monkeypatch.chdir(prod.folder)
    monkeypatch.setenv(MESSENGER_SOCKET, "socket")
    messenger = ServiceUnit([texts["etcdpilot-upkeep-prod.notify@.service"]])
    variables = file_variables(Path(*messenger.environment_files).read_text())
    what = "a \\n \\c $(id) `id` * %s ü\n  b"
    let_end(monkeypatch, TaskResult(Task.REPAIR, Outcome.FAILED, "", (Trouble("x", what),)))

    def serve():
        with listener.accept()[0] as caller:
            subprocess.run(messenger.command({}), stdin=caller, stdout=caller, env=variables)

    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("socket")
        listener.listen()
        Thread(target=serve, daemon=True).start()
        problems = json.loads(prod.run("upkeep run -o json").stdout)["needs_person"]
    assert problems[-1]["why"] == f"It exited with code 3. s3cret {what}"
    prod.must("upkeep install --remove")
    assert texts_in(units) == {} and not Path(*messenger.environment_files).exists()


# ---- the heartbeat ----


@pytest.fixture
def switch(prod, monkeypatch):
    """Run a dead man's switch, whose URL is in the file `beat`."""

    class Switch(BaseHTTPRequestHandler):
        def do_GET(self):
            server.beats.append((self.path, self.headers["Authorization"]))
            self.send_response(server.status, self.path)
            self.end_headers()

        def log_message(self, *_):
            """Tests print nothing."""

    monkeypatch.setattr(dead_mans_switch, "PAUSES", (0, 0))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with HTTPServer(("127.0.0.1", 0), Switch) as server:
        server.beats, server.status = [], 200
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        (prod.folder / "beat").write_text(f"http://a:b@127.0.0.1:{server.server_port}/s3cret\n")
        (prod.folder / "beat").chmod(0o600)
        yield server
        server.shutdown()


def test_only_a_whole_run_of_the_timer_sends_the_heartbeat(prod, switch, monkeypatch):
    prod.write(f"heartbeat-file: beat, {prod.notify}")
    for options in ("", "--scheduled --only backup", "--scheduled --dry-run"):
        prod.must(f"upkeep run {options}")
    assert switch.beats == []
    let_fail(monkeypatch)
    assert prod.timer() == ["problem"]
    assert switch.beats == [("/s3cret", "Basic YTpi")]


@pytest.mark.parametrize("more", ["", "notify: {}", "notify: {command: no-such-pager}", "typo: 1"])
def test_no_heartbeat_is_sent_while_nobody_knows_of_a_problem(prod, switch, monkeypatch, more):
    prod.write(f"heartbeat-file: beat, {more}")
    let_fail(monkeypatch)
    prod.timer()
    prod.timer()
    assert switch.beats == []


def test_a_failed_test_message_stops_the_heartbeat_until_it_is_sent(prod, switch):
    prod.write(f"heartbeat-file: beat, {prod.notify}")
    prod.pages.mkdir()
    assert "the test message failed" in prod.must("upkeep install")
    prod.run("upkeep run --scheduled")
    assert switch.beats == [] and prod.codes() == ["TOOL-024"]
    prod.pages.rmdir()
    assert (prod.timer(), prod.timer()) == (["test"], [])
    assert len(switch.beats) == 2 and prod.codes() == []


def test_a_failed_heartbeat_is_reported_without_its_url(prod, switch):
    prod.write("heartbeat-file: beat")
    switch.status = 404
    said = prod.must("upkeep run --scheduled")
    assert "404" in said and prod.codes() == ["TOOL-024"]
    assert "s3cret" not in said + str(texts_in(prod.root))
    switch.status = 200
    prod.timer()
    assert prod.codes() == []


@pytest.mark.parametrize("key", ["heartbeat-file", "heartbeat"])
def test_the_url_is_refused_in_the_cluster_file_and_not_repeated(prod, key):
    prod.write(f"{key}: 'http://127.0.0.1/s3cret'")
    said = str(prod.run("upkeep run").exception)
    assert "heartbeat-file" in said and "s3cret" not in said


@pytest.mark.parametrize(
    ("text", "mode"),
    [
        ("http://127.0.0.1/s3cret", 0o644),
        ("file:///s3cret", 0o600),
        ("http://[s3cret", 0o600),
        ("", 0o600),
    ],
)
def test_a_public_or_wrong_heartbeat_file_is_refused(tmp_path, text, mode):
    (tmp_path / "beat").write_text(text)
    (tmp_path / "beat").chmod(mode)
    with pytest.raises(SpecError) as caught:
        dead_mans_switch.read_url(str(tmp_path / "beat"))
    assert "s3cret" not in str(caught.value)


def test_a_run_that_hangs_is_named_and_hides_no_outage(prod):
    prod.write(prod.notify)
    with only_run(StateFolder(prod.root)):
        assert prod.timer() == []
        with time_machine.travel(datetime.now(UTC) + 2 * watchdog.LONGEST_RUN):
            assert prod.run("upkeep run --scheduled").exit_code
    message = json.loads(prod.pages.read_text())
    assert f"kill -9 {os.getpid()}" in message["remedy"]
    assert message["severity"] == "critical" and "cluster: No" in message["why"]
    assert prod.timer() == ["problem", "recovery"]


def test_a_deleted_state_is_reported_and_not_created_again(prod):
    members = "etcd: {version: 3.5.30}\nmembers: [{name: a, host: 127.0.0.1}]"
    prod.file.write_text(f"name: prod\n{members}\nupkeep: {{{prod.notify}}}\n")
    assert prod.timer() == ["problem"] and not prod.root.exists()


def test_the_error_of_a_pager_does_not_repeat_its_token(prod):
    prod.write("notify: {command: cat s3cret-token}")
    error = prod.run("upkeep run --test-message").exception
    assert "***" in error.why and "s3cret" not in error.why
