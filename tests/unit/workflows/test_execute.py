"""Changes through `execute`: what they record, when they are complete, and what they
print at the end."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator
from copy import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import click
import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.cli.up import UpOptions, require_same_settings, what_next
from etcdpilot.clusterfile.edit import set_member
from etcdpilot.console.changing.dialog import Terminal, confirm
from etcdpilot.model.errors import (
    Busy,
    EtcdpilotError,
    HostFailed,
    LockLost,
    Refused,
    SpecError,
    StalePlanError,
)
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.plans.events import Done, Event, Planned
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.reports.status import Status
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.observation import EtcdObservation, Marker, Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.state.restore_record import token_hash
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind
from etcdpilot.planning.checks.ownership_checks import is_a_strangers
from etcdpilot.releases.local_binaries import HERE
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import ADDRESSES, IDENTITY, Identity
from etcdpilot.state.restores import note_former
from etcdpilot.workflows.change import operations
from etcdpilot.workflows.change import planning_input as looking
from etcdpilot.workflows.change.change_interface import Change, ChangeOutcome, CurrentFile, Goal
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.change.final_checks import require_complete
from etcdpilot.workflows.context import cluster_context, cluster_file
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.members import member_edits
from etcdpilot.workflows.members.cluster_removal import Destruction, require_all_reached
from etcdpilot.workflows.members.release_change import upgrade_to
from etcdpilot.workflows.pki import ca_rotation
from etcdpilot.workflows.pki.ca_rotation import CaRotation
from etcdpilot.workflows.plan_files import make_plan
from tests.support.diagnoses import status_from
from tests.support.states import writing
from tests.unit.clusters import planning_input
from tests.unit.workflows.sample_changes import (
    ONE_DOWN,
    STEP,
    WELL,
    Agreeing,
    file,
    plan_of,
    planned,
    status_with,
)

__all__ = ["file"]  # fixtures


async def edited(current: CurrentFile) -> str:
    return current.text + "# edited\n"


def cluster_of(file: Path, root: Path) -> Cluster:
    return Cluster(file, cluster_file.read_file(file)[0], root)


def lose_lock(site: ClusterContext) -> None:
    site.lock.require = AsyncMock(side_effect=LockLost("This command has lost its lock."))


async def no_release(site: ClusterContext, agreed: Plan) -> None:
    raise SpecError("There is no such release.")


@pytest.mark.parametrize("obstacle", ["the lock was lost", "the release cannot be downloaded"])
async def test_a_change_that_cannot_begin_records_nothing(
    file: Path, obstacle: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    text, state = file.read_text(), file.parent / "state"
    user = Agreeing(lose_lock) if obstacle == "the lock was lost" else Agreeing()
    if obstacle != "the lock was lost":
        monkeypatch.setattr(operations, "prepare", no_release)
    with pytest.raises(EtcdpilotError):
        await execute(
            cluster_of(file, state), Change("upgrade 3.5.99", plan=planned, edit=edited), user
        )
    assert file.read_text() == text
    assert not (state / "addresses.json").exists()


async def test_the_lock_is_renewed_while_the_user_types_a_passphrase(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    renewed = threading.Event()
    monkeypatch.setattr(
        "etcdpilot.applying.ca_signer.unlock",
        lambda *_: renewed.wait(20) or pytest.fail("the lock was not renewed"),
    )
    asyncio.get_running_loop().call_later(0.01, renewed.set)
    async with cluster_context.open_cluster(
        cluster_file.interpret(file.read_text(), file)[0], file.parent / "state"
    ) as site:
        await operations.prepare(site, plan_of(WELL))


@pytest.mark.parametrize("comes_back", [True, False])
async def test_a_change_is_complete_if_the_plan_that_was_carried_out_is(
    file: Path, comes_back: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """While the command runs, a host comes back or fails, so it plans again."""
    before, after = (ONE_DOWN, WELL) if comes_back else (WELL, ONE_DOWN)
    plans = [plan_of(before, STEP), plan_of(after, STEP)]

    async def applied(site: ClusterContext, agreed: Plan, *_, **__) -> AsyncIterator[Event]:
        if agreed.start == before:
            raise StalePlanError("The cluster changed.")
        yield Done(1, STEP, 0.0)

    async def plan(site: ClusterContext) -> Plan:
        return plans.pop(0) if plans else plan_of(after)

    async def status(site: ClusterContext) -> Status:
        return status_with(after)

    monkeypatch.setattr(operations, "apply", applied)
    monkeypatch.setattr(operations, "plan", plan)
    monkeypatch.setattr("etcdpilot.workflows.change.final_checks.status_of_cluster", status)
    outcome = await execute(
        cluster_of(file, file.parent / "state"), Change("apply", plan=plan), Agreeing()
    )
    if comes_back:
        require_complete(outcome)
    else:
        with pytest.raises(HostFailed, match="etcd-2 does not answer"):
            require_complete(outcome)


def test_an_apply_that_leaves_steps_to_do_ends_with_an_error(file: Path) -> None:
    wanted, _ = cluster_file.interpret(file.read_text(), file)
    agreed = plan_of(WELL, STEP)
    require_complete(ChangeOutcome(wanted, agreed, agreed, 1))
    with pytest.raises(StalePlanError, match="needs more"):
        require_complete(ChangeOutcome(wanted, agreed, agreed, 1, remaining=plan_of(WELL, STEP)))


async def test_a_member_that_a_restore_has_left_out_can_be_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = (
        "name: prod\netcd: {version: 3.5.35, source: {directory: /opt/etcd}}\n"
        "members:\n  - {name: a, host: 10.0.0.1}\n  - {name: b, host: 10.0.0.2}\n"
    )
    path = tmp_path / "cluster.yaml"
    roster = cluster_file.interpret(text, path)[0].roster
    observed = EtcdObservation(
        Unknown("it was not asked"), tuple((name, Unknown("")) for name in roster.names)
    )

    async def status(site: ClusterContext) -> Status:
        found = status_from(site.wanted, observed, RecordedState("", "", ()))
        rows = (replace(x, state="voting") if x.name == "a" else x for x in found.members)
        return replace(found, members=tuple(rows))

    monkeypatch.setattr("etcdpilot.workflows.members.member_edits.status_of_cluster", status)
    edit = member_edits.replace("b", "10.0.0.9", frozenset()).edit
    assert edit is not None
    new = await edit(
        CurrentFile(
            path, text, cluster_file.interpret(text, path)[0], StateFolder(tmp_path / "state")
        )
    )
    assert new == text.replace("10.0.0.2", "10.0.0.9")


async def test_the_next_run_forgets_a_replacement_that_was_complete_when_it_was_interrupted(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise a later `member replace` would continue the old replacement, and do nothing."""
    text = file.read_text()
    file.write_text(set_member(text, "etcd-1", "retire", "a8266ecf031671f3"))

    async def plan(site: ClusterContext) -> Plan:
        return plan_of(WELL)

    async def status(site: ClusterContext) -> None:
        return None

    monkeypatch.setattr("etcdpilot.workflows.change.final_checks.status_of_cluster", status)
    await execute(cluster_of(file, file.parent / "state"), Change("apply", plan=plan), Agreeing())
    assert file.read_text() == text


