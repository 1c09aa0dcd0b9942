"""On each platform, `--yes` answers no question, and an answer covers only what was asked."""

import math
from contextlib import nullcontext
from copy import replace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.consent import Consent, ShownCopy
from etcdpilot.model.edits import FileEdit, Rejoin
from etcdpilot.model.errors import ClusterFailed, HostFailed, LockLost, Refused, StalePlanError
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.lost_writes import lacking
from etcdpilot.model.next_step import (
    ACCEPT_LOSS,
    REBUILD,
    Deed,
    ManualTask,
    Means,
    Question,
    Repair,
    RepairRequest,
    Topic,
)
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.planning.repair.faults import INTERRUPTED
from etcdpilot.workflows.change.change_interface import Change
from etcdpilot.workflows.repair.loop import RepairLoop
from etcdpilot.workflows.repair.repair_interface import Attempts, RepairPlatform
from etcdpilot.workflows.repair.step_finder import next_step_of
from tests.unit.data_copies import data_copy
from tests.unit.doctor_evidence import NO_LEADER, cluster_evidence, member
from tests.unit.tables import cases, refused_if
from tests.unit.workflows.repair.broken_clusters import M2, diagnosed, fault, outcome, picture
from tests.unit.workflows.repair.runs import asked, attended, unattended

SPLIT = (("m1", "m3"), ("m2",))
REJOIN = Repair(fault(), Remedy(), move=Move(Cure.REJOIN, ("m2",)))
RECOVER = Repair(
    fault(),
    Remedy(),
    Command("recover quorum"),
    move=Move(Cure.REBUILD),
    request=RepairRequest(Deed.RECOVER_QUORUM),
)
LOSS = Question(fault(), Topic.DATA_LOSS, "?", (replace(REJOIN, options=(ACCEPT_LOSS,)),))


class WillingPlatform(RepairPlatform):
    """Can make each move, and notes those that it makes. The first ones raise `errors`."""

    machine, picture, has_faults, restore = "host", None, True, None
    cluster = Mock(
        pods=None,
        installed=(),
        config=ClientConfig(()),
        **{"wanted.names": {"m1", "m2", "m3"}, "wanted.abilities.follows_manager": False},
    )

    def __init__(self, seen_as=None, copies=(), errors=(), members=()):
        self.picture, self.errors, self.made = seen_as or picture(), list(errors), []
        self.diagnosis = diagnosed(cluster_evidence(*members, copies=copies), fault())
        self.attempts = Attempts()

    def repairs(self, *_, **__):
        yield Repair(fault(), Remedy("Repair it."))

    corrections = starts = endings = rejoins = promotions = host_replacements = repairs
    renewals = larger_quotas = completions = rebuild_completions = repairs

    def rebuilds(self, *_):
        (repair,) = self.repairs()
        yield Question(fault(), Topic.DATA_LOSS, "?", (replace(repair, options=(REBUILD,)),))

    def tasks(self, *_):
        yield ManualTask(fault(), Remedy())

    async def checked(self, step, run):
        return step

    async def would_help(self, repair):
        return True

    async def carry_out(self, repair, run):
        if self.errors:
            raise self.errors.pop(0)
        self.made.append(repair)


SILENT_HOST = "DOWN UNKNOWN SILENT"


@cases(
    "seen_as, expected",
    {
        "compared data": (picture(m2="FAILS SOUND"), "REJOIN m2"),
        "uncompared data": (picture(m2="FAILS UNKNOWN"), "--accept-data-loss"),
        "a silent host": (picture(m2=SILENT_HOST), "--lost m2"),
        "two silent hosts": (
            picture("DOWN UNKNOWN", SILENT_HOST, SILENT_HOST),
            "--lost m2 --lost m3",
        ),
        "two lost disks": (picture("DOWN UNKNOWN", "DOWN UNUSABLE", "DOWN UNUSABLE"), "--rebuild"),
    },
)
async def test_each_question_of_the_table_needs_its_options(seen_as, expected):
    assert outcome(await next_step_of(WillingPlatform(seen_as), None)) == expected


