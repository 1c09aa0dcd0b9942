"""What `repair --yes` runs for a cluster file, and what it leaves to an option or a person."""

from contextlib import AsyncExitStack, nullcontext
from copy import replace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, Refused, StalePlanError
from etcdpilot.model.facts import (
    AGING_CA,
    BAD_CERTIFICATE,
    DRIFT,
    FRAGMENTED,
    LOST_DATA,
    LOST_QUORUM,
    FindingFacts,
)
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.next_step import Deed, ManualTask, Repair, RepairRequest
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.repair_picture import Cure, Move, Picture
from etcdpilot.model.reports.copies import CopyKind
from etcdpilot.model.reports.database_room import COMPACT_ALL
from etcdpilot.model.reports.raft_logs import RaftLog
from etcdpilot.model.reports.reachability import LostMemberProbes
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.model.state.restore_record import Restore
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind
from etcdpilot.model.steps.steps import StopMembers
from etcdpilot.planning.repair.cures import ChosenMove
from etcdpilot.workflows.backup.restore_plans import RestoreOptions
from etcdpilot.workflows.repair import managed_moves, moves
from etcdpilot.workflows.repair.managed_members import ANY_DATA, ManagedMembers
from etcdpilot.workflows.repair.state_obstacles import (
    obstacle_before_table,
    without_ca_key,
)
from etcdpilot.workflows.repair.step_finder import next_step_of
from tests.unit.data_copies import changed, data_copy
from tests.unit.doctor_evidence import NOW, SERVICE, SILENT, cluster_evidence, desired, member
from tests.unit.planning.checks.inputs import NAMES, A, B, inputs, running, status, stopped
from tests.unit.start_evidence import seen
from tests.unit.tables import cases
from tests.unit.workflows.repair.broken_clusters import (
    diagnosed,
    fault,
    options_text,
    outcome,
    pictured,
)
from tests.unit.workflows.repair.runs import asked, managed, unattended

REBUILDING = Move(Cure.REBUILD)


def seen_as(*texts, **changes):
    members = map(pictured, NAMES, (*texts, *["WORKS SOUND"] * 3), strict=False)
    return Picture(tuple(members), len(texts) < 2, **changes)


def ways_of(move, picture, *findings, observed=None, operations=(), new_hosts=(), **evidence):
    """List the commands that would run, each with the options that it needs."""
    diagnosis = diagnosed(cluster_evidence(**evidence), *findings)
    diagnosis = replace(diagnosis, inputs=observed or inputs())
    platform = managed(diagnosis, picture, operations, new_hosts=new_hosts)
    return [described(each) for each in moves.steps_for(move, picture, platform)]


def described(way):
    if isinstance(way, ManualTask):
        return "a person"
    if isinstance(way, Repair):
        return options_text([way.command.words])
    return f"{outcome(way)}: {described(way.answers[-1])}"


RESTORE = "--accept-data-loss: restore latest"


@cases(
    "picture, expected",
    {
        "sound data": (seen_as(), ["--rebuild: recover quorum", RESTORE]),
        "damaged data": (seen_as("DOWN UNUSABLE"), ["--rebuild: recover data", RESTORE]),
        "a chosen history": (
            seen_as("DOWN UNUSABLE", kept=B),
            [f"--rebuild: recover quorum --member {B}"],
        ),
        "an interrupted rebuild": (seen_as(is_rebuilding=True), [RESTORE]),
    },
)
def test_yes_neither_rebuilds_nor_restores(picture, expected):
    assert ways_of(REBUILDING, picture) == expected


def test_nothing_is_rebuilt_while_a_disk_is_not_mounted():
    starts = (seen(1), seen(2, unmounted="/var"))
    assert ways_of(REBUILDING, seen_as(), fault("DATA-021"), starts=starts)[0] == "a person"


def having(ailment):
    return fault("CLU-009", facts=FindingFacts(ailment))


def advising(command):
    return fault("CLU-009", Command(command))


