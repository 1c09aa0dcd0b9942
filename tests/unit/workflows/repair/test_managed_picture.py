"""How the members of a cluster file are classified."""

import json
from copy import replace
from types import SimpleNamespace
from unittest.mock import Mock

from etcdpilot.diagnosing.member_views import silent_hosts
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.starts import Crash, StartFault
from etcdpilot.model.spec.cluster_spec import HostKind
from etcdpilot.model.spec.pod_spec import PodsSpec
from etcdpilot.model.state.member_state import Standing
from etcdpilot.model.state.observation import HostObservation, ReturnedMember
from etcdpilot.model.state.restore_record import Former
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind
from etcdpilot.planning.repair.member_verdicts import MemberJudge
from etcdpilot.planning.repair.table import moves
from etcdpilot.rendering.pods import STATEFUL_SET_FILE
from etcdpilot.workflows.repair.managed_members import ManagedMembers
from etcdpilot.workflows.repair.repair_interface import Attempts
from tests.unit.data_copies import copies_of, data_copy
from tests.unit.doctor_evidence import NOW, cluster_evidence, dead
from tests.unit.planning.checks.inputs import (
    DATA,
    NAMES,
    NO_DATA,
    A,
    B,
    C,
    inputs,
    running,
    stopped,
)
from tests.unit.start_evidence import seen
from tests.unit.tables import cases
from tests.unit.workflows.repair.broken_clusters import DAMAGED, after, diagnosed, pictured

EMPTY_HOST = stopped(data=NO_DATA)
MAINTENANCE = {"stops": ((A, NOW),)}
FORMER = (Former("c4", "", ""),)
OLD_HOST = stopped(data=replace(DATA, cluster_id="c4"))


def examined(*lines, **changes):
    start = seen(1, *lines, **changes)
    return {"starts": (replace(start, location=replace(start.location, name=A)),)}


def compared(fate):
    return {"copies": copies_of(data_copy(A, "c5", fate=fate))}


def classified(observed, evidence=(), operations=(), attempts=None, faults=()):
    standings = enumerate(map(observed.observed.membership.standing_of, NAMES), 1)
    answers = cluster_evidence(*(dead(number) for number, each in standings if not each.works))
    members = [replace(each, name=NAMES[at]) for at, each in enumerate(answers.members)]
    diagnosis = diagnosed(
        replace(answers, members=members, managed=True, **dict(evidence)), inputs=observed
    )
    if faults:
        first, *others = diagnosis.members
        diagnosis = replace(diagnosis, members=(replace(first, faults=faults), *others))
    return ManagedMembers(
        None, diagnosis, attempts or Attempts(), operations, goal=None, context=None
    ).picture


@cases(
    "host, states, evidence, expected",
    {
        "working": (running(), "vvv", {}, "WORKS SOUND"),
        "working, without SSH": (None, "vvv", {}, "WORKS SOUND"),
        "a learner": (running(), "lvv", {}, "WORKS SOUND LEARNER"),
        "not in the member list": (EMPTY_HOST, "-vv", {}, "DOWN SOUND OUT"),
        "stopped": (stopped(), "dvv", examined(), "DOWN UNKNOWN"),
        "compared": (stopped(), "dvv", compared(Relation.CONTAINS), "DOWN SOUND"),
        "compared without a result": (stopped(), "dvv", compared(Relation.UNKNOWN), "DOWN UNKNOWN"),
        "empty": (EMPTY_HOST, "dvv", {}, "DOWN UNUSABLE"),
        "empty below a mount point": (
            EMPTY_HOST,
            "dvv",
            examined(unmounted="/var"),
            "STUCK UNKNOWN",
        ),
        "damaged": (stopped(), "dvv", examined(data=DAMAGED), "DOWN UNUSABLE"),
        "damaged and read-only": (
            stopped(),
            "dvv",
            examined(data=DAMAGED, is_read_only=True),
            "STUCK UNUSABLE",
        ),
        "another is damaged": (
            stopped(),
            "dvv",
            {"starts": (seen(2, data=DAMAGED),)},
            "DOWN UNKNOWN",
        ),
        "silent": (None, "dvv", {}, "DOWN UNKNOWN SILENT"),
        "a pod that no node takes": (stopped(is_stranded=True), "dvv", {}, "DOWN UNKNOWN SILENT"),
        "in maintenance": (stopped(), "dvv", MAINTENANCE, "STUCK UNKNOWN"),
        "empty in maintenance": (EMPTY_HOST, "dvv", MAINTENANCE, "STUCK UNUSABLE"),
        "silent in maintenance": (None, "dvv", MAINTENANCE, "STUCK UNKNOWN"),
        "the same in an outage": (None, "ddd", MAINTENANCE, "DOWN UNKNOWN SILENT"),
        "no member list": (stopped(), "---", {}, "DOWN UNKNOWN"),
    },
)
def test_a_member_is_classified_by_its_host_and_its_data(host, states, evidence, expected):
    assert classified(inputs(host, states=states), evidence).member(A) == pictured(A, expected)


@cases(
    "states, kind, expected",
    {
        "the others have a quorum": ("vvv", StartFault.DATABASE, "DOWN UNUSABLE"),
        "its data is not the cause": ("vvv", StartFault.KILLED, "WORKS SOUND"),
        "another is down": ("vvd", StartFault.DATABASE, "WORKS SOUND"),
        "one of five is down": ("vvvvd", StartFault.DATABASE, "WORKS SOUND"),
        "there are only two": ("vv-", StartFault.DATABASE, "WORKS SOUND"),
    },
)
def test_a_member_that_works_between_crashes_rejoins_only_if_it_can_be_spared(
    states, kind, expected
):
    seen_as = classified(inputs(states=states), faults=(Crash("", kind, ""),))
    assert seen_as.member(A) == pictured(A, expected)