def split(majority, minority):
    """Return m1 and m3 as one cluster and m2 as another, with these revisions."""
    rows = (("m1", "c1", majority), ("m3", "c1", majority), ("m2", "c2", minority))
    copies = [data_copy(name, of, revision=at, has_no_write=at == 1) for name, of, at in rows]
    return WillingPlatform(picture(histories=SPLIT), copies)


@cases(
    "options, expected",
    {
        "no option": ("", "nothing"),
        "other options": ("--rebuild --accept-data-loss --accept-guess --lost m2", "nothing"),
        "a mistyped name": ("--member m9", "nothing"),
        "the majority": ("--member m1", "REJOIN m2"),
        "its other member": ("--member m3", "REJOIN m2"),
        "the minority": ("--member m2", "REBUILD"),
    },
)
async def test_only_a_name_chooses_between_histories_with_writes(options, expected):
    question = await next_step_of(split(9, 7), None)
    assert outcome(question.answered_by(unattended(options).options)) == expected


async def test_the_choice_of_a_history_records_the_writes_that_were_shown():
    question = await next_step_of(split(9, 7), None)
    assert question.answers[0].consent == Consent(("m1", "m3"), (ShownCopy("m2", 7, 0),))


async def test_yes_does_not_give_up_the_only_writes_for_an_empty_majority():
    step = await next_step_of(split(1, 7), None)
    assert isinstance(step, Question) or step.consent.keeps == ("m2",)


async def test_histories_without_a_write_need_no_question():
    assert outcome(await next_step_of(split(1, 1), None)) == "REJOIN m2"


@cases(
    "cure, options, has_no_write, is_refused",
    {
        "a rejoin": (Cure.REJOIN, "--member m2", False, True),
        "a removal": (Cure.REMOVE, "--member m2", False, True),
        "the end of the alarm CORRUPT": (Cure.DISARM, "--member m2", False, True),
        "a start": (Cure.START, "--member m2", False, False),
        "another is named": (Cure.REJOIN, "--member m1", False, False),
        "it has no write": (Cure.REJOIN, "--member m2", True, False),
    },
)
def test_the_data_of_the_named_member_is_never_discarded(cure, options, has_no_write, is_refused):
    copies = [data_copy("m1", "c1"), data_copy("m2", "c1", has_no_write=has_no_write)]
    platform = WillingPlatform(picture(m2="DOWN UNUSABLE"), copies)
    move = Move(cure, () if cure is Cure.DISARM else ("m2",))
    with refused_if(is_refused):
        RepairLoop(unattended(options)).take(replace(REJOIN, move=move), platform)
    assert bool(platform.made) is not is_refused


@cases(
    "question, options, is_made",
    {
        "no option": (LOSS, "", False),
        "other options": (LOSS, "--rebuild --accept-guess", False),
        "its option": (LOSS, "--accept-data-loss", True),
        "an answer without options": (
            replace(LOSS, answers=(REJOIN,)),
            "--accept-data-loss",
            False,
        ),
    },
)
def test_an_unanswered_question_changes_nothing(question, options, is_made):
    platform = WillingPlatform()
    with refused_if(not is_made):
        RepairLoop(unattended(options)).take(question, platform)
    assert bool(platform.made) is is_made


@cases(
    "changes, is_made",
    {
        "the same": ({}, True),
        "another member": ({"move": Move(Cure.REJOIN, ("m3",))}, False),
        "another command": ({"command": Command("restore latest")}, False),
        "another history": ({"consent": Consent(("m1",))}, False),
        "another edit": ({"edits": (Rejoin(M2),)}, False),
    },
)
def test_a_persons_answer_counts_only_if_the_next_look_asks_the_same(changes, is_made):
    platform, loop = WillingPlatform(), RepairLoop(attended())
    loop.take(LOSS, platform)
    assert not platform.made
    loop.take(replace(LOSS, answers=(replace(LOSS.answers[0], **changes),)), platform)
    assert bool(platform.made) is is_made


def refusal(code, recovery=None):
    error = Refused("No.", why="It loses 3 writes.", code=code)
    error.recovery = recovery
    return error.with_facts(copies=[ShownCopy("m1", 7, 0)._asdict()])


