"""Schedules for backups, on the members and on this machine, and the list of backups."""

from __future__ import annotations

import asyncio
from contextlib import nullcontext
from copy import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from click.testing import CliRunner, Result

from etcdpilot.backups.catalogue import manifest_bytes
from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.host_snapshots import HostSnapshot, NotKept, find, not_collected, why_overdue
from etcdpilot.backups.saving import Saved
from etcdpilot.backups.verification import backup_named
from etcdpilot.cli.main import main
from etcdpilot.console.findings.status_output import backups_text
from etcdpilot.hosts.scripts.timer_snapshots import Listed
from etcdpilot.libs.snapshot.snapshot_values import RetentionPolicy
from etcdpilot.model.errors import Busy, HostFailed, SpecError
from etcdpilot.model.etcd.v2_api import V2Store
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.spec.backup_settings import BackupSpec, LastBackup, OnMembers
from etcdpilot.model.spec.users import AuthSpec
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.observation import EtcdObservation, Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.steps import FreeHosts, WriteFiles
from etcdpilot.model.steps.timer_steps import StartTimers
from etcdpilot.model.steps.user_steps import EnableAuthentication
from etcdpilot.planning.converge.snapshot_timers import schedule_plan
from etcdpilot.rendering.schedule import enabled_timer, on_members
from etcdpilot.state import schedules
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.last_backup import note_backup
from etcdpilot.state.lock import locked
from etcdpilot.state.records import IDENTITY, LAST_BACKUP, SCHEDULES, Identity, NotedSchedules
from etcdpilot.state.restores import note_former
from etcdpilot.state.schedules import (
    missing_schedules,
    note_cron_line,
    note_members,
    note_scheduled_run,
)
from etcdpilot.workflows.backup.backup_schedule import collect, edit_file, set_schedule
from etcdpilot.workflows.backup.prune import Pruned
from etcdpilot.workflows.backup.store_checks import StoreCheck
from etcdpilot.workflows.change.first_answers import known_backups
from etcdpilot.workflows.timers import systemd_timer
from etcdpilot.workflows.upkeep import maintenance_run
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.support.doubles.simulated_host import SimulatedHost
from tests.support.states import writing
from tests.unit.backups.sample_manifest import MANIFEST
from tests.unit.clusters import cluster, member, planning_input

NOW = datetime(2026, 3, 1, tzinfo=UTC)
NOTHING = Observation((), EtcdObservation(Unknown("it was not asked"), ()), Membership())
DAY = timedelta(days=1)
NOT_ALLOWED = "The members are not allowed to take snapshots."


def refusals(*, client_file: str, access_control: bool) -> dict[str, str]:
    spec = cluster(
        backup=BackupSpec("", on_members=OnMembers(scheduled=True)),
        tls={"client_file": client_file},
    )
    inputs = planning_input(spec, NOTHING, RecordedState("t0k3n", "", ()))
    plan = schedule_plan(inputs, access_control=access_control)
    return {each.what: each.remedy for each in plan.refusals}


def test_members_without_permission_to_take_snapshots_get_no_schedule() -> None:
    remedy = refusals(client_file="", access_control=True)[NOT_ALLOWED]
    assert "client-file: client" in str(remedy)
    assert [each.verb for each in remedy.commands[:2]] == ["apply", "backup schedule"]
    assert NOT_ALLOWED not in refusals(client_file="client", access_control=True)
    assert NOT_ALLOWED not in refusals(client_file="", access_control=False)


def test_a_missing_snapshot_is_reported_after_twice_the_interval() -> None:
    def newest(age: timedelta) -> tuple[HostSnapshot, ...]:
        return (HostSnapshot("etcd-0", "/var/backups/etcd", "x.db", "", 0, NOW - age),)

    assert why_overdue(newest(3 * DAY), DAY, NOW).startswith(
        "its newest snapshot is from 2026-02-26"
    )
    assert not why_overdue(newest(2 * DAY), DAY, NOW)
    assert not why_overdue((), DAY, NOW), "the first one may not be due yet"


def test_a_backup_by_hand_does_not_keep_older_snapshots_from_being_collected() -> None:
    found = HostSnapshot("etcd-1", "/var/backups/etcd", "x.db", "", 0, MANIFEST.taken_at - DAY)
    assert not_collected((found,), (MANIFEST,), NOW) == (found,)
    collected = replace(MANIFEST, endpoint="/var/backups/etcd/y.db")
    assert not_collected((found,), (collected,), NOW) == ()