def test_a_new_local_member_gets_the_given_port_and_a_free_one(file: Path) -> None:
    wanted, _ = cluster_file.interpret(file.read_text(), file)
    current = CurrentFile(file, file.read_text(), wanted, StateFolder(file.parent / "state"))
    for ports in ((2500, None), (None, 2500)):
        text = member_edits.with_member(current, "etcd-3", None, *ports)
        new = cluster_file.interpret(text, file)[0].member("etcd-3")
        urls = new.advertise_client_urls if ports[0] else new.advertise_peer_urls
        assert urls == ("https://127.0.0.1:2500",)


def test_a_new_local_member_gets_no_port_of_one_that_is_down(file: Path, monkeypatch) -> None:
    wanted, _ = cluster_file.interpret(file.read_text(), file)
    first = wanted.members[0]
    used = [int(x.rpartition(":")[2]) for x in first.listen_client_urls + first.listen_peer_urls]
    monkeypatch.setattr(member_edits, "free_ports", lambda _: iter([*used, 2600, 2601]))
    current = CurrentFile(file, file.read_text(), wanted, StateFolder(file.parent / "state"))
    text = member_edits.with_member(current, "etcd-3", None, None, None)
    new = cluster_file.interpret(text, file)[0].member("etcd-3")
    assert new.advertise_client_urls == ("https://127.0.0.1:2600",)


@pytest.fixture
def steps_succeed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def applied(site, agreed, *_, **__):
        yield Done(1, STEP, 0.0)

    async def status(site):
        return status_with(WELL)

    monkeypatch.setattr(operations, "apply", applied)
    monkeypatch.setattr("etcdpilot.workflows.change.final_checks.status_of_cluster", status)


@pytest.mark.usefixtures("steps_succeed")
async def test_all_stages_of_a_change_run_under_one_lock(file: Path) -> None:
    root, locks = file.parent / "state", []

    async def plan(site: ClusterContext) -> Plan:
        locks.append(site.lock)
        assert not site.done and site.connection.before_change == site.lock.confirm
        await site.lock.confirm()
        return plan_of(WELL, STEP)

    async def then(site: ClusterContext, outcome: ChangeOutcome) -> Change:
        with pytest.raises(Busy, match="migrate"):
            await execute(cluster_of(file, root), Change("restart"), Agreeing())
        return Change("migrate", plan=plan, goal=Goal.KEEP_HEALTHY)

    change = Change("migrate", plan=plan, goal=Goal.KEEP_HEALTHY, then=then)
    await execute(cluster_of(file, root), change, Agreeing())
    assert len(locks) == 2 and locks[0] is locks[1]