@cases(
    "finding, expected",
    {
        "a defragmentation": (having(FRAGMENTED), ["defrag"]),
        "a renewal": (having(BAD_CERTIFICATE), ["pki renew"]),
        "drift": (having(DRIFT), ["apply"]),
        "a command that is only printed": (advising("apply"), []),
        "a removal": (advising("member remove m2"), []),
        "a replacement": (advising("member replace m2"), []),
        "a restore": (having(LOST_DATA), []),
        "a recovery": (having(LOST_QUORUM), []),
        "a new password": (advising("recover password"), []),
        "a new CA": (having(AGING_CA), ["--new-ca: pki rotate-ca"]),
        "past crashes": (fault("HOST-003"), ["--accept-guess: restart --member m2"]),
        "a full database": (
            fault("DATA-005"),
            ["recover nospace", f"--delete-history: {options_text([COMPACT_ALL.words])}"],
        ),
    },
)
def test_yes_mends_only_what_loses_nothing(finding, expected):
    assert ways_of(Move(Cure.MEND), seen_as(), finding) == expected


NEW_CA = "--new-ca: pki rescue --new-ca"
RESCUE = [OpenOperation(OperationKind.RESCUE, ())]


@cases(
    "states, operations, stops, expected",
    {
        "a quorum": ("vvv", [], (), ["pki renew", "pki rescue", NEW_CA]),
        "no quorum": ("ddd", [], (), ["pki rescue", NEW_CA]),
        "an interrupted rescue": ("ddd", RESCUE, (A,), ["pki rescue --new-ca", NEW_CA]),
        "most run again with the old CA": ("ddd", RESCUE, (A, B), [NEW_CA]),
    },
)
def test_yes_begins_no_new_ca(monkeypatch, states, operations, stops, expected):
    monkeypatch.setattr(managed_moves, "rescue_steps", Mock(return_value=[StopMembers(stops, "")]))
    observed = inputs(states=states)
    assert (
        ways_of(Move(Cure.RENEW), seen_as(), observed=observed, operations=operations) == expected
    )


@cases(
    "is_changing, expected",
    {
        "no change": (False, f"member replace {A}"),
        "a change of tls.mode": (True, "--finish-change: repair"),
    },
)
def test_yes_finishes_no_change_of_tls_for_a_rejoin(monkeypatch, is_changing, expected):
    monkeypatch.setattr(managed_moves, "needs_tls_migration", lambda _: is_changing)
    assert ways_of(Move(Cure.REJOIN, (A,)), seen_as("DOWN UNUSABLE")) == [expected]


LOST, LEFT_OUT = "DOWN UNKNOWN LOST", "DOWN UNKNOWN LOST OUT"


@cases(
    "picture, new_hosts, command",
    {
        "no new host": (seen_as(LOST), [], f"member remove {A}"),
        "a new host": (seen_as(LOST), ["spare"], f"member replace {A} spare"),
        "a host in use": (
            seen_as(LOST),
            [inputs().wanted.machine(B).host],
            f"member replace {A} HOST",
        ),
        "after a rebuild": (seen_as(LEFT_OUT, LEFT_OUT), [], f"member replace {A} HOST"),
    },
)
def test_a_lost_host_shrinks_the_cluster_only_if_most_members_stay(picture, new_hosts, command):
    (way,) = ways_of(Move(Cure.REPLACE_HOST, (A,)), picture, new_hosts=new_hosts)
    assert way.endswith(command)


OLD_MEMBER = data_copy(A, "c4", kind=CopyKind.RETURNED, log=RaftLog(term=2))


@cases(
    "verb, host, old, is_asked",
    {
        "the old member stayed down": ("restore", stopped(), OLD_MEMBER, False),
        "it runs": ("restore", running(service=SERVICE), OLD_MEMBER, True),
        "it has run": ("restore", stopped(), changed(OLD_MEMBER, log=RaftLog(term=3)), True),
        "a recovery lacks its writes": ("recover quorum", stopped(), OLD_MEMBER, True),
        "it has them": ("recover quorum", stopped(), changed(OLD_MEMBER, is_settled=True), False),
    },
)
def test_yes_finishes_no_restore_over_later_writes(verb, host, old, is_asked):
    restore = Restore(verb, ANY_DATA, "", "c5", (), 0, last_terms=((A, 2),))
    state = {"observed": inputs(host), "operations": [OpenOperation.of_restore(restore)]}
    (way,) = ways_of(Move(Cure.FINISH_REBUILD), seen_as(), copies=(old,), **state)
    assert way.startswith("--accept-data-loss:" if is_asked else verb)