def test_a_wrong_clock_does_not_end_the_collection_of_snapshots() -> None:
    found = HostSnapshot("etcd-1", "/var/backups/etcd", "x.db", "", 0, NOW - DAY)
    wrong = replace(MANIFEST, endpoint="/var/backups/etcd/y.db", taken_at=NOW + 1000 * DAY)
    assert not_collected((found,), (wrong,), NOW) == (found,)


async def test_the_newest_backup_is_not_one_with_a_date_in_the_future(tmp_path: Path) -> None:
    wrong = replace(MANIFEST, revision=9, taken_at=datetime.now(UTC) + 1000 * DAY)
    store, state = DirectoryStore(tmp_path / "store"), StateFolder(tmp_path / "state")
    for each in (MANIFEST, wrong):
        await store.put(each.snapshot_name, b"x" * 10)
        await store.put(each.manifest_name, manifest_bytes(replace(each, size=10)))
        note_backup(state, LastBackup(each.name, "", 1, each.taken_at, NOW))
    assert (await backup_named("latest", store, "prod"))[0] == MANIFEST.name
    note_backup(state, LastBackup(MANIFEST.name, "", 1, MANIFEST.taken_at, NOW))
    assert (last := state.read(LAST_BACKUP)) and last.name == MANIFEST.name


async def test_verifying_all_backups_reports_incomplete_ones(tmp_path: Path) -> None:
    store = DirectoryStore(tmp_path)
    await store.put(MANIFEST.snapshot_name, b"the beginning")
    await store.put(MANIFEST.manifest_name, manifest_bytes(MANIFEST))
    await store.put("prod/other.json", b"{")
    wanted: Any = SimpleNamespace(name="prod", backup=None)
    copies = await StoreCheck(store, wanted, tmp_path / "state", AsyncMock()).everything()
    assert [each.name for each in copies if each.needs_repair] == [MANIFEST.name, "prod/other"]


def test_two_clusters_on_the_same_hosts_have_their_own_snapshots() -> None:
    places = {on_members(replace(cluster(), name=name)).directory for name in ("one", "two")}
    assert places == {"/var/backups/etcd/one", "/var/backups/etcd/two"}


async def test_a_member_has_only_the_snapshots_with_exactly_its_name() -> None:
    names = ("etcd-1-20260301T000000Z.db", "etcd-20260301T000000Z.db")
    host: Any = SimpleNamespace(snapshots=AsyncMock(return_value=[("", 0, name) for name in names]))
    found = await find(replace(member(0), name="etcd"), host, "/var/backups/etcd")
    assert [each.name for each in found] == ["etcd-20260301T000000Z.db"]