@cases(
    "fate, cure",
    {
        "compared": (Relation.CONTAINS, Cure.REJOIN),
        "not compared": (Relation.UNKNOWN, Cure.ASK_LOSS),
    },
)
def test_after_a_failed_start_only_compared_data_is_set_aside_unasked(fate, cure):
    seen_as = classified(inputs(states="dvv"), compared(fate), attempts=after(Cure.START, name=A))
    assert next(moves(seen_as)) == Move(cure, (A,))


@cases(
    "states, evidence, expected",
    {
        "not a member": ("-vv", {}, "DOWN SUPERSEDED OUT"),
        "a voter": ("dvv", {"returned": (ReturnedMember(A, "c4"),)}, "DOWN UNUSABLE"),
    },
)
def test_data_from_before_a_restore_is_never_started(states, evidence, expected):
    observed = inputs(OLD_HOST, states=states, former=FORMER)
    assert classified(observed, evidence).member(A) == pictured(A, expected)


@cases("states, is_named", {"an outage": ("ddd-", True), "a quorum": ("vvv-", False)})
def test_a_rebuild_knows_of_silent_hosts_without_a_member(states, is_named):
    seen_as = classified(inputs(stopped(), stopped(), stopped(), None, states=states))
    assert (pictured("etcd-3", "DOWN UNKNOWN SILENT OUT") in seen_as.members) is is_named


@cases(
    "states, standing, expected",
    {
        "never started, in an outage": ("dddd", Standing.NEVER_STARTED, "DOWN UNUSABLE"),
        "never started, beside a quorum": ("vvvd", Standing.NEVER_STARTED, "DOWN UNKNOWN SILENT"),
        "it has run": ("dddd", Standing.DOWN, "DOWN UNKNOWN SILENT"),
    },
)
def test_a_voter_that_the_file_lacks_may_have_data_unless_it_never_started(
    states, standing, expected
):
    before = inputs(stopped(), stopped(), stopped(), None, states=states)
    membership = replace(before.observed.membership, standings=(("etcd-3", standing),))
    seen_as = classified(replace(before, observed=replace(before.observed, membership=membership)))
    assert seen_as.member("etcd-3")[:5] == pictured("etcd-3", expected)[:5]


def test_an_interrupted_restore_remembers_only_the_hosts_that_were_given_up():
    restore = OpenOperation(OperationKind.RESTORE, (), Mock(lost=(A,)))
    seen_as = classified(inputs(None, None, states="ddd"), operations=[restore])
    assert seen_as.is_rebuilding
    assert [each.host.name for each in seen_as.members] == ["LOST", "SILENT", "UP"]


@cases(
    "kind, host, states, goes_on",
    {
        "a rescue": (OperationKind.RESCUE, stopped(), "dvv", True),
        "a rejoin comes first": (OperationKind.RESCUE, EMPTY_HOST, "dvv", False),
        "no quorum for a rejoin": (OperationKind.RESCUE, EMPTY_HOST, "ddd", True),
        "a rotation": (OperationKind.ROTATION, stopped(), "dvv", False),
    },
)
def test_an_interrupted_rescue_counts_as_an_expiry(kind, host, states, goes_on):
    seen_as = classified(inputs(host, states=states), operations=[OpenOperation(kind, ())])
    assert (seen_as.is_expired, seen_as.is_rebuilding) == (goes_on, False)


def stateful_set(zone):
    spec = {"nodeSelector": {"zone": zone}, "containers": []}
    return Mock(path=STATEFUL_SET_FILE, text=json.dumps({"spec": {"template": {"spec": spec}}}))


@cases(
    "states, zone_before, is_outdated, is_silent",
    {
        "no change": ("dvv", None, False, True),
        "a change of its placement": ("dvv", "old", False, False),
        "the same, and nothing runs": ("ddd", "old", False, False),
        "a change stops no majority": ("ddv", "old", False, True),
        "another change": ("dvv", "new", False, True),
        "a pod of an unknown template": ("dvv", "new", True, False),
    },
)
def test_a_pod_without_a_node_is_silent_unless_a_change_may_be_at_fault(
    monkeypatch, states, zone_before, is_outdated, is_silent
):
    monkeypatch.setattr(HostObservation, "file", lambda *_: stateful_set("new"))
    host = stopped(
        is_stranded=True, pod=SimpleNamespace(is_outdated=is_outdated, is_node_silent=False)
    )
    rollout = zone_before and Mock(changed={A: Mock(files=[stateful_set(zone_before)])})
    observed = inputs(host, states=states, rollout=rollout)
    in_pods = replace(observed.wanted, kind=HostKind.KUBERNETES, pods=PodsSpec("etcd"))
    assert (A in silent_hosts(replace(observed, wanted=in_pods))) is is_silent


@cases(
    "refusals, moved, expected",
    {
        "most have moved": ([Mock()], [A, B], "DOWN UNUSABLE"),
        "it has stayed": ([Mock()], [B, C], "DOWN UNKNOWN"),
        "the others can update it": ([], [A], "DOWN UNKNOWN"),
    },
)
def test_a_new_address_rules_out_data_only_if_no_quorum_can_form(
    monkeypatch, refusals, moved, expected
):
    monkeypatch.setattr(f"{MemberJudge.__module__}.new_address_refusals", lambda _: refusals)
    monkeypatch.setattr(f"{MemberJudge.__module__}.moved_members", lambda _: moved)
    assert classified(inputs(states="ddd")).member(A) == pictured(A, expected)