@cases(
    "options, shown, accepts, limit",
    {
        "no consent": ("--rebuild", None, False, None),
        "an answer": ("", ("3 writes",), True, ("3 writes",)),
        "the option": ("--accept-data-loss", ("3 writes",), True, None),
    },
)
async def test_a_recovery_gets_only_the_consent_that_was_given(
    monkeypatch, options, shown, accepts, limit
):
    target = "etcdpilot.workflows.backup.recovery.recovery_change"
    monkeypatch.setattr(target, lambda _, recovery: nullcontext(recovery))
    repair = Repair(fault(), Remedy(), shown_loss=shown, request=RepairRequest(Deed.RECOVER_QUORUM))
    recovery = await ManagedMembers.change_for(
        Mock(), repair, unattended(options), AsyncExitStack()
    )
    assert recovery.options == RestoreOptions("recover quorum", (), False, accepts, limit)


@cases(
    "evidence, expected",
    {
        "a cluster": (desired(), "nothing"),
        "never built": (desired(exists=False), "a person"),
        "in a restore": (desired(exists=False, restoring="restore"), "nothing"),
        "being destroyed": (
            desired({"refusals": [Refusal("No.", "", "", "I7")]}, being_destroyed=True),
            "a person",
        ),
        "an outdated state": (desired(outdated=Mock()), "a person"),
        "an unreadable state": (desired(state_problem=("No.", "", "")), "a person"),
        "serving without its disk": (
            desired() | {"starts": (seen(2, unmounted="/var"),)},
            "a person",
        ),
    },
)
async def test_a_repair_needs_a_cluster_and_its_current_state(evidence, expected):
    diagnosis = diagnosed(cluster_evidence(**evidence), fault("DATA-021"))
    platform = managed(replace(diagnosis, inputs=inputs()), seen_as())
    assert outcome(await next_step_of(platform, None)) == expected


@cases(
    "is_in_state, expected",
    {
        "the password may be lost": (True, "--reset-password"),
        "another denial": (False, "a person"),
    },
)
def test_yes_resets_no_password(monkeypatch, is_in_state, expected):
    monkeypatch.setattr(EtcdObservation, "refusing", {A: Mock(remedy="")})
    platform = managed(replace(diagnosed(cluster_evidence()), inputs=inputs()), seen_as())
    context = Mock(connection=Mock(can_reset_password=is_in_state))
    assert outcome(obstacle_before_table(context, platform)) == expected


def test_yes_does_not_declare_the_key_of_a_ca_lost():
    run = unattended("--accept-guess --accept-data-loss")
    with pytest.raises(Refused):
        without_ca_key(None, fault(), ClusterFailed("The key was not found."), run)
    assert asked(run) == ["--new-ca"]


def planner_for(cure, states, text):
    repair = Repair(fault(), Remedy(), move=Move(cure, (A,)))
    return ChosenMove(repair, inputs(states=states, answers=[status(0)]), seen_as(text))


@cases(
    "cure, states, text, leaves",
    {
        "a damaged voter": (Cure.REJOIN, "dvv", "DOWN UNUSABLE", True),
        "a failing voter": (Cure.REJOIN, "dvv", "FAILS SOUND", True),
        "a voter that was given up": (Cure.REJOIN, "vvv", "WORKS GIVEN_UP", True),
        "a stopped learner": (Cure.REJOIN, "avv", "DOWN SOUND LEARNER", False),
        "a working learner": (Cure.PROMOTE, "lvv", "WORKS SOUND LEARNER", False),
        "a damaged learner": (Cure.REJOIN, "avv", "DOWN UNUSABLE LEARNER", True),
    },
)
def test_a_learner_with_sound_data_keeps_its_id(cure, states, text, leaves):
    planner = planner_for(cure, states, text)
    assert bool(planner.leaving_id(planner.chosen_from)) is leaves


def test_a_member_that_works_again_under_the_lock_is_not_removed():
    with pytest.raises(StalePlanError):
        planner_for(Cure.REJOIN, "dvv", "FAILS SOUND").leaving_id(inputs(answers=[status(0)]))


