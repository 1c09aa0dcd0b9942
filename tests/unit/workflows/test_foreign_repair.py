"""The next step for members that somebody else runs, if every plan is accepted."""

from datetime import UTC, datetime
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.diagnosing.rules import diagnosis_of
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.model.edits import Rejoin, ServiceEdit
from etcdpilot.model.errors import LockLost, SpecError
from etcdpilot.model.etcd.answers import Alarm, AlarmType
from etcdpilot.model.knowledge import Known
from etcdpilot.model.next_step import ManualTask, Means, Topic
from etcdpilot.model.repair_picture import Cure
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.pki.certificate_parser import chain
from etcdpilot.state.lease import ClusterLease
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.repair.foreign.foreign_certificates import renewal_of, unusable_leaves
from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers
from etcdpilot.workflows.repair.loop import RepairLoop
from etcdpilot.workflows.repair.repair_interface import Attempts
from lab.generators.broken.certificates import CA, FORMER_CA, ca_pem, key_pem, leaf_pem
from tests.support.redating import redated
from tests.unit.data_copies import data_copy
from tests.unit.diagnosing.installed_files import install
from tests.unit.diagnosing.sound_members import member, start_of
from tests.unit.start_evidence import BAD_WAL, EMPTY, LINES, all_down, one_down
from tests.unit.workflows.repair.runs import foreign_next_step

FULL = Known((Alarm(1, AlarmType.NOSPACE),))
WIPED = EMPTY | {"logged": 0}


@pytest.fixture
def installed(tmp_path, monkeypatch):
    monkeypatch.setattr(ForeignMembers, "would_help", AsyncMock(return_value=True))
    return tuple(member(tmp_path, number) for number in (1, 2, 3))


async def steps_for(evidence, count=1):
    """Return the steps of a run in which nothing helps."""
    cluster = Cluster.at(ClientConfig((), installed=evidence.installed))
    attempts, steps = Attempts(), []
    while True:
        platform, step = await foreign_next_step(cluster, diagnosis_of(evidence), attempts)
        steps.append(step)
        if len(steps) == count:
            return steps
        attempts.note(platform, step)


async def test_an_unknown_crash_gets_one_start_and_one_rejoin(installed):
    crash = start_of(installed[1], LINES["CLU-038"])
    copies = (data_copy("m2", "c1", fate=Relation.CONTAINS),)
    start, rejoin, task = await steps_for(one_down(crash, installed=installed, copies=copies), 3)
    assert [type(x) for x in (*start.remedy.edits, *rejoin.remedy.edits)] == [ServiceEdit, Rejoin]
    assert isinstance(task, ManualTask)


@pytest.mark.parametrize("alarms", [Known(()), FULL])
async def test_data_that_was_not_compared_is_given_up_only_after_a_question(installed, alarms):
    start = start_of(installed[1], data={"damage": BAD_WAL})
    (step,) = await steps_for(one_down(start, installed=installed, alarms=alarms))
    assert step.topic is Topic.DATA_LOSS


async def test_an_empty_member_leaves_before_space_is_freed(installed):
    start = start_of(installed[1], data=WIPED)
    (step,) = await steps_for(one_down(start, installed=installed, alarms=FULL))
    assert step.move == (Cure.REMOVE, ("m2",))


@pytest.mark.parametrize("code", ["CLU-034", "CLU-036"])
async def test_a_cause_outside_the_data_is_left_to_a_person(installed, code):
    (step,) = await steps_for(one_down(start_of(installed[1], LINES[code]), installed=installed))
    assert isinstance(step, ManualTask)


@pytest.mark.parametrize("damaged", [0, 1, 2])
async def test_a_stopped_cluster_is_rebuilt_only_if_too_few_members_can_start(installed, damaged):
    starts = [start_of(each, data={"damage": BAD_WAL}) for each in installed[:damaged]]
    starts += map(start_of, installed[damaged:])
    (step,) = await steps_for(all_down(*starts, installed=installed))
    assert (step.means is Means.DATA) == (damaged == 2)


def test_a_lost_lock_advises_no_command_that_needs_a_cluster_file():
    with pytest.raises(LockLost) as lost:
        RepairLoop(Mock()).go_on_after(ClusterLease._taken(Mock(), None), Mock(), Mock())
    assert lost.value.advice and not lost.value.advice.commands


@pytest.mark.parametrize(
    ("certificate", "is_replaced"),
    [
        (leaf_pem("m1", ("10.0.0.11",)), False),
        (leaf_pem("m1", ("10.0.0.11",), ca=FORMER_CA), False),
        (leaf_pem("m1") + key_pem("m1"), False),
        (leaf_pem("m1"), True),
        (leaf_pem("other", ("10.0.0.11",)), True),
        ("", True),
    ],
    ids=["sound", "public CA", "with its key", "no address", "other key", "empty"],
)
def test_only_an_unusable_server_certificate_is_issued_again(tmp_path, certificate, is_replaced):
    now, ca_key = datetime.now(UTC), tmp_path / "ca.key"
    ca_key.write_text(key_pem(CA))
    member(tmp_path, 1, {"trusted-ca-file": "/pki/ca.crt"})
    files = {"/pki/ca.crt": ca_pem(), "/pki/m1.crt": certificate, "/pki/m1.key": key_pem("m1")}
    renewal = renewal_of([install(tmp_path / "h1", files)], now, str(ca_key), uses_found_keys=False)
    assert len(renewal.leaves) == is_replaced
    for edit in renewal.edits(now) if is_replaced else ():
        assert not unusable_leaves([install(tmp_path / "h1", {edit.path: edit.after})], now)


@pytest.mark.parametrize("key", [CA, FORMER_CA, None], ids=["its key", "another key", "no key"])
def test_an_expired_ca_is_signed_again_with_the_key_beside_it(tmp_path, key):
    now, leaf = datetime.now(UTC), leaf_pem("m1", ("10.0.0.11",))
    expired = redated(ca_pem().encode(), key_pem(CA).encode(), -1).decode()
    member(tmp_path, 1, {"trusted-ca-file": "/pki/ca.crt"})
    files = {"/pki/ca.crt": ca_pem(FORMER_CA) * (key is CA) + expired, "/pki/m1.crt": leaf}
    files |= {"/pki/m1.key": key_pem("m1")} | ({"/pki/ca.key": key_pem(key)} if key else {})
    members = [install(tmp_path / "h1", files)]
    assert not renewal_of(members, now, "", uses_found_keys=False).is_possible
    renewal = renewal_of(members, now, "", uses_found_keys=True)
    assert renewal.is_needed and renewal.is_possible == bool(key)
    if key is not CA:
        with pytest.raises(SpecError, match="is not the key"):
            renewal.edits(now)
        return
    (edit,) = renewal.edits(now)
    assert edit.is_authority and edit.after.startswith(ca_pem(FORMER_CA))
    assert all(now < each.not_after for each in chain(leaf.encode(), edit.after.encode()))
    renewed = [install(tmp_path / "h1", {edit.path: edit.after})]
    assert not renewal_of(renewed, now, "", uses_found_keys=True).is_needed