LATE_LOSS = refusal("REF-043", RECOVER.command)


@cases(
    "repair, error, option",
    {
        "a loss in a rebuild": (RECOVER, LATE_LOSS, "--accept-data-loss"),
        "histories in a rebuild": (
            RECOVER,
            refusal("CLU-002", RECOVER.command),
            "--member m1",
        ),
        "a loss at the gate": (
            REJOIN,
            refusal("REF-043"),
            "--accept-data-loss",
        ),
        "an edit after a failure": (
            REJOIN,
            HostFailed("h2", "No.", remedy=Remedy(FileEdit(M2, "/file", "a", "b"))),
            "--accept-guess",
        ),
    },
)
def test_yes_accepts_nothing_that_shows_only_during_a_repair(repair, error, option):
    platform, run = WillingPlatform(errors=[error]), unattended("--rebuild")
    with pytest.raises(Refused):
        RepairLoop(run).take(repair, platform)
    assert (asked(run), platform.made, run.options) == ([option], [], [REBUILD])


def test_a_late_answer_covers_only_the_loss_that_was_shown():
    LATE_LOSS.lost = (lacking("m1", 6, "m2", 9, "It loses 3 writes."),)
    platform, run = WillingPlatform(errors=[LATE_LOSS]), attended()
    RepairLoop(run).take(RECOVER, platform)
    assert (platform.made[0].shown_loss, run.options) == (LATE_LOSS.lost, [])


@cases(
    "repair, error, run, goes_on",
    {
        "a rejoin has failed": (REJOIN, ClusterFailed("No."), {}, True),
        "the user has declined": (REJOIN, Refused("No.", code="REF-002"), {}, False),
        "the lock is lost": (REJOIN, LockLost("No."), {}, False),
        "a dry run": (REJOIN, ClusterFailed("No."), {"dry_run": True}, False),
        "a rebuild has failed": (RECOVER, ClusterFailed("No."), {"backup": "old.db"}, False),
        "its host has failed": (RECOVER, HostFailed("h1", "No."), {}, False),
        "it was refused": (RECOVER, Refused("No.", code="REF-044"), {}, False),
        "the user has named a backup": (
            RECOVER,
            Refused("No.", code="REF-044"),
            {"backup": "old.db"},
            True,
        ),
        "it has found no data": (RECOVER, ClusterFailed("No.").with_facts(no_data=True), {}, True),
    },
)
def test_a_failure_leads_to_no_repair_that_loses_more(repair, error, run, goes_on):
    platform, loop = WillingPlatform(errors=[error]), RepairLoop(unattended(**run))
    loop.run.user.select, loop.look = nullcontext, AsyncMock(return_value=(platform, None))
    with nullcontext() if goes_on else pytest.raises(type(error)):
        loop.take(repair, platform)
    assert loop.run.attempts.has_tried(platform, repair) is goes_on


@cases(
    "seen_as, repair, errors, treated",
    {
        "beside a quorum": (picture(), REJOIN, [], {"m2"}),
        "refused": (picture(), REJOIN, [Refused("No.", code="I2")], set()),
        "stale": (picture(), REJOIN, [StalePlanError("No.")], set()),
        "failed": (picture(), REJOIN, [ClusterFailed("No.")], {"m2"}),
        "without a quorum": (picture("DOWN SOUND", "DOWN SOUND"), REJOIN, [], set()),
        "more hosts": (picture(), replace(REJOIN, means=Means.MORE_HOSTS), [], set()),
    },
)
def test_a_cure_counts_as_tried_only_if_it_could_have_helped(seen_as, repair, errors, treated):
    run, platform = unattended(), WillingPlatform(seen_as, errors=errors)
    RepairLoop(run).take(repair, platform)
    assert run.attempts.treated(Cure.REJOIN) == treated
    assert not run.attempts.has_tried(platform, RECOVER)