@cases(
    "second, is_refused",
    {
        "equal data": (member(2), False),
        "other data": (member(2, hash={"hash": 7}), True),
        "no hash": (member(2, hash=SILENT), True),
    },
)
async def test_the_alarm_corrupt_ends_only_if_all_voters_agree(monkeypatch, second, is_refused):
    evidence = cluster_evidence(second)
    monkeypatch.setattr(moves, "look", AsyncMock(return_value=inputs()))
    monkeypatch.setattr(moves, "look_at_members", AsyncMock(return_value=evidence))
    plan = await moves.plan_disarming(Mock())
    assert bool(plan.refusals) is is_refused


def own_platform_with(picture, observed, operations=(), exists=True):
    diagnosis = diagnosed(cluster_evidence(**desired(exists=exists)), fault())
    platform = managed(replace(diagnosis, inputs=observed), picture, operations)
    platform.would_help = AsyncMock(return_value=True)
    return platform


def without_kubernetes(states):
    before = inputs(states=states)
    hosts = ((A, Unknown("a timeout", is_api_failure=True)), *before.observed.hosts[1:])
    return replace(before, observed=replace(before.observed, hosts=hosts))


ONE_DOWN, ONE_SILENT = seen_as("DOWN SOUND"), seen_as("DOWN UNKNOWN SILENT")
FIRST_START = [OpenOperation(OperationKind.FIRST_START, ("apply",))]


@cases(
    "platform, alive, expected",
    {
        "stopped": (own_platform_with(ONE_DOWN, inputs(states="dvv")), {}, f"START {A}"),
        "never built": (
            own_platform_with(ONE_DOWN, inputs(states="dvv"), exists=False),
            {},
            "a person",
        ),
        "half built": (
            own_platform_with(ONE_DOWN, inputs(states="dvv"), FIRST_START),
            {},
            "a person",
        ),
        "silent": (
            own_platform_with(ONE_SILENT, inputs(None, states="dvv")),
            {},
            f"--lost {A} --new-host HOST or --lost {A}",
        ),
        "another host reaches it": (
            own_platform_with(ONE_SILENT, inputs(None, states="dvv")),
            {A: ("h2", "https://h1")},
            "a person",
        ),
        "Kubernetes fails": (
            own_platform_with(ONE_SILENT, without_kubernetes("dvv")),
            {},
            "a person",
        ),
        "only for a working member": (
            own_platform_with(seen_as("WORKS SOUND", "DOWN SOUND"), without_kubernetes("vdv")),
            {},
            f"START {B}",
        ),
    },
)
async def test_the_table_is_followed_only_if_its_picture_can_be_trusted(
    monkeypatch, platform, alive, expected
):
    monkeypatch.setattr(
        "etcdpilot.workflows.repair.lost_host_questions.probe_lost_members",
        AsyncMock(return_value=LostMemberProbes(alive)),
    )
    monkeypatch.setattr(
        "etcdpilot.workflows.repair.lost_host_questions.ways_forward",
        AsyncMock(return_value=Remedy()),
    )
    assert outcome(await next_step_of(platform, None)) == expected


@cases("states, expected", {"a quorum serves": ("dvv", []), "it is needed": ("ddv", ["a person"])})
def test_yes_ends_no_maintenance(states, expected):
    move, held = Move(Cure.CALL_PERSON, (A,)), seen_as("STUCK SOUND")
    assert ways_of(move, held, observed=inputs(states=states), stops=((A, NOW),)) == expected


@cases(
    "cure, command, expected",
    {
        "a start": (Cure.START, "apply", True),
        "a promotion": (Cure.PROMOTE, "apply", True),
        "old members": (Cure.SET_ASIDE, "apply", True),
        "a start as they last ran": (Cure.START, "up", False),
        "a larger quota": (Cure.FREE_SPACE, "apply", False),
    },
)
async def test_a_move_for_a_member_does_not_run_a_whole_apply(cure, command, expected):
    repair = Repair(fault(), Remedy(), move=Move(cure, (A,)), request=RepairRequest(Deed(command)))
    async with own_platform_with(seen_as(), inputs()).open_change(repair) as change:
        assert change.command == ("repair" if expected else command)