@pytest.mark.usefixtures("steps_succeed")
async def test_a_declined_stage_records_nothing(file: Path) -> None:
    root, text, answers = file.parent / "state", file.read_text(), [True, False]

    def answer(site: ClusterContext) -> None:
        if not answers.pop(0):
            raise Refused("no", code="REF-002")

    async def plan(site: ClusterContext) -> Plan:
        return plan_of(WELL, STEP)

    async def then(site: ClusterContext, outcome: ChangeOutcome) -> Change:
        return Change("migrate", plan=planned, edit=edited)

    change = Change("migrate", plan=plan, goal=Goal.KEEP_HEALTHY, then=then)
    with pytest.raises(Refused):
        await execute(cluster_of(file, root), change, Agreeing(answer))
    assert not answers and file.read_text() == text and not StateFolder(root).read(ADDRESSES)


@pytest.mark.usefixtures("steps_succeed")
async def test_between_the_phases_of_a_ca_rotation_the_message_says_what_clients_need(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The user may decline the next question to update the clients first, and must know how to do
    that. If clients need new certificates, the last phase does not follow."""
    behind, questions = [(), ("patroni",)], []
    monkeypatch.setattr(CaRotation, "plan_up_to", lambda self, site, phase: planned(site))
    monkeypatch.setattr(
        ca_rotation, "progress_of", lambda *_: SimpleNamespace(behind=behind.pop(0))
    )
    rotation = CaRotation(show=lambda progress, asks: questions.append(asks))
    await execute(cluster_of(file, file.parent / "state"), rotation.stage(), Agreeing())
    assert questions == [True, False]


def test_a_further_stage_is_not_announced_as_a_changed_plan(capsys):
    terminal = Terminal(lambda site, plan: None)
    with click.Context(main, obj={}):
        terminal.show_event(Planned(1))
        terminal.conclude(None)
        terminal.show_event(Planned(1))
        assert not capsys.readouterr().out
        terminal.show_event(Planned(1))
        assert "new plan" in capsys.readouterr().out


def test_questions_are_not_written_to_standard_output(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.stdin", SimpleNamespace(isatty=lambda: True))
    monkeypatch.setattr("click.termui.visible_prompt_func", lambda prompt: print(prompt) or "n")
    with pytest.raises(Refused, match="you answered no"):
        confirm("Carry out these 2 steps on dev?")
    written = capsys.readouterr()
    assert "Carry out" in written.err and not written.out.strip()


LOST = Refusal(
    "The data of etcd-2 is gone.", "", "Replace it:\n    etcdpilot member replace etcd-2", "I7"
)


@pytest.mark.parametrize(
    ("remaining", "state", "said"),
    [
        (replace(plan_of(ONE_DOWN), refusals=(LOST,)), "down", "member replace etcd-2"),
        (plan_of(WELL, STEP), "voting", " apply"),
        (None, "down", "etcd-2 could not be started"),
        (None, "voting", "up and unchanged"),
    ],
)
def test_up_suggests_the_right_next_command(remaining: Plan | None, state: str, said: str) -> None:
    """`apply` would be refused while a member has lost its data."""
    status = SimpleNamespace(members=[SimpleNamespace(name="etcd-2", state=state)], stopped=())
    outcome = SimpleNamespace(remaining=remaining, status=status, steps=0, leaves_edits=False)
    chosen = SimpleNamespace(file=Path("cluster.yaml"), wanted=SimpleNamespace(name="dev"))
    with click.Context(click.Command("up"), obj={}):
        told = what_next(chosen, outcome)  # type: ignore[arg-type]
    assert said in told
    assert (" apply" in told) == (said == " apply")


async def test_the_directory_of_a_release_is_relative_to_the_current_directory(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The paths in a cluster file are relative to the directory of the file. For a local cluster,
    that is not the current directory."""
    current = CurrentFile(
        file,
        file.read_text(),
        cluster_file.interpret(file.read_text(), file)[0],
        StateFolder(file.parent),
    )
    here = file.parent.parent
    for folder, typed, written in [
        (here, "etcd-new", str(here / "etcd-new")),
        (here, "/opt/new", "/opt/new"),
        (file.parent, "./etcd-new", "etcd-new"),
    ]:
        monkeypatch.chdir(folder)
        edit = upgrade_to("3.5.37", typed).edit
        assert edit is not None
        assert f"directory: {written}}}" in await edit(current)


async def test_an_upgrade_on_this_machine_finds_the_release_unless_a_user_chose_the_directory(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(file.parent))
    binaries = file.parent / "etcdpilot" / "binaries"
    old, new = (binaries / f"{release}-{HERE}-x" for release in ("3.5.30", "3.5.38"))
    for folder in (old, new):
        folder.mkdir(parents=True)
        (folder / "etcd").write_text("")

    async def edited_for(release: str) -> str:
        text = file.read_text()
        wanted = cluster_file.interpret(text, file)[0]
        edit = upgrade_to(release, None).edit
        assert edit is not None
        return await edit(CurrentFile(file, text, wanted, StateFolder(file.parent)))

    with pytest.raises(SpecError, match="you have chosen, in /opt/etcd"):
        await edited_for("3.5.38")
    file.write_text(file.read_text().replace("/opt/etcd", str(old)).replace("3.5.37", "3.5.30"))
    text = await edited_for("3.5.38")
    assert f"directory: {new}}}" in text and "version: 3.5.38" in text


@pytest.mark.parametrize(("formed", "is_saved"), [(True, True), (False, True), (False, False)])
async def test_only_saving_the_plan_of_a_new_cluster_records_something(
    file: Path, formed: bool, is_saved: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`plan` does not take the lock, so it could overwrite what another command has just recorded.
    But for a saved plan of a new cluster, `apply` needs the same token."""
    monkeypatch.setattr(operations, "plan", lambda context, **_: planned(context))
    state = StateFolder(file.parent / "state")
    writing(state).write(IDENTITY, Identity("dev", "t0k3n", "c1", (), formed))
    chosen = cluster_of(file, state.root)
    await make_plan(chosen, is_saved=is_saved)
    assert bool(state.read(ADDRESSES)) is (is_saved and not formed)


@pytest.mark.parametrize("command", [["check", "hosts"], ["upkeep", "run", "--check"]])
def test_checks_do_not_record_an_identity(file: Path, command: list[str]) -> None:
    """On a second machine, the cluster would seem to be built from there."""
    state = StateFolder(file.parent / "state")
    ended = CliRunner().invoke(main, [*command, "-f", str(file), "--state", str(state.root)])
    assert isinstance(ended.exception, SystemExit) and ended.stdout
    assert state.identity() is None


async def test_destroy_includes_a_host_that_missed_a_restore(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    state = StateFolder(file.parent / "state")
    writing(state).write(IDENTITY, Identity("dev", "new", "c2", (), formed=True))
    note_former(writing(state), Identity("dev", "old", "c1", (), formed=True), "2030-01-01")
    marker = Marker("dev", "etcd-2", "c1", (), token_hash("old"), 0)
    known: list[RecordedState] = []

    async def look(site: ClusterContext, recorded: RecordedState) -> PlanningInput:
        known.append(recorded)
        observed = Observation((), EtcdObservation(Unknown("it was not asked"), ()), WELL)
        return planning_input(site.wanted, observed, recorded)

    monkeypatch.setattr(looking, "look", look)
    async with cluster_context.open_cluster(cluster_file.read_file(file)[0], state) as site:
        await Destruction(frozenset()).plan(site)
    assert not is_a_strangers(marker, known[0])


@pytest.mark.parametrize(("start", "is_abandoned"), [(WELL, True), (ONE_DOWN, False)])
async def test_another_change_abandons_a_destroy_that_has_stopped_no_member(
    file: Path, start: Membership, *, is_abandoned: bool
) -> None:
    """Otherwise the next member that fails would make all commands demand to finish it."""
    root = file.parent / "state"
    writing(root).open_operation(OpenOperation(OperationKind.DESTROY, ("destroy",)))

    async def plan(site: ClusterContext) -> Plan:
        return plan_of(start)

    await execute(cluster_of(file, root), Change("down", plan=plan, goal=Goal.STOP), Agreeing())
    assert StateFolder(root).is_being_destroyed != is_abandoned


async def test_destroy_refuses_a_lost_member_that_does_not_exist(file: Path) -> None:
    async with cluster_context.open_cluster(
        cluster_file.read_file(file)[0], file.parent / "state"
    ) as site:
        with pytest.raises(SpecError, match="There is no member etcd-9"):
            await Destruction(frozenset({"etcd-9"})).plan(site)


def test_the_command_that_finishes_destroy_can_be_copied_for_a_replaced_member() -> None:
    with pytest.raises(HostFailed) as caught:
        require_all_reached(("etcd-2 (old)",), "")
    assert caught.value.remedy.endswith("--lost 'etcd-2 (old)'")


def test_up_refuses_another_port_than_that_of_the_existing_cluster(file: Path) -> None:
    chosen = cluster_of(file, file.parent / "state")
    require_same_settings(chosen, UpOptions(None, None, 23790, None, None, False))
    with pytest.raises(SpecError, match="other settings than --port 2379"):
        require_same_settings(chosen, UpOptions(None, None, 2379, None, None, False))
