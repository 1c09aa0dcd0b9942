"""Automatic maintenance: when its tasks are due, and which changes it may make without a person."""

from __future__ import annotations

import asyncio
import json
from copy import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.clusterfile.load import load
from etcdpilot.files import growing_logs
from etcdpilot.model.advice import UNSELECTED, rendered
from etcdpilot.model.errors import Busy, Refused, SpecError, StalePlanError
from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.member_refs import retired
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.reports.health_answers import Proof, ProofOf
from etcdpilot.model.reports.upkeep_tasks import Outcome, Task, TaskResult, Trouble, UpkeepRecord
from etcdpilot.model.spec.backup_settings import BackupSpec
from etcdpilot.model.spec.cluster_spec import HostKind
from etcdpilot.model.spec.upkeep_policy import (
    Action,
    AutomaticChange,
    ChangeHistory,
    MadeChange,
    NotifySpec,
    TimeWindow,
    UpkeepPolicy,
)
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.release_steps import EnableDowngrade
from etcdpilot.model.steps.steps import (
    DisableService,
    InstallBinaries,
    MoveData,
    MoveDataAside,
    Step,
    WriteFiles,
)
from etcdpilot.model.steps.user_steps import EnableAuthentication
from etcdpilot.planning.checks.proof import planned_steps
from etcdpilot.planning.commands.maintenance_tasks import (
    default_schedule,
    due_tasks,
    intervals,
    reason_to_wait,
)
from etcdpilot.planning.commands.rotation_plan import due_renewals_plan
from etcdpilot.planning.repair.policy import other_changes, reason_to_look_again
from etcdpilot.rendering.schedule import Job, service_text, timer_text
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import IDENTITY, Identity
from etcdpilot.state.upkeep_notes import TASKS, only_run
from etcdpilot.workflows.change import operations
from etcdpilot.workflows.change.change_interface import CurrentFile
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.members.cluster_removal import archive
from etcdpilot.workflows.plan_files import applying_proposal
from etcdpilot.workflows.timers import systemd_timer
from etcdpilot.workflows.timers.jobs import upkeep_job
from etcdpilot.workflows.timers.systemd_timer import Installed
from etcdpilot.workflows.timers.timer_changes import install_timer
from etcdpilot.workflows.upkeep import maintenance_run
from etcdpilot.workflows.upkeep.unattended import Postponed, SpareUnusable, change_for
from tests.support.states import writing
from tests.unit.clusters import cluster
from tests.unit.planning.tls_clusters import running

MIDNIGHT = datetime(2026, 3, 2, tzinfo=UTC)  # a Monday
HOUR, DAY = timedelta(hours=1), timedelta(days=1)


def after(outcome: Outcome, at: datetime, task: Task = Task.BACKUP) -> UpkeepRecord:
    return UpkeepRecord().with_result(TaskResult(task, outcome, "…"), at)


def is_due(record: UpkeepRecord, now: datetime, task: Task = Task.BACKUP) -> bool:
    return task in due_tasks(intervals(cluster()), record, now)


def test_all_tasks_are_due_in_the_first_run() -> None:
    notified = cluster(upkeep=UpkeepPolicy(notify=NotifySpec("page")))
    assert due_tasks(intervals(notified), UpkeepRecord(), MIDNIGHT) == tuple(Task)
    usual = due_tasks(intervals(cluster()), UpkeepRecord(), MIDNIGHT)
    assert set(Task) - set(usual) == {Task.NOTIFY}


def test_a_daily_backup_is_taken_once_a_day_even_if_runs_start_late() -> None:
    record, taken = UpkeepRecord(), []
    for hour in range(24 * 30):
        now = MIDNIGHT + hour * HOUR + timedelta(seconds=hour % 300)
        if is_due(record, now):
            record = after(Outcome.DONE, now)
            taken.append(now.date())
    assert len(taken) == len(set(taken)) == 30


