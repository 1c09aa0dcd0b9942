"""What `repair --yes` does to other people's units, and what it leaves to an option or a person."""

from copy import replace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.diagnosing.database.history_rules import answering_copies
from etcdpilot.diagnosing.failed_starts.unit_remedies import service_edits
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.diagnosing.rules import diagnosis_of
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.edits import FileEdit, Rejoin, ServiceEdit
from etcdpilot.model.facts import READY_LEARNER, FindingFacts
from etcdpilot.model.findings import HealthQuestion
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.next_step import Repair
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.reachability import LostMemberProbes
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.spec.embedded_etcd import K3s
from etcdpilot.model.spec.managers import Kubeadm, Manager
from etcdpilot.planning.repair.table import correcting
from etcdpilot.workflows.change.member_locations import locate_member
from etcdpilot.workflows.repair.foreign import foreign_certificates, foreign_members
from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers
from etcdpilot.workflows.repair.repair_interface import Attempts
from etcdpilot.workflows.repair.step_finder import answers_in
from tests.unit.data_copies import copies_of
from tests.unit.doctor_evidence import cluster_evidence, dead, entry
from tests.unit.start_evidence import all_down, one_down, seen
from tests.unit.tables import cases
from tests.unit.workflows.repair.broken_clusters import (
    DAMAGED,
    M2,
    WIPED,
    after,
    cluster_of,
    copy_of,
    diagnosed,
    fault,
    outcome,
    picture,
    removed,
    three,
)
from tests.unit.workflows.repair.runs import foreign_next_step, ways_of

STOPPED, EMPTIED, BROKEN = seen(2), seen(2, data=WIPED), seen(2, data=DAMAGED)
UNMOUNTED = seen(2, data=WIPED, unmounted="/var/lib/etcd")
START = ServiceEdit(M2, "etcd.service")
EDIT = FileEdit(M2, "/etc/default/etcd", "wrong", "right")
NO_LOGIN = fault("AUTH-004", where="cluster")


@pytest.fixture(autouse=True)
def probe(monkeypatch):
    """Accept each plan, and let no host reach a silent member."""
    monkeypatch.setattr(ForeignMembers, "would_help", AsyncMock(return_value=True))
    probe = AsyncMock(return_value=LostMemberProbes())
    monkeypatch.setattr("etcdpilot.workflows.repair.lost_host_questions.look_from", probe)
    return probe


async def step_for(evidence, *findings):
    """Return the next step for these findings, or else for those of `doctor`."""
    evidence = replace(evidence, installed=evidence.installed or three())
    diagnosis = diagnosed(evidence, *findings) if findings else diagnosis_of(evidence)
    return (await foreign_next_step(cluster_of(evidence), diagnosis, Attempts()))[1]


def platform_for(evidence, *findings, attempts=None, **cluster):
    evidence = replace(evidence, installed=evidence.installed or three())
    diagnosis = diagnosed(evidence, *findings)
    return ForeignMembers(cluster_of(evidence, **cluster), diagnosis, attempts or Attempts())


@cases(
    "evidence, expected",
    {
        "healthy": (cluster_evidence(), "nothing"),
        "stopped": (one_down(STOPPED), "START m2"),
        "stopped, with unread data": (
            one_down(replace(STOPPED, data=Unknown("no"))),
            "--accept-guess",
        ),
        "empty": (one_down(EMPTIED), "REJOIN m2"),
        "damaged, and not compared": (one_down(BROKEN), "--accept-data-loss"),
        "removed, perhaps on purpose": (removed(EMPTIED), "--accept-guess"),
        "its disk is not mounted": (one_down(UNMOUNTED), "a person"),
        "its host is silent": (cluster_evidence(dead(2), installed=three()[::2]), "--lost m2"),
        "kubeadm owns the members": (one_down(EMPTIED, installed=three(Kubeadm())), "a person"),
        "k3s owns the members": (one_down(EMPTIED, installed=three(K3s())), "a person"),
        "etcdpilot has built it": (
            one_down(STOPPED, installed=three(files=["etcdpilot.json"])),
            "a person",
        ),
    },
)
async def test_yes_repairs_only_what_needs_no_decision(evidence, expected):
    assert outcome(await step_for(evidence)) == expected


