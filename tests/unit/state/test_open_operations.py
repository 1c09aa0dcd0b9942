"""The record of open operations, and the table of what each command may do meanwhile."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime
from pathlib import Path

import click
import pytest

from etcdpilot.cli.main import main
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.state.rotation import Rotation, RotationPhase
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind
from etcdpilot.planning.commands.open_operations import (
    TABLE,
    Admission,
    admissions,
    operation_refusals,
    second_exit,
)
from etcdpilot.state.consumer_records import note_resumed, paused_programs
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.state.records import IDENTITY, Identity
from etcdpilot.state.restores import begun, last_restore, note_restore
from etcdpilot.state.rotation_authorities import ended_rotation, note_rotation
from etcdpilot.workflows.change.operation_guard import binding_operations
from tests.support.commands_by_effect import CHANGE_NO_RECORD, LOOKING
from tests.support.states import RecordsInMemory

NOW = datetime(2026, 1, 1, tzinfo=UTC)
# What commit e9ccf877 has left when it was interrupted.
LEFT = {path.name: path.read_bytes() for path in Path(__file__).parent.glob("stored/unfinished/*")}
BEGUN = StateFolder(Path(), RecordsInMemory(LEFT)).operation(OperationKind.RESTORE).restore
OPERATIONS = (
    OpenOperation(OperationKind.FIRST_START, ("apply",)),
    OpenOperation(OperationKind.REPLACEMENT, ("member", "replace", "a")),
    OpenOperation.of_restore(BEGUN),
    OpenOperation.of_restore(replace(BEGUN, verb="recover quorum", lost=("a b",))),
    OpenOperation.of_rotation(Rotation(RotationPhase.TRUSTING, ("ca",))),
    OpenOperation.of_rotation(Rotation(RotationPhase.RESCUING, ("ca",))),
    OpenOperation(OperationKind.DESTROY, ("destroy", "--lost", "a")),
    OpenOperation(OperationKind.PAUSE, ("apply",), to_resume=("orders",)),
    OpenOperation(OperationKind.MOVE_IN, ("migrate", "--pods", "apps/etcd")),
    OpenOperation(OperationKind.IMPORT, ("state", "import", "prod.state")),
    OpenOperation(OperationKind.TAKE_OVER, ("state", "take-over", "--this-copy")),
)
WELL = Membership.from_states(dict.fromkeys("abc", MemberState.VOTING))


def commands(group: click.Group = main, *before: str) -> Iterator[str]:
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from commands(command, *before, name)
        else:
            yield " ".join((*before, name))


def test_every_command_that_changes_something_has_a_row():
    """A new command gets a row in the table, or a place in
    `tests/support/commands_by_effect.py`."""
    assert sorted((*TABLE, *LOOKING, *CHANGE_NO_RECORD)) == sorted(commands())


@pytest.mark.parametrize("command", TABLE)
def test_no_cell_is_empty(command: str):
    assert [type(each) for each in TABLE[command]] == [Admission] * len(OperationKind)


def test_the_command_of_an_operation_continues_it():
    assert [each.kind for each in OPERATIONS] == list(OperationKind)
    for each in OPERATIONS:
        assert admissions(" ".join(each.arguments))[each.kind] is Admission.CONTINUE


@pytest.mark.parametrize("command", TABLE)
def test_following_the_refusals_never_leads_in_a_circle(command: str):
    for some in itertools.combinations(OPERATIONS, 3):
        if len({each.kind.subject for each in some}) < len(some):
            continue
        tried = [command]
        while refusals := operation_refusals(tried[-1], "prod", some):
            tried.append(" ".join(refusals[0].error.advice.commands[0].words))
            assert tried[-1] not in tried[:-1], tried


@pytest.mark.parametrize("operation", OPERATIONS, ids=lambda each: each.kind.value)
def test_the_ways_out_of_an_emergency_are_not_refused(operation: OpenOperation):
    ways = ["down", "destroy", "state import", "state take-over"]
    if operation.kind is not OperationKind.DESTROY and operation.arguments[0] != "state":
        ways += ["pki rescue", "restore"]
    assert [way for way in ways if operation_refusals(way, "prod", [operation])] == []


@pytest.mark.parametrize("operation", [*OPERATIONS[2:4], OPERATIONS[6]], ids=lambda x: x.kind.value)
def test_no_other_command_starts_members_that_a_restore_or_destroy_has_stopped(operation):
    allowed = {name for name in TABLE if not operation_refusals(name, "prod", [operation])}
    harmless = {"down", "destroy", "pki client", "pki request", "pki import"}
    harmless |= {"pki delivered", "pki forget"}
    harmless |= {"state import", "state take-over", "state share", "state revert", "state remove"}
    assert allowed - harmless <= {"restore", "recover quorum", "recover data", "pki rescue"}
    assert operation.kind is not OperationKind.DESTROY or allowed == harmless


@pytest.mark.parametrize("operation", OPERATIONS, ids=lambda each: each.kind.value)
def test_every_operation_has_a_second_exit_that_it_does_not_refuse(operation: OpenOperation):
    """`tests/simulation/test_second_exits.py` takes these exits."""
    verbs = [each.verb for each in second_exit(operation).commands]
    assert verbs
    for verb in verbs:
        assert verb.startswith("ctl") or not operation_refusals(verb, "prod", [operation])


def test_a_refusal_names_the_command_with_its_arguments():
    (refusal,) = operation_refusals("member remove b", "prod", [OPERATIONS[3]])
    assert "etcdpilot recover quorum --lost 'a b'" in str(refusal.remedy)


def released(tmp_path: Path) -> tuple[StateFolder, RecordsInMemory]:
    store = RecordsInMemory(LEFT)
    return StateFolder(tmp_path, store), store


def test_what_an_earlier_release_has_left_unfinished_is_recognised(tmp_path: Path):
    state, store = released(tmp_path)
    assert [str(each.command) for each in state.operations()] == [
        "etcdpilot restore",
        "etcdpilot pki rotate-ca",
        "etcdpilot destroy",
        "etcdpilot apply",
        "etcdpilot member replace etcd-1",
    ]
    assert begun(state) == BEGUN and state.is_being_destroyed
    assert state.rotation().phase is RotationPhase.ISSUING
    assert paused_programs(state) == ("patroni",)
    assert state.operation(OperationKind.REPLACEMENT).members[0].peer_url == "https://10.0.0.2:2380"
    assert store.contents == LEFT


def finish_all(state: StateFolder) -> None:
    """Each as its command does it: only what is still open."""
    with locked(state, "apply", NOW) as held:
        if paused_programs(held):
            note_resumed(held, "patroni")
        if held.operation(OperationKind.RESTORE):
            note_restore(held, BEGUN.moved_on())
            note_restore(held, BEGUN.moved_on(done=True))
        if rotation := held.rotation():
            note_rotation(held, replace(rotation, phase=RotationPhase.DONE, ended=NOW.isoformat()))
        held.close_operation(OperationKind.DESTROY)
        held.close_operation(OperationKind.REPLACEMENT)


def test_a_crash_between_any_two_writes_neither_loses_an_operation_nor_brings_one_back(
    tmp_path: Path,
):
    order = ["pause", "restore", "rotation", "destroy", "replacement"]
    left = len(order)
    for writes in range(30):
        state, store = released(tmp_path)
        store.writes_left = writes
        with suppress(KeyboardInterrupt):
            finish_all(state)
        still_open = {each.kind.value for each in state.operations()}
        assert still_open == set(order[len(order) - len(still_open) :])
        assert left - len(still_open) in (0, 1)
        left, store.writes_left = len(still_open), None
        finish_all(state)
        assert set(store.contents) == {
            "format.json",
            "identity.json",
            "restore.json",
            "rotation.json",
        }
        assert last_restore(state).done and ended_rotation(state) == NOW
        assert json.loads(store.contents["rotation.json"])["phase"] == "settled"
    assert left == 0


def test_an_operation_that_has_stopped_no_member_does_not_bind_other_commands(tmp_path: Path):
    state = StateFolder(tmp_path, RecordsInMemory())

    def binding(members: Membership) -> list[str]:
        return [each.kind.value for each in binding_operations(state, members)]

    with locked(state, "restore", NOW) as held:
        held.write(IDENTITY, Identity("dev", "old", "c1", (), formed=True))
        for each in (OPERATIONS[0], OPERATIONS[2], OPERATIONS[6]):
            held.open_operation(each)
        assert binding(WELL) == []
        assert binding(WELL.with_state("d", MemberState.ABSENT)) == []
        held.write(IDENTITY, Identity("dev", BEGUN.token, "c2", (), formed=True))
        assert binding(WELL.with_state("a", MemberState.DOWN)) == ["restore", "destroy"]
        note_restore(held, BEGUN.moved_on())
        assert binding(WELL) == []