def test_one_backup_makes_up_for_several_missed_ones() -> None:
    record = after(Outcome.DONE, MIDNIGHT)
    assert is_due(record, MIDNIGHT + 9 * DAY)
    assert not is_due(after(Outcome.DONE, MIDNIGHT + 9 * DAY), MIDNIGHT + 9 * DAY + HOUR)


def test_a_waiting_task_is_tried_in_the_next_run_and_a_failed_one_later() -> None:
    soon = MIDNIGHT + timedelta(minutes=5)
    assert is_due(after(Outcome.WAITING, MIDNIGHT), soon)
    assert not is_due(after(Outcome.FAILED, MIDNIGHT), soon)
    assert is_due(after(Outcome.FAILED, MIDNIGHT), MIDNIGHT + HOUR)


def test_a_clock_that_was_set_back_does_not_stop_the_maintenance() -> None:
    assert is_due(after(Outcome.DONE, MIDNIGHT + 400 * DAY), MIDNIGHT)


def test_a_failure_keeps_the_time_of_the_last_success() -> None:
    record = after(Outcome.DONE, MIDNIGHT)
    trouble = Trouble("backup", "The disk is full.")
    result = TaskResult(Task.BACKUP, Outcome.FAILED, "The disk is full.", (trouble,))
    record = record.with_result(result, MIDNIGHT + DAY)
    assert record.completed(Task.BACKUP) == MIDNIGHT
    assert record.troubles == (trouble,)
    assert from_json(UpkeepRecord, to_json(record)) == record


def test_a_damaged_record_makes_every_task_due(tmp_path: Path) -> None:
    state = StateFolder(tmp_path / "state")
    state.note(TASKS, after(Outcome.DONE, MIDNIGHT))
    assert state.read(TASKS).completed(Task.BACKUP) == MIDNIGHT
    (state.root / "upkeep.json").write_text('{"is": "UpkeepRecord"')
    assert state.read(TASKS) == UpkeepRecord()


def test_two_runs_never_overlap(tmp_path: Path) -> None:
    state = StateFolder(tmp_path / "state")
    with only_run(state) as first, only_run(state) as second:
        assert (first, second) == (True, False)
    with only_run(state) as third:
        assert third


def test_destroy_waits_for_a_run(tmp_path: Path) -> None:
    """The run may be testing a backup in the state directory, and would create it again."""
    state = StateFolder(tmp_path / "state")
    with only_run(state), pytest.raises(Busy, match="`upkeep run` is still using it"):
        archive(state.root, "prod", MIDNIGHT)
    assert archive(state.root, "prod", MIDNIGHT).is_dir() and not state.root.exists()


def test_a_timer_that_is_left_after_destroy_does_not_create_the_state_directory_again(
    tmp_path: Path,
) -> None:
    (tmp_path / "cluster.yaml").write_text(ON_HOSTS)
    command = ["upkeep", "run", "-f", str(tmp_path / "cluster.yaml")]
    ended = CliRunner().invoke(main, command)
    assert "cannot be maintained from here" in str(ended.exception)
    assert not (tmp_path / ".etcdpilot").exists()


def test_a_second_run_prints_json_if_it_is_asked_to(tmp_path: Path) -> None:
    (tmp_path / "cluster.yaml").write_text(ON_HOSTS)
    state = StateFolder(tmp_path / "state")
    writing(state).write(IDENTITY, Identity("prod", "t0k3n", "c1", (), formed=True))
    place = ["-f", str(tmp_path / "cluster.yaml"), "--state", str(state.root)]
    with only_run(state):
        ended = CliRunner().invoke(main, ["upkeep", "run", "-o", "json", *place])
    assert json.loads(ended.stdout)["tasks"] == []


# ---- automatic changes ----

NOSPACE, DEFRAGMENT = AutomaticChange(Action.NOSPACE), AutomaticChange(Action.DEFRAGMENT)


def waits(policy: UpkeepPolicy, now: datetime, *made: AutomaticChange) -> str:
    history = ChangeHistory(tuple(MadeChange(each, MIDNIGHT, MIDNIGHT) for each in made))
    return reason_to_wait(DEFRAGMENT, policy, history, now)