@cases(
    "start, findings, expected",
    {
        "a certain edit": (STOPPED, [fault("CLU-035", EDIT)], "CORRECT m2"),
        "a guess": (STOPPED, [fault("CLU-035", replace(EDIT, is_guess=True))], "--accept-guess"),
        "partly a guess": (
            STOPPED,
            [fault("CLU-035", EDIT, replace(START, is_guess=True))],
            "--accept-guess",
        ),
        "an edit before a rejoin": (
            EMPTIED,
            [fault("CLU-035", EDIT), fault("DATA-001", Rejoin(M2))],
            "REJOIN m2",
        ),
        "a start without a login": (STOPPED, [fault("CLU-004", START), NO_LOGIN], "START m2"),
        "an edit without a login": (STOPPED, [fault("CLU-035", EDIT), NO_LOGIN], "CORRECT m2"),
        "a rejoin without a login": (EMPTIED, [fault("DATA-001"), NO_LOGIN], "a person"),
    },
)
async def test_yes_makes_no_guess_and_replaces_no_login(start, findings, expected):
    assert outcome(await step_for(one_down(start), *findings)) == expected


async def test_yes_does_not_unmask_a_unit():
    (failed,) = failed_members(one_down(STOPPED))
    masked = fault("CLU-037", *service_edits(failed, unmasks=True))
    assert outcome(await step_for(one_down(STOPPED), masked)) == "--accept-guess"


@cases(
    "start, certain, guess",
    {
        "a correction": (
            STOPPED,
            fault("CLU-035", EDIT),
            fault("CLU-036", replace(EDIT, is_guess=True)),
        ),
        "its start": (
            STOPPED,
            fault("CLU-035", EDIT),
            fault("CLU-004", replace(START, is_guess=True)),
        ),
        "a rejoin": (
            EMPTIED,
            fault("DATA-001", Rejoin(M2)),
            fault("CLU-036", replace(EDIT, is_guess=True)),
        ),
    },
)
async def test_no_guess_is_made_along_with_a_certain_edit(start, certain, guess):
    step = await step_for(one_down(start), certain, guess)
    assert set(step.remedy.edits) == set(certain.remedy.edits)


@cases("findings, expected", {"logged in": ([], "REBUILD"), "no login": ([NO_LOGIN], "a person")})
async def test_yes_rebuilds_no_cluster_that_may_only_hide_its_quorum(findings, expected):
    evidence = all_down(seen(1), BROKEN, seen(3, data=DAMAGED))
    assert outcome(await step_for(evidence, fault(), *findings)) == expected


async def test_nothing_is_repaired_while_a_member_serves_from_below_a_mount_point():
    evidence = cluster_evidence(dead(2), starts=(seen(1, unmounted="/var"), EMPTIED))
    assert outcome(await step_for(evidence, fault("DATA-021", where="m1"))) == "a person"


async def test_no_option_gives_up_a_member_that_another_host_reaches(probe):
    probe.return_value = LostMemberProbes({"m2": ("h1", entry(2).peer_urls[0])})
    assert outcome(await step_for(cluster_evidence(dead(2), installed=three()[::2]))) == "a person"


@cases("cluster_id, keys", {"the others began again": ("c1", 0), "another cluster": ("c2", 5)})
async def test_yes_neither_corrects_nor_starts_a_member_with_another_history(cluster_id, keys):
    evidence = one_down(STOPPED)
    serving = [each.with_content(keys=keys) for each in answering_copies(evidence)]
    apart = copy_of(2, Relation.DIFFERS, cluster_id, revision=9, missing_in={"m1", "m3"})
    evidence = replace(
        evidence, copies=copies_of(*serving, apart), findings=(fault("CLU-035", EDIT),)
    )
    assert outcome(await step_for(evidence)) == "--member m1 or --member m2"