def test_a_cure_during_which_the_quorum_was_lost_gets_one_more_try():
    attempts, serving = Attempts(), WillingPlatform(picture())
    outage = WillingPlatform(picture("DOWN SOUND", "DOWN SOUND"))
    for treated in (set(), {"m2"}):
        attempts.note(serving, REJOIN)
        attempts.note(outage, RECOVER)
        assert attempts.treated(Cure.REJOIN) == treated
        assert attempts.has_tried(serving, REJOIN) is bool(treated)


@cases(
    "step, settled_at, is_made",
    {
        "a loss, while members start": (LOSS, math.inf, False),
        "a rebuild, while members start": (replace(RECOVER, means=Means.DATA), math.inf, False),
        "a loss, afterwards": (LOSS, 0, True),
    },
)
def test_a_member_that_is_still_starting_is_not_given_up(step, settled_at, is_made):
    platform = WillingPlatform()
    loop = RepairLoop(unattended("--accept-data-loss"), settled_at=settled_at)
    loop.look, loop.wait_for_members = AsyncMock(return_value=(platform, step)), Mock()
    assert not loop.is_done_after_round(None)
    assert bool(platform.made) is is_made


def test_a_member_that_an_interrupted_repair_has_started_gets_its_time():
    platform, loop = WillingPlatform(), RepairLoop(unattended())
    loop.look = AsyncMock(return_value=(platform, ManualTask(INTERRUPTED, Remedy())))
    loop.wait_for_members, loop.take = Mock(), Mock()
    for _ in range(3):
        assert not loop.is_done_after_round(None)
    loop.take.assert_not_called()
    loop.settled_at = -1
    loop.is_done_after_round(None)
    loop.take.assert_called_once()


def test_an_election_is_not_taken_for_an_outage():
    electing = [member(n, read=NO_LEADER, status={"leader": 0}) for n in (1, 2, 3)]
    platform, loop = WillingPlatform(members=electing), RepairLoop(unattended("--accept-data-loss"))
    loop.look = AsyncMock(return_value=(platform, LOSS))
    assert not loop.is_done_after_round(None)
    assert not platform.made


@cases(
    "options, accepts_loss",
    {
        "no option": ("", False),
        "other options": ("--rebuild --lost m2 --member m1", False),
        "its option": ("--accept-data-loss", True),
    },
)
def test_the_gate_gets_only_the_consent_that_was_given(options, accepts_loss):
    consent = Consent(("m1",), (ShownCopy("m2", 7, 0),))
    change = unattended(options).as_repair(Change("repair", None), replace(REJOIN, consent=consent))
    assert change.consent == replace(consent, accepts_loss=accepts_loss)


def test_a_yes_to_one_loss_at_the_gate_answers_no_other_question():
    platform = WillingPlatform(errors=[refusal("REF-043")])
    loop = RepairLoop(attended())
    start = replace(REJOIN, move=Move(Cure.START, ("m1",)))
    loop.take(start, platform)
    assert loop.run.as_repair(Change("repair"), start).consent.accepts_loss
    loop.take(LOSS, platform)
    assert (asked(loop.run), platform.made) == (["--accept-data-loss"] * 2, [])


def test_histories_that_only_the_gate_sees_get_a_closer_look_and_no_consent():
    platform = WillingPlatform(errors=[refusal("CLU-002")] * 2)
    loop = RepairLoop(attended())
    loop.take(REJOIN, platform)
    assert (loop.effort, asked(loop.run)) == (Effort.COMPLETE, [])
    with pytest.raises(Refused):
        loop.take(REJOIN, platform)


@cases(
    "error, goes_on",
    {
        "a host has failed": (HostFailed("h1", "No."), True),
        "a member has not started": (ClusterFailed("No.").with_facts(not_started=["m1"]), True),
        "another error": (ClusterFailed("No."), False),
    },
)
def test_after_a_failed_rebuild_only_a_new_fault_gets_a_move(error, goes_on):
    loop, now = RepairLoop(unattended()), WillingPlatform(picture(SILENT_HOST))
    loop.run.user.select, loop.look = nullcontext, AsyncMock(return_value=(now, None))
    assert loop.may_rebuild_again(error, RECOVER, WillingPlatform()) is goes_on