@pytest.mark.parametrize(
    ("window", "inside", "outside"),
    [
        ("Mon-Fri 01:00-05:00", (0, 1), (0, 5)),
        ("Sat-Mon 01:00-05:00", (0, 1), (1, 1)),
        ("Sun 22:00-04:00", (0, 3), (0, 22)),
        ("22:00-04:00", (3, 23), (3, 4)),
        ("sat 00:00-24:00", (5, 23), (6, 0)),
    ],
)
def test_changes_begin_in_their_time_windows(
    window: str, inside: tuple[int, int], outside: tuple[int, int]
) -> None:
    policy = UpkeepPolicy(windows=(window,))
    assert not waits(policy, MIDNIGHT + inside[0] * DAY + inside[1] * HOUR)
    assert window in waits(policy, MIDNIGHT + outside[0] * DAY + outside[1] * HOUR)


@pytest.mark.parametrize(
    "text", ["", "Mon", "Mon 1:00-2:00", "Mo 01:00-02:00", "01:00-01:00", "01:60-02:00"]
)
def test_an_invalid_time_window_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="such as Mon-Fri"):
        TimeWindow.parse(text)


def test_the_number_of_automatic_changes_per_day_is_limited() -> None:
    policy, renewal = UpkeepPolicy(changes_per_day=2), AutomaticChange(Action.CERTIFICATES)
    assert not waits(policy, MIDNIGHT + HOUR, DEFRAGMENT, renewal, renewal)
    assert "upkeep.changes-per-day" in waits(policy, MIDNIGHT + HOUR, DEFRAGMENT, NOSPACE)
    assert not waits(policy, MIDNIGHT + DAY, DEFRAGMENT, NOSPACE)


def test_a_repair_is_not_repeated_but_an_interrupted_one_is_continued() -> None:
    killed = ChangeHistory().with_begun(NOSPACE, MIDNIGHT)
    assert killed.earlier(NOSPACE) is None
    repaired = killed.with_begun(NOSPACE, MIDNIGHT + HOUR).with_ended(NOSPACE, MIDNIGHT + HOUR)
    assert repaired.earlier(NOSPACE) == repaired.changes[-1]
    assert repaired.recent(MIDNIGHT + 30 * DAY).earlier(NOSPACE) is None
    again = killed.with_begun(NOSPACE, MIDNIGHT + HOUR).with_begun(NOSPACE, MIDNIGHT + 2 * HOUR)
    assert again.earlier(NOSPACE), "three runs have not finished this repair"
    often = ChangeHistory().with_begun(DEFRAGMENT, MIDNIGHT).with_ended(DEFRAGMENT, MIDNIGHT)
    assert often.earlier(DEFRAGMENT) is None


def test_the_upkeep_section_of_the_cluster_file_is_read() -> None:
    text = """name: prod
etcd: {version: 3.5.30}
members: [{name: a, host: 192.0.2.10}]
upkeep: {automatic: [nospace], windows: [Mon-Fri 01:00-05:00], changes-per-day: 2}
"""
    policy = load(text).spec.upkeep
    assert policy == UpkeepPolicy(frozenset({Action.NOSPACE}), ("Mon-Fri 01:00-05:00",), 2)
    with pytest.raises(SpecError) as caught:
        load(text.replace("05:00", "5"))
    assert "cluster.yaml:4:" in str(caught.value) and "write DAY HH:MM-HH:MM" in str(caught.value)


def test_spare_hosts_are_refused_for_local_and_external_clusters() -> None:
    text = "name: a\nhosts: {kind: KIND}\nupkeep: {spare: [192.0.2.9]}\n"
    for kind, more in (
        ("local", "members: [{name: a}]"),
        ("external", "access: {endpoints: [http://h:1]}"),
    ):
        with pytest.raises(SpecError, match=r"one problem") as caught:
            load(text.replace("KIND", kind) + more)
        assert "upkeep.spare" in str(caught.value)