@cases(
    "evidence, seen_as, attempts, edits",
    {
        "a stopped learner": (one_down(STOPPED), picture(m2="DOWN UNKNOWN LEARNER"), None, []),
        "a failing voter": (
            one_down(STOPPED),
            picture(m2="FAILS SOUND"),
            None,
            [START, Rejoin(M2)],
        ),
        "removed by somebody": (removed(STOPPED), picture(m2="DOWN UNUSABLE OUT"), None, []),
        "removed by this run": (
            removed(STOPPED),
            picture(m2="DOWN UNKNOWN OUT"),
            after(Cure.REMOVE),
            [START, Rejoin(M2)],
        ),
        "a minority is given up": (
            removed(STOPPED),
            picture(m2="WORKS GIVEN_UP OUT", kept="m1"),
            None,
            [START, Rejoin(M2)],
        ),
        "half are given up": (
            one_down(STOPPED),
            picture(m2="WORKS GIVEN_UP", m3="DOWN SOUND", kept="m1"),
            None,
            [],
        ),
        "most are given up": (
            one_down(STOPPED),
            picture(m2="WORKS GIVEN_UP", m3="WORKS GIVEN_UP", kept="m1"),
            None,
            [],
        ),
    },
)
def test_a_member_is_emptied_only_once_that_is_decided(evidence, seen_as, attempts, edits):
    platform = platform_for(evidence, fault("CLU-004", START), attempts=attempts)
    ways = ways_of(platform, Move(Cure.REJOIN, ("m2",)), seen_as)
    assert [edit for way in ways for edit in way.remedy.edits] == edits


@cases(
    "hosts, commands",
    {
        "a unit": (three(), [Command("member remove m2")]),
        "its host was not read": (three()[::2], []),
        "kubeadm": (three(Kubeadm()), []),
        "a container without a volume": (three(Engine()), []),
    },
)
def test_no_member_is_removed_that_could_not_be_brought_back(hosts, commands):
    platform = platform_for(one_down(EMPTIED, installed=hosts), fault())
    ways = ways_of(platform, Move(Cure.REMOVE, ("m2",)), platform.picture)
    assert [each.command for each in ways] == commands


@cases(
    "manager, edits, is_made",
    {
        "the options of a unit": (Manager(), [EDIT], True),
        "no edit": (Manager(), [], False),
        "the start of a container": (Engine(), [START], True),
        "the options of a container": (Engine(), [START, EDIT], False),
        "a container that a stop removes": (Engine(is_lasting=False), [START], False),
        "the start of k3s": (K3s(), [START], False),
    },
)
def test_what_a_manager_owns_is_not_edited(manager, edits, is_made):
    assert platform_for(one_down(STOPPED, installed=three(manager))).can_make(edits) is is_made


@cases(
    "evidence, ailment, is_run",
    {
        "it has caught up": (cluster_evidence(), READY_LEARNER, True),
        "only its advice says so": (cluster_evidence(), None, False),
        "no quorum": (all_down(), READY_LEARNER, False),
    },
)
def test_somebody_elses_learner_is_promoted_only_if_it_is_ready(evidence, ailment, is_run):
    finding = fault("CLU-007", Command("member promote"), facts=FindingFacts(ailment))
    platform = platform_for(evidence, finding)
    assert any(ways_of(platform, Move(Cure.PROMOTE, ("m2",)), platform.picture)) is is_run


@cases(
    "seen_as, start, is_started",
    {
        "it can start": (picture(m2="DOWN UNKNOWN"), START, True),
        "that is a guess": (picture(m2="DOWN UNKNOWN"), replace(START, is_guess=True), False),
        "it has no data": (picture(m2="DOWN UNUSABLE"), START, False),
        "no quorum is possible": (
            picture("DOWN UNUSABLE", "DOWN UNKNOWN", "DOWN UNUSABLE"),
            START,
            False,
        ),
    },
)
def test_a_correction_also_starts_only_members_that_can_help(seen_as, start, is_started):
    platform = platform_for(all_down(STOPPED), fault("CLU-004", start))
    (move,) = correcting(replace(seen_as, mistaken=("m1",)))
    assert any(ways_of(platform, move, seen_as)) is is_started