async def test_collected_backups_contain_the_state_directory_and_may_be_older_than_a_restore(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = ("etcd-0-20260301T000000Z.db", "etcd-0-20260302T000000Z.db")
    host = SimpleNamespace(snapshots=AsyncMock(return_value=[("", 0, name) for name in names]))
    state = StateFolder(tmp_path)
    note_former(writing(state), Identity("", "old", "a", (), True), "2026-03-01T12:00:00+00:00")
    writing(state).write(IDENTITY, Identity("", "new", "b", (), True))
    context: Any = SimpleNamespace(
        wanted=cluster(member(0)),
        hosts=SimpleNamespace(host=AsyncMock(return_value=host)),
        state=state,
        connection=None,
        clock=SimpleNamespace(now=lambda: datetime(2026, 3, 2, 1, tzinfo=UTC)),
    )
    collect_one = AsyncMock(return_value=Saved(MANIFEST, ""))
    monkeypatch.setattr("etcdpilot.workflows.backup.backup_schedule.collect_one", collect_one)
    monkeypatch.setattr(
        "etcdpilot.workflows.backup.backups.keep_state_copy", AsyncMock(return_value="no copy")
    )
    monkeypatch.setattr(
        "etcdpilot.workflows.backup.backups.v2_store_of", AsyncMock(return_value=V2Store.HAS_KEYS)
    )
    found = [each async for each in collect(context, DirectoryStore(tmp_path / "store"))]
    assert all("v2 keys" in each.warnings[0] for each in found if isinstance(each, Saved))
    assert [each.notes for each in found if isinstance(each, Saved)] == [("no copy",)] * 2
    expected = [(call.args[4], call.kwargs["is_present"]) for call in collect_one.call_args_list]
    assert expected == [(0xA, False), (0xB, True)]


async def test_after_a_failed_transfer_newer_snapshots_of_the_member_are_not_collected(
    tmp_path: Path,
) -> None:
    """Only snapshots that are newer than the last collected one are fetched."""
    asked = []

    class Hosts:
        async def host(self, _: str) -> Hosts:
            return self

        async def snapshots(self, _: str) -> list[Listed]:
            return [("", 0, f"etcd-0-2026030{day}T000000Z.db") for day in (1, 2)]

        async def fetch(self, path: str, _: object) -> None:
            asked.append(Path(path).name)
            raise HostFailed("etcd-0", "The connection was lost.")

    context: Any = SimpleNamespace(
        wanted=cluster(member(0)),
        hosts=Hosts(),
        state=StateFolder(tmp_path),
        connection=None,
        clock=SimpleNamespace(now=lambda: datetime(2026, 3, 2, 1, tzinfo=UTC)),
    )
    (failed, *_) = [each async for each in collect(context, DirectoryStore(tmp_path / "store"))]
    assert isinstance(failed, NotKept) and "was lost" in failed.why
    assert asked == ["etcd-0-20260301T000000Z.db"]


def apply(simulated: SimulatedCluster) -> list[str]:
    """Carry out the plan, and return its steps."""
    plan = simulated.plan()
    assert not plan.refusals, plan.refusals

    async def run() -> None:
        for each in plan.steps:
            await simulated.execute(each.step)

    asyncio.run(run())
    return [str(each.step) for each in plan.steps]


def with_timers() -> SimulatedCluster:
    """Three members that take backups on a schedule, as they do by default."""
    simulated = SimulatedCluster(cluster())
    assert apply(simulated)[-2:] == [
        "write backup.sh, etcd-backup.service and etcd-backup.timer on etcd-0, etcd-1 and etcd-2, "
        "because members take backups on a schedule",
        "start etcd-backup.timer on etcd-0, etcd-1 and etcd-2",
    ]
    assert apply(simulated) == []
    return simulated


def test_a_new_member_takes_backups_like_the_others() -> None:
    simulated = with_timers()
    simulated.wanted = replace(simulated.wanted, members=(*simulated.wanted.members, member(3)))
    simulated.hosts["etcd-3"] = SimulatedHost()
    assert apply(simulated)[-1] == "start etcd-backup.timer on etcd-3"
    assert "backup" not in str(apply(simulated))


def test_a_member_that_leaves_takes_no_more_backups() -> None:
    simulated = with_timers()
    *staying, leaving = simulated.wanted.members
    simulated.wanted = replace(simulated.wanted, members=tuple(staying), former=(leaving,))
    apply(simulated)
    assert any(isinstance(step, FreeHosts) for step in simulated.taken)
    assert not [path for path in simulated.hosts["etcd-2"].files if "backup" in path]
    assert "backup" not in str(apply(simulated))


def test_a_timer_that_somebody_has_disabled_is_started_again() -> None:
    simulated = with_timers()
    del simulated.hosts["etcd-1"].files[enabled_timer(simulated.wanted.member("etcd-1"))]
    assert apply(simulated) == ["start etcd-backup.timer on etcd-1"]


def test_backups_use_the_certificate_of_root_before_only_root_may_take_them() -> None:
    simulated = with_timers()
    tls = replace(simulated.wanted.tls, client_file="client")
    simulated.wanted = replace(simulated.wanted, tls=tls, auth=AuthSpec(True, (), ()))
    steps = [each.step for each in simulated.plan().steps]
    (written,) = (
        place
        for place, step in enumerate(steps)
        if isinstance(step, WriteFiles) and "etcd-backup.service" in str(step)
    )
    (enabled,) = (n for n, step in enumerate(steps) if isinstance(step, EnableAuthentication))
    assert written < enabled and not any(isinstance(step, StartTimers) for step in steps)


def test_a_line_for_cron_is_repeated_until_it_has_started_a_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(schedules, "BOOTED", tmp_path)
    wanted, state = cluster(backup=BackupSpec("", scheduled=True)), StateFolder(tmp_path)
    line = "5 3 * * * etcdpilot backup save --scheduled"

    def reminders() -> list[str]:
        return [str(each.command) for each in missing_schedules(wanted, state)]

    note_scheduled_run(state)
    assert reminders() == ["etcdpilot upkeep install"]
    note_cron_line(state, line)
    (reminder,) = reminders()
    assert reminder.startswith("crontab -e\n") and reminder.endswith(f"\n    {line}")
    note_backup(state, LastBackup("by hand", "", 1, NOW, NOW))
    assert reminders() == [reminder]
    note_scheduled_run(state)
    assert reminders() == []
    note_cron_line(state, line)
    assert reminders() == [], "the line is in the crontab already"
    note_cron_line(state, "")
    assert reminders() == ["etcdpilot upkeep install"]


def test_a_line_for_cron_that_was_never_used_is_forgotten_once_members_take_backups(
    tmp_path: Path,
) -> None:
    state = StateFolder(tmp_path)
    note_cron_line(state, "5 3 * * * etcdpilot backup save --scheduled")
    note_members(state, scheduled=True)
    note_members(state, scheduled=False)
    assert state.read(SCHEDULES) == NotedSchedules()


def test_no_schedule_is_missing_while_members_take_the_backups(tmp_path: Path) -> None:
    wanted, state = cluster(backup=BackupSpec("/store", scheduled=True)), StateFolder(tmp_path)
    context = SimpleNamespace(wanted=wanted, state=state, clock=SimpleNamespace(now=lambda: NOW))
    assert known_backups(context).missing_schedules  # type: ignore[arg-type]
    state.note(SCHEDULES, NotedSchedules(members=True))
    found = known_backups(context)  # type: ignore[arg-type]
    assert not found.missing_schedules
    assert backups_text(found).startswith("! no verified backup is recorded here")
    assert backups_text(found).endswith("etcdpilot backup collect")


ON_HOSTS = """\
name: prod
etcd: {version: 3.6.18}
members: [{name: a, host: 10.0.0.1}]
"""


def run(folder: Path, *words: str) -> Result:
    return CliRunner().invoke(main, [*words, "-f", str(folder / "cluster.yaml")])


def run_schedule(folder: Path, *words: str) -> Result:
    return run(folder, "backup", "schedule", *words)


def write_built_cluster(folder: Path, state: str = ".etcdpilot/prod") -> None:
    (folder / "cluster.yaml").write_text(ON_HOSTS)
    writing(StateFolder(folder / state)).write(
        IDENTITY, Identity("prod", "t0k3n", "c1", (), formed=True)
    )


def test_without_systemd_a_line_for_cron_is_suggested(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(systemd_timer, "BOOTED", tmp_path / "missing")
    write_built_cluster(tmp_path)
    refused = run(tmp_path, "upkeep", "install").exception
    assert isinstance(refused, SpecError)
    assert "upkeep install --cron" in str(refused.remedy)


def test_a_schedule_for_this_machine_is_left_to_upkeep_install(tmp_path: Path) -> None:
    write_built_cluster(tmp_path)
    refused = run_schedule(tmp_path, "daily", "--keep-daily", "14").exception
    assert isinstance(refused, SpecError) and "etcdpilot upkeep install" in str(refused.remedy)
    assert (tmp_path / "cluster.yaml").read_text() == ON_HOSTS


def test_removing_the_schedule_of_this_machine_keeps_that_of_the_members(tmp_path: Path) -> None:
    file, members = tmp_path / "cluster.yaml", "on-members: {schedule: daily}"
    file.write_text(f"{ON_HOSTS}backup: {{schedule: daily, {members}}}\n")
    note_members(StateFolder(tmp_path / ".etcdpilot/prod"), scheduled=True)
    assert run_schedule(tmp_path, "--remove").exit_code == 0
    assert file.read_text() == f"{ON_HOSTS}backup: {{{members}}}\n"


def test_members_keep_their_interval_if_they_shared_the_removed_schedule(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(f"{ON_HOSTS}backup: {{schedule: 6h, on-members: {{keep: 10}}}}\n")
    assert run_schedule(tmp_path, "--remove").exit_code == 0
    assert file.read_text() == f'{ON_HOSTS}backup: {{on-members: {{keep: 10, schedule: "6h"}}}}\n'


@pytest.mark.parametrize(
    ("before", "given", "after"),
    [
        ("on-members: {schedule: daily}", "hourly", "on-members: {schedule: hourly}"),
        ("on-members: {schedule: weekly}", "", "on-members: {schedule: weekly}"),
        (
            "schedule: daily, on-members: {keep: 3}",
            "hourly",
            "schedule: hourly, on-members: {keep: 3}",
        ),
    ],
)
async def test_the_schedule_of_the_members_changes_where_the_file_has_it(
    tmp_path: Path, before: str, given: str, after: str
) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(f"{ON_HOSTS}backup: {{{before}}}\n")
    await edit_file(file, AsyncMock(), set_schedule(given, {}))
    assert file.read_text() == f"{ON_HOSTS}backup: {{{after}}}\n"


EXTERNAL = """\
name: theirs
hosts: {kind: external}
access: {endpoints: [http://10.0.0.1:2379]}
"""


def test_scheduled_backups_of_an_external_cluster_replace_old_ones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def take_backup(*_: object, **__: object) -> Saved:
        return Saved(MANIFEST, "")

    async def prune(*arguments: object, **_: object) -> Pruned:
        assert arguments[1:3] == ("theirs", RetentionPolicy(daily=7))
        return Pruned((), (SimpleNamespace(name="the-old-one"),))

    monkeypatch.setattr("etcdpilot.cli.backup.save.opened", lambda *_, **__: nullcontext())
    monkeypatch.setattr("etcdpilot.workflows.backup.backups.take_backup", take_backup)
    monkeypatch.setattr("etcdpilot.console.results.backup_output.saved_text", str)
    monkeypatch.setattr("etcdpilot.workflows.backup.prune.prune", prune)
    (tmp_path / "cluster.yaml").write_text(f"{EXTERNAL}backup: {{keep: {{daily: 7}}}}\n")
    result = run(tmp_path, "backup", "save", "--scheduled")
    assert "deleted  the-old-one" in result.output, result.exception


def test_the_line_for_cron_names_the_state_directory_from_any_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(systemd_timer, "own_command", lambda: "/bin/x")
    monkeypatch.chdir(tmp_path)
    write_built_cluster(tmp_path, "here")
    result = run(tmp_path, "upkeep", "install", "--cron", "--state", "here")
    assert f"--state {tmp_path}/here " in result.stdout, result.exception


def test_removing_the_maintenance_shows_its_line_for_cron_without_systemd(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(systemd_timer, "BOOTED", tmp_path / "missing")
    (tmp_path / "cluster.yaml").write_text(ON_HOSTS)
    state, line = StateFolder(tmp_path / ".etcdpilot/prod"), "5 * * * * etcdpilot upkeep run"
    note_cron_line(state, line)
    result = run(tmp_path, "upkeep", "install", "--remove")
    assert result.exit_code == 0 and line in result.output
    assert not state.read(SCHEDULES).cron_line


def test_removing_the_schedule_names_the_timer_that_takes_the_backups(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(schedules, "UNITS", tmp_path)
    (tmp_path / "etcdpilot-upkeep-prod.timer").touch()
    command = f"/bin/x -f cluster.yaml --state {tmp_path}/.etcdpilot/prod upkeep run"
    (tmp_path / "etcdpilot-upkeep-prod.service").write_text(f"[Service]\nExecStart={command}\n")
    (tmp_path / "cluster.yaml").write_text(ON_HOSTS)
    output = run_schedule(tmp_path, "--remove").output
    assert "etcdpilot-upkeep-prod.timer takes the backups" in output and "upkeep install" in output


@pytest.mark.parametrize(
    "words",
    [
        "backup schedule --remove",
        "upkeep install --cron",
        "upkeep install --remove",
    ],
)
def test_timers_are_not_changed_while_another_command_is_at_work(
    words: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(systemd_timer, "own_command", lambda: "/bin/x")
    file, state = tmp_path / "cluster.yaml", StateFolder(tmp_path / "state")
    file.write_text(f"{EXTERNAL}backup: {{schedule: daily}}\n")
    command = [*words.split(), "-f", str(file), "--state", str(state.root)]
    with locked(state, "restart", datetime.now(UTC)):
        assert isinstance(CliRunner().invoke(main, command).exception, Busy)
    assert CliRunner().invoke(main, command).exit_code == 0


def test_the_line_for_cron_replaces_one_for_backups_alone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(systemd_timer, "own_command", lambda: "/bin/x")
    write_built_cluster(tmp_path)
    first = "7 0 * * * /bin/x backup save --scheduled"
    note_cron_line(StateFolder(tmp_path / ".etcdpilot/prod"), first)
    upkeep = run(tmp_path, "upkeep", "install", "--cron")
    assert f"delete that:\n    {first}" in upkeep.stderr


def test_a_dry_run_of_upkeep_names_the_backup_that_follows_a_restore(tmp_path, monkeypatch) -> None:
    write_built_cluster(tmp_path)
    monkeypatch.setattr(maintenance_run, "due_tasks", lambda *_: ())
    assert "backup" not in run(tmp_path, "upkeep", "run", "--dry-run").output
    monkeypatch.setattr(maintenance_run, "predates_restore", lambda _: True)
    assert "backup" in run(tmp_path, "upkeep", "run", "--dry-run").output