def test_a_problem_must_last_before_it_is_repaired() -> None:
    policy, dead = UpkeepPolicy(), AutomaticChange(Action.REPLACE, "etcd-2", "8e9e")
    history = ChangeHistory().with_problems([dead], MIDNIGHT)

    def reason(now: datetime) -> str:
        return reason_to_look_again(history.problems[0], policy, now)

    assert "another 11 minutes" in reason(MIDNIGHT + timedelta(minutes=20))
    history = history.with_problems([dead], MIDNIGHT + HOUR)
    assert "finds this" in reason(MIDNIGHT + HOUR), "it may also have been two reboots"
    history = history.with_problems([dead], MIDNIGHT + 2 * HOUR)
    assert not reason(MIDNIGHT + 2 * HOUR)
    history = history.with_problems([], MIDNIGHT + 3 * HOUR)
    history = history.with_problems([dead], MIDNIGHT + 4 * HOUR)
    assert reason(MIDNIGHT + 4 * HOUR), "the member was back in between"


# ---- certificates ----


def test_no_certificate_is_renewed_before_it_is_due() -> None:
    assert not due_renewals_plan(running().inputs()).steps


def test_certificates_are_renewed_without_a_restart_while_a_member_is_down() -> None:
    simulated = running()
    simulated.clock.passed += timedelta(days=300).total_seconds()
    simulated.dies("etcd-2")
    plan = due_renewals_plan(simulated.inputs())
    assert not plan.refusals
    written = [each.step for each in plan.steps if isinstance(each.step, WriteFiles)]
    assert [step.members for step in written] == [("etcd-0", "etcd-1"), ("etcd-2",)]
    for each in plan.steps:
        simulated.do(each.step)
    assert not due_renewals_plan(simulated.inputs()).steps


# ---- the timer ----


def test_the_timer_runs_often_enough_for_backups_and_short_lived_certificates() -> None:
    assert default_schedule(cluster()) == "hourly"
    assert default_schedule(cluster(backup=BackupSpec("", schedule="15m"))) == "15m"
    assert default_schedule(cluster(tls={"leaf_lifetime": timedelta(hours=4)})) == "20m"
    assert default_schedule(cluster(tls={"leaf_lifetime": timedelta(minutes=3)})) == "1m"


def test_the_service_can_write_only_to_its_own_directories() -> None:
    job = Job("u", "c", ("/bin/x",), "10m", "jo", writable=("/srv/a b",))
    lines = service_text(job).splitlines()
    assert {"ProtectSystem=strict", 'ReadWritePaths="-/srv/a b"'} <= {*lines}
    assert "RandomizedDelaySec=60" in timer_text(job)