@cases(
    "evidence, finding, is_started",
    {
        "its own start": (one_down(STOPPED), fault("CLU-004", START), True),
        "that of another": (
            one_down(STOPPED),
            fault("CLU-004", replace(START, target=replace(M2, host="h3"))),
            False,
        ),
        "a rejoin": (one_down(STOPPED), fault("CLU-004", Rejoin(M2)), False),
        "an unknown crash": (one_down(STOPPED), fault("CLU-038"), True),
        "the same in an outage": (all_down(STOPPED), fault("CLU-038"), False),
        "the same in k3s": (one_down(STOPPED, installed=three(K3s())), fault("CLU-038"), False),
    },
)
def test_a_start_does_nothing_but_start_its_members(evidence, finding, is_started):
    platform = platform_for(evidence, finding)
    assert any(ways_of(platform, Move(Cure.START, ("m2",)), platform.picture)) is is_started


@cases(
    "manager, rule, ca_key, is_issued",
    {
        "a unit": (Manager(), "CLU-036", "ca.key", True),
        "no key": (Manager(), "CLU-036", "", False),
        "another fault": (Manager(), "CLU-034", "ca.key", False),
        "kubeadm": (Kubeadm(), "CLU-036", "ca.key", False),
        "a container": (Engine(), "CLU-036", "ca.key", False),
    },
)
def test_certificates_are_replaced_only_in_units_that_fail_for_them(
    monkeypatch, manager, rule, ca_key, is_issued
):
    monkeypatch.setattr(foreign_certificates, "unusable_leaves", lambda *_: [Mock()])
    platform = platform_for(one_down(STOPPED, installed=three(manager)), fault(rule), ca_key=ca_key)
    assert platform.picture.is_expired is is_issued


async def test_an_interrupted_correction_is_finished_without_a_finding(monkeypatch):
    monkeypatch.setattr(foreign_members, "unfinished_edits", lambda _: (EDIT,))
    assert outcome(await step_for(cluster_evidence())) == "CORRECT m2"


async def test_a_stopped_learner_gets_a_start_and_keeps_its_data():
    evidence = cluster_evidence(dead(2, entry={"is_learner": True}), starts=(STOPPED,))
    step = await step_for(evidence, fault("CLU-004", START))
    assert (outcome(step), step.edits) == ("START m2", (START,))


async def test_the_table_holds_back_a_choosing_correction_that_a_finding_offers():
    evidence = one_down(STOPPED)
    apart = copy_of(2, Relation.DIFFERS, revision=9, missing_in={"m1", "m3"})
    evidence = replace(evidence, copies=copies_of(*answering_copies(evidence), apart))
    assert outcome(await step_for(evidence, fault("CLU-035", EDIT))) == "--member m1 or --member m2"


@cases(
    "evidence, others, expected",
    {
        "alone": (cluster_evidence(), [], "a person"),
        "beside a fault": (one_down(STOPPED), [fault("CLU-004", START)], "START m2"),
    },
)
async def test_a_risk_of_working_members_is_left_to_a_person(evidence, others, expected):
    risk = fault("CLU-035", EDIT, denies=HealthQuestion.RESTART)
    assert outcome(await step_for(evidence, risk, *others)) == expected


@cases(
    "evidence",
    {
        "stopped": one_down(STOPPED),
        "unread data": one_down(replace(STOPPED, data=Unknown("no"))),
        "empty": one_down(EMPTIED),
        "damaged": one_down(BROKEN),
        "removed": removed(EMPTIED),
        "a wrong option": one_down(STOPPED, findings=(fault("CLU-035", EDIT),)),
        "an outage": all_down(seen(1), BROKEN, seen(3, data=DAMAGED)),
    },
)
@pytest.mark.parametrize(
    "advice", ["", Remedy(Command("pki rescue"), Rejoin(M2))], ids=["blank", "wrong"]
)
async def test_other_advice_changes_no_decision(evidence, advice):
    async def decision(findings):
        step = await step_for(evidence, *findings)
        return [(x.doing, x.options) for x in answers_in(step) if isinstance(x, Repair)]

    findings = diagnosis_of(replace(evidence, installed=three())).findings
    expected = await decision(findings)
    assert expected and await decision([each.reworded(advice) for each in findings]) == expected


async def test_members_that_run_and_never_serve_lead_to_the_whole_log():
    members = three()
    starts = (
        seen(number, runs=True, location=locate_member(each))
        for number, each in enumerate(members, 1)
    )
    step = await step_for(all_down(*starts, installed=members))
    assert step.remedy.commands[0] == Command("logs m1 --last 100000")
    assert "Follow the finding" not in str(step.remedy)