def test_the_password_of_a_proxy_is_not_written_into_the_unit(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    written: list[tuple[Job, dict[str, str]]] = []

    def install(job: Job, secrets: dict[str, str]) -> Installed:
        written.append((job, secrets))
        return Installed("u.timer", (), "")

    monkeypatch.setenv("HTTPS_PROXY", "http://jo:s3cret@proxy:3128")
    monkeypatch.setattr(systemd_timer, "install", install)
    chosen = Cluster(Path("c.yaml"), cluster(), tmp_path / "state", ())
    monkeypatch.setattr(systemd_timer, "own_command", lambda: "/bin/x")
    job = replace(upkeep_job(chosen, None), user="jo")
    asyncio.run(install_timer(chosen, job, cron=False))
    ((job, secrets),) = written
    assert "s3cret" not in service_text(job) and job.environment_file in service_text(job)
    assert secrets["HTTPS_PROXY"].startswith("http://jo:s3cret@")


@pytest.mark.parametrize(
    ("what", "is_explained"), [(ProofOf.LOG_IN, True), ("ask the members", False)]
)
def test_a_timer_that_cannot_log_in_is_told_about_the_ssh_agent(
    what: str, is_explained: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def check_access(_: object) -> tuple[Proof]:
        return (Proof(what, "etcd-1", False, "It failed."),)

    monkeypatch.setattr("etcdpilot.workflows.upkeep.run_access.check_access", check_access)
    (tmp_path / "cluster.yaml").write_text(ON_HOSTS)
    words = ["upkeep", "run", "--scheduled", "--check", "-f", str(tmp_path / "cluster.yaml")]
    result = CliRunner().invoke(main, words)
    assert result.exit_code == 1 and "It failed." in result.output
    assert ("no SSH agent" in result.output) is is_explained


def test_a_problem_that_doctor_also_finds_is_shown_once() -> None:
    told = Trouble("certificates", "The port is in use.")
    found = Trouble("TOOL-003 cluster", "cluster: The port is in use.")
    record = UpkeepRecord()
    for task, trouble in ((Task.CERTIFICATES, told), (Task.DOCTOR, found)):
        record = record.with_result(TaskResult(task, Outcome.FAILED, "", (trouble,)), MIDNIGHT)
    assert record.troubles == (found,)


# ---- repairs ----

DEAD = tuple(AutomaticChange(Action.REPLACE, f"etcd-{number}", "8e9e") for number in (1, 2))


ON_HOSTS = """\
name: prod
etcd: {version: 3.6.18}
members: [{name: etcd-0, host: 10.0.0.1}, {name: etcd-1, host: 10.0.0.8}]
"""


async def test_a_member_that_was_removed_meanwhile_is_not_replaced(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    edit = change_for(replace(DEAD[1], host="10.0.0.9")).edit
    assert edit is not None
    with pytest.raises(Postponed, match="etcd-2 is not in the cluster file any more"):
        await edit(CurrentFile(file, ON_HOSTS, load(ON_HOSTS).spec, StateFolder(tmp_path / "s")))


@pytest.mark.parametrize("host", ["10.0.0.8", "10.0.0.9"])
async def test_an_interrupted_replacement_of_a_member_that_answers_again_needs_a_person(
    host: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The cluster file names 10.0.0.8 already, so the next `apply` would replace the member."""
    change = change_for(replace(DEAD[0], host=host))
    current = CurrentFile(tmp_path, ON_HOSTS, load(ON_HOSTS).spec, StateFolder(tmp_path / "s"))
    members = Membership.from_states(
        dict.fromkeys(("etcd-0", retired("etcd-1")), MemberState.VOTING)
    )

    async def plan(_: object) -> Plan:
        return Plan("prod", members, ())

    monkeypatch.setattr(operations, "plan", plan)
    assert change.edit is not None
    await change.edit(current)
    with pytest.raises(Refused, match="etcd-1 answers again") as caught:
        await change.plan(SimpleNamespace(wanted=current.wanted))  # type: ignore[arg-type]
    needs_person = not isinstance(caught.value, Postponed)
    assert needs_person == (host == "10.0.0.8") == ("delete its `retire`" in caught.value.remedy)


async def test_a_spare_host_that_cannot_be_used_is_reported_with_the_reason(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    foreign = Refusal(
        "/var/lib/etcd has other files.", "", "Move them.", "REF-016", members=("etcd-1",)
    )
    members = Membership.from_states({"etcd-0": MemberState.VOTING})

    async def plan(_: object) -> Plan:
        return Plan("prod", members, (), (foreign,))

    monkeypatch.setattr(operations, "plan", plan)
    change = change_for(replace(DEAD[0], host="10.0.0.9"))
    with pytest.raises(SpareUnusable, match="has other files"):
        await change.plan(SimpleNamespace(wanted=load(ON_HOSTS).spec))  # type: ignore[arg-type]


@pytest.mark.parametrize(("host", "command"), [("10.0.0.8", "apply"), ("10.0.0.9", "upkeep run")])
def test_an_interrupted_replacement_is_finished_by_apply(
    host: str, command: str, tmp_path: Path
) -> None:
    """`upkeep run` proposes nothing more if the new host is in the cluster file already."""
    file = tmp_path / "cluster.yaml"
    file.write_text(ON_HOSTS)
    proposed = replace(DEAD[0], host=host)
    chosen = Cluster(file, load(ON_HOSTS).spec, tmp_path / "state", ())
    with (
        pytest.raises(StalePlanError) as caught,
        applying_proposal(chosen, Plan("prod", Membership(), ()), proposed),
    ):
        raise StalePlanError("The saved plan is out of date.")
    assert caught.value.remedy.endswith(f"etcdpilot {command}")


@pytest.mark.parametrize(
    "step",
    [
        EnableAuthentication(()),
        MoveData("etcd-0", "/var/lib/etcd", "/srv/etcd", because="the file names it"),
        DisableService("etcd-2", because="it belongs to the cluster from before the restore"),
        MoveDataAside("etcd-2", "/var/lib/etcd", because="it is from before the restore"),
        InstallBinaries(("etcd-0",), "3.6.5"),
        EnableDowngrade("3.5.30"),
    ],
)
def test_an_automatic_replacement_does_not_apply_other_changes_of_the_file(step: Step) -> None:
    start = Membership.of(**{"etcd-0": MemberState.VOTING, "etcd-1": MemberState.DOWN})
    changed = Plan("prod", start, tuple(planned_steps([step], start)))
    (refusal,) = other_changes(changed, "etcd-1")
    assert "etcdpilot apply" in str(refusal.remedy)


@pytest.mark.parametrize(("days", "is_reported"), [(6, False), (8, True)])
async def test_free_space_is_reported_if_no_run_meets_a_window(
    tmp_path, monkeypatch, days, is_reported
):
    state, now = StateFolder(tmp_path), datetime.now(UTC)
    record = after(Outcome.WAITING, now - days * DAY, Task.DEFRAGMENT)
    state.note(TASKS, record.with_result(record.tasks[0].result, now))
    result = TaskResult(Task.DOCTOR, Outcome.DONE, "", (Trouble("free", "", code="DATA-007"),))
    monkeypatch.setattr(maintenance_run, "doctor_result", lambda _: result)
    monkeypatch.setattr(maintenance_run, "note_losses", lambda *_: None)
    diagnosis = SimpleNamespace(evidence=None)
    maintained = SimpleNamespace(state=state, diagnose=lambda: asyncio.sleep(0, diagnosis))
    assert bool((await maintenance_run.diagnose(maintained)).troubles) == is_reported


def test_the_log_of_a_local_member_keeps_its_last_lines_and_its_writer(tmp_path):
    wanted = cluster(kind=HostKind.LOCAL)
    member = wanted.members[0]
    member = replace(member, paths=replace(member.paths, config=str(tmp_path)))
    log, line = tmp_path / "etcd.log", b"x" * 999
    with log.open("ab", buffering=0) as output:
        output.write((line + b"\n") * (growing_logs.LARGEST // len(line)) + b"last\n")
        maintenance_run.trim_logs(SimpleNamespace(wanted=replace(wanted, members=(member,))))
        output.write(b"next\n")
    *earlier, last, following = log.read_bytes().splitlines()
    assert (set(earlier), last, following) == ({line}, b"last", b"next")
    assert log.stat().st_size <= growing_logs.KEPT


@pytest.mark.parametrize(("code", "start"), [("REF-018", "The clocks"), ("REF-008", "Renew it.")])
def test_a_wrong_clock_is_corrected_before_an_expiry_is_believed(code, start):
    expiry = Trouble("web", "It expires.", remedy="Renew it.", deadline=MIDNIGHT)
    troubles = (expiry, Trouble("certificates", "Refused.", code=code))
    result = TaskResult(Task.CERTIFICATES, Outcome.FAILED, "", troubles)
    shown, _ = UpkeepRecord().with_result(result, MIDNIGHT).troubles
    assert rendered(shown.remedy, UNSELECTED).startswith(start)
