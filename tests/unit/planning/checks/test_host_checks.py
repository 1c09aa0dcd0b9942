"""Whose hosts and data a plan may use."""

import re
from copy import replace
from types import SimpleNamespace

import pytest

from etcdpilot.model.etcd.answers import Alarm, AlarmType
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.certificates import CertificateSpec, Purpose
from etcdpilot.model.spec.host_files import FileObservation, FileSpec, Text
from etcdpilot.model.spec.issuers import installed_issuer, own_issuer
from etcdpilot.model.state.observation import StoredData
from etcdpilot.model.state.recorded_state import AuthorityKept, LastRun
from etcdpilot.model.state.used_certificates import DatedCertificates, UsedCertificate
from etcdpilot.model.steps.member_steps import AddLearner, PromoteLearner, RemoveMember
from etcdpilot.model.steps.restore_steps import SwitchToRestoredCluster
from etcdpilot.model.steps.steps import (
    DisableService,
    InstallBinaries,
    RestartMember,
    StartMembers,
    StopMembers,
    WriteFiles,
)
from etcdpilot.pki.authority import issue
from etcdpilot.planning.checks import (
    adopted_checks,
    data_checks,
    file_differences,
    old_chart_checks,
    ownership_checks,
    proof,
    scattered,
    systems,
)
from etcdpilot.planning.checks.stopped import stopped_refusals, stopped_warnings
from etcdpilot.rendering.first_release import GUARD_SHA256
from etcdpilot.rendering.guard import GUARD
from tests.unit.clusters import SERVICE, cluster, member, without_tls
from tests.unit.planning.checks.inputs import (
    ADOPTED,
    DAY,
    NAMES,
    NO_DATA,
    RECORDED,
    RESTART,
    A,
    B,
    C,
    as_read,
    codes,
    inputs,
    marker,
    on_machine,
    refused_members,
    running,
    status,
    stopped,
)
from tests.unit.planning.kubeadm_inputs import AUTHORITY, NOW, VALID, inputs_of, node

EMPTY = stopped(data=NO_DATA)


@pytest.mark.parametrize(
    ("systemd", "refusals"), [(0, 0), (1, 1), (229, 1), (230, 1), (238, 1), (239, 0), (252, 0)]
)
def test_systemd_must_be_new_enough_for_the_unit(systemd, refusals):
    old = on_machine(systemd=systemd)
    for step in (RESTART, StartMembers((A,)), InstallBinaries((A,), "3.5.30")):
        assert (
            refused_members(
                systems.system_refusals(inputs(old, old), [step, DisableService(B, "")])
            )
            == [A] * refusals
        )
    plain = inputs(old, wanted=cluster(member(0, service=replace(SERVICE, sandbox=False))))
    assert any(systems.system_refusals(plain, [RESTART])) == (systemd in (1, 229))


@pytest.mark.parametrize(
    ("free", "refused"), [(16 * 2**20 - 1, [A]), (16 * 2**20, []), (2**30, [])]
)
def test_a_restart_needs_free_space(free, refused):
    full = on_machine(free_bytes=free)
    assert refused_members(proof.full_disk_refusals(inputs(full, full), [RESTART])) == refused


@pytest.mark.parametrize("name", ["dev", "prod", "test"])
def test_the_marker_says_whose_host_it_is(name):
    state = inputs(running(marker=marker(name)), wanted=cluster(adopted=ADOPTED), formed=False)
    wanted, observed, is_ours = state.wanted, state.observed.reachable[A], name == "prod"
    assert data_checks.ours(wanted, observed) == is_ours
    assert ownership_checks.is_of_another_state(A, state) == is_ours
    assert ownership_checks.runs_for_another(wanted, member(0), observed, RECORDED) != is_ours
    assert any(ownership_checks.of_another_cluster(wanted, member(0), observed)) != is_ours


@pytest.mark.parametrize(
    ("cluster_id", "recorded", "refused"),
    [
        (0xC4, {}, "I1"),
        (0xC5, {}, ""),
        (0xC6, {}, "I1"),
        (0xC6, {"formed": False}, ""),
        (0xC6, {"cluster_id": ""}, ""),
    ],
)
def test_members_must_answer_with_the_recorded_cluster_id(cluster_id, recorded, refused):
    state = inputs(answers=[status(0, cluster_id=cluster_id)], **recorded)
    assert codes(ownership_checks.foreign_cluster_refusals(state, [RESTART])) == refused


@pytest.mark.parametrize(
    ("names", "others", "is_advised"),
    [
        ((A,), (EMPTY, EMPTY), True),
        ((A,), (EMPTY,), True),
        ((A,), (EMPTY, None), False),
        ((A,), (EMPTY, stopped()), False),
        ((A, B), (EMPTY, EMPTY), False),
    ],
)
def test_only_hosts_that_cannot_have_a_quorum_are_offered_to_be_freed(names, others, is_advised):
    state = inputs(stopped(), *others, wanted=cluster(*map(member, range(1 + len(others)))))
    assert bool(ownership_checks.advice_to_free_hosts(state, names)) == is_advised


@pytest.mark.parametrize(
    ("noted", "recorded", "member_id", "is_lost"),
    [
        (5, 5, "a5", False),
        (4, 4, "a5", False),
        (6, 0, "a5", True),
        (0, 6, "a5", True),
        (0, 6, "a4", False),
        (0, 6, "a6", False),
    ],
)
def test_data_that_is_older_than_its_record_is_lost(noted, recorded, member_id, is_lost):
    run = LastRun(Version(3, 5, 30), last_index=recorded, member_id=member_id)
    state = inputs(
        stopped(marker=marker(last_index=noted, last_run=run)),
        running(data=NO_DATA),
        EMPTY,
        states="ddd",
    )
    assert list(data_checks.lost_data(state)) == ([A, C] if is_lost else [C])


@pytest.mark.parametrize(
    ("hosts", "states", "refused", "warnings"),
    [
        ((EMPTY,), "dvv", [A], 0),
        ((EMPTY,), "ddd", [], 1),
        ((EMPTY, EMPTY), "ddd", [A, B], 2),
        ((EMPTY, None), "ddd", [A], 1),
        ((EMPTY, None), "dvd", [], 1),
    ],
)
def test_a_member_without_data_waits_only_while_the_others_can_start(
    hosts, states, refused, warnings
):
    state = inputs(*hosts, states=states)
    assert refused_members(data_checks.data_refusals(state, formed=True)) == refused
    assert codes(data_checks.data_refusals(state, formed=True, only_starting=True)) == ""
    assert len(list(data_checks.lost_warnings(state))) == warnings


@pytest.mark.parametrize(
    ("before", "is_new"),
    [
        (member(1), False),
        (member(1, host="1.1.1.1"), True),
        (member(1, host="9.9.9.9"), True),
        (member(0), False),
        (member(2), False),
    ],
)
def test_an_empty_new_host_is_not_reported_as_lost_data(before, is_new):
    state = inputs(running(), EMPTY, states="vdv", wanted=cluster(before=(before,)))
    (refusal,) = data_checks.data_refusals(state, formed=True)
    assert ("new host" in refusal.what) == is_new


def test_only_voters_of_the_file_that_are_down_count_as_crashing():
    stranded = stopped(is_stranded=True)
    assert data_checks.crashing_members(
        inputs(stranded, stranded, stopped(), stranded, states="dvdd")
    ) == {A}


@pytest.mark.parametrize(
    ("changes", "adoption", "refused"),
    [
        ({}, None, [A]),
        ({"data": NO_DATA}, None, []),
        ({"data": NO_DATA}, ADOPTED, [A]),
        ({"data": NO_DATA, "marker": marker()}, ADOPTED, []),
    ],
)
def test_data_moves_only_to_a_free_place_and_under_a_guard(changes, adoption, refused):
    state = inputs(
        running("--data-dir=/old", **changes),
        states="v",
        wanted=cluster(member(0), adopted=adoption),
    )
    assert refused_members(data_checks.data_refusals(state, formed=True)) == refused


@pytest.mark.parametrize(
    ("moved", "hosts", "states", "refused"),
    [
        (NAMES, (), "ddd", "I2"),
        (NAMES, (EMPTY,), "ddd", "I2"),
        ((B, C), (EMPTY,), "ddd", "I2"),
        ((B, C), (), "ddd", ""),
        (NAMES, (), "dvv", ""),
        ((), (EMPTY,) * 3, "ddd", ""),
    ],
)
def test_members_cannot_start_if_all_have_new_addresses(moved, hosts, states, refused):
    urls = {"left": "", A: "http://10.0.0.11:2380"} | dict.fromkeys(moved, "https://old:2380")
    stored = tuple((name, StoredData((url,), "", "")) for name, url in urls.items())
    assert (
        codes(scattered.new_address_refusals(inputs(*hosts, states=states, stored=stored)))
        == refused
    )


@pytest.mark.parametrize(
    ("states", "step", "refused"),
    [
        ("v", RESTART, ""),
        ("vv", RESTART, ""),
        ("vvv", RESTART, ""),
        ("vvd", RESTART, "I2"),
        ("vvvd", RESTART, "I2"),
        ("vvvvd", RESTART, ""),
        ("vv", DisableService(A, ""), "I2"),
        ("v", RemoveMember(A, "", ""), "I2"),
        ("vv", RemoveMember(A, "", ""), ""),
        ("vvvvd", RemoveMember(A, "", ""), "I8"),
        ("dvv", RemoveMember(A, "", ""), ""),
        ("dv", RemoveMember(A, "", ""), "I2"),
        ("lv", PromoteLearner(A), ""),
        ("lvv", PromoteLearner(A), ""),
        ("lvvd", PromoteLearner(A), "I5"),
        ("lvvvv", PromoteLearner(A), ""),
        ("avv", PromoteLearner(A), "I5"),
        ("-vv", AddLearner(A, ()), ""),
        ("-vl", AddLearner(A, ()), "I6"),
        ("vll", RESTART, ""),
    ],
)
def test_no_step_endangers_the_quorum(states, step, refused):
    assert codes(proof.quorum_refusals(inputs(states=states), [step])) == refused


@pytest.mark.parametrize(
    ("runs", "stops", "refused"),
    [
        (3, (A,), ""),
        (3, (A, B), "I2"),
        (3, NAMES, "I2"),
        (2, (A,), "I2"),
        (2, (C,), ""),
        (2, (A, C), "I2"),
        (1, NAMES, ""),
        (3, (), ""),
    ],
)
def test_a_majority_that_runs_unseen_is_not_stopped(runs, stops, refused):
    state = inputs(*[running()] * runs, states="ddd")
    assert (
        codes(proof.stopped_majority_refusals(state, (RESTART, StopMembers(stops, "")))) == refused
    )


PERIODS = ((NOW - 9 * DAY, NOW - 8 * DAY),)


def with_original(*files):
    return running(
        original=Known(
            tuple(
                UsedCertificate("/old", purpose, "", Known(DatedCertificates(pem, PERIODS)))
                for purpose, pem in files
            )
        )
    )


PEM = issue(AUTHORITY, CertificateSpec.of_client("n", lifetime=DAY), NOW - 9 * DAY).certificate_pem
EXPIRED = with_original((Purpose.PEER, PEM))
START, WRITE = StartMembers((A,)), WriteFiles(((A, ()),), "")


@pytest.mark.parametrize(
    ("states", "steps", "refused"),
    [
        ("vvv", (RESTART,), ""),
        ("vvv", (WRITE, RestartMember(B, "")), "I12"),
        ("vvv", (RemoveMember(B, "", ""),), ""),
        ("vvv", (RemoveMember(A, "", ""), RestartMember(B, "")), ""),
        ("dvv", (START,), ""),
        ("d", (START,), ""),
        ("dd", (START,), "I12"),
        ("ddd", (WRITE, START), ""),
        ("ddd", (WRITE,), ""),
    ],
)
def test_no_member_has_to_connect_to_an_adopted_one_that_has_expired(states, steps, refused):
    assert (
        codes(adopted_checks.expired_peer_refusals(inputs(EXPIRED, states=states), steps))
        == refused
    )


@pytest.mark.parametrize(
    ("first", "states", "needs_files"),
    [
        (running(), "dvv", False),
        (EXPIRED, "dvv", True),
        (EXPIRED, "ddv", False),
        (EXPIRED, "vvv", False),
        (with_original((Purpose.SERVER, PEM)), "dvv", False),
        (with_original((None, b"other")), "dvv", True),
        (with_original((None, b"other\nours")), "dvv", False),
        (replace(EXPIRED, marker=marker()), "dvv", False),
    ],
)
def test_an_adopted_member_that_has_missed_a_rescue_needs_our_files(first, states, needs_files):
    state = inputs(
        first,
        states=states,
        wanted=cluster(adopted=ADOPTED),
        authorities=(AuthorityKept("ca", "ours", VALID),),
    )
    assert adopted_checks.cannot_start_as_found(state, A) == needs_files


@pytest.mark.parametrize(
    ("before", "states", "needs_files"),
    [
        (member(1), "-d", False),
        (member(0, name=B), "-d", True),
        (as_read(member(2, name=B)), "-d", True),
        (member(0), "-d", False),
        (member(2), "-d", False),
        (member(0, name=B), "dd", False),
    ],
)
def test_a_single_adopted_member_needs_our_files_for_a_new_address(before, states, needs_files):
    state = inputs(states=states, wanted=cluster(adopted=ADOPTED, before=(before,)))
    assert adopted_checks.cannot_start_as_found(state, B) == needs_files


@pytest.mark.parametrize(
    ("changes", "compared"),
    [
        ({"tls": {}}, ""),
        ({}, "cert-file peer-key-file trusted-ca-file"),
        ({"adopted": ADOPTED}, "cert-file peer-key-file trusted-ca-file"),
        ({"adopted": replace(ADOPTED, client_certificates=False)}, "cert-file peer-key-file"),
        ({"members": (without_tls(0),)}, "cert-file trusted-ca-file"),
    ],
)
def test_only_options_that_matter_restart_an_adopted_member(changes, compared):
    options = dict.fromkeys(("name", "logger", "cert-file", "peer-key-file", "trusted-ca-file"), "")
    wanted = cluster(**{"tls": {"issuer": installed_issuer()}, **changes})
    assert list(adopted_checks.comparable(wanted, options)) == ["name", *compared.split()]


def test_the_replacement_of_an_unknown_program_is_announced():
    script = running(binary=Unknown("a script"))
    state = inputs(
        script,
        script,
        running(),
        replace(script, marker=marker()),
        states="vvvv",
        wanted=cluster(adopted=ADOPTED),
    )
    (warning,) = adopted_checks.program_warnings(state, (InstallBinaries((A, C, "etcd-3"), ""),))
    assert A in warning


STOP, SWITCH = StopMembers((A,), ""), SwitchToRestoredCluster((A,), (A,), "c6", "")


@pytest.mark.parametrize(
    ("first", "stop", "start", "own_units"),
    [
        (running(), STOP, START, [()]),
        (stopped(), STOP, START, []),
        (running(), STOP, StartMembers((B,)), []),
        (running(), RESTART, START, []),
        (running(), SWITCH, START, [(A,)]),
        (running("--force-new-cluster=false"), SWITCH, START, [(A,)]),
        (running("--force-new-cluster=true"), SWITCH, START, [()]),
        (running("--force-new-cluster=1"), SWITCH, START, [()]),
        (running(marker=marker()), SWITCH, START, [()]),
    ],
)
def test_new_units_are_tried_before_running_members_stop_together(first, stop, start, own_units):
    state = inputs(first, wanted=cluster(adopted=ADOPTED))
    steps = (stop, WriteFiles(((A, state.files[A]),), ""), start)
    trials = systems.with_services_tried(state, steps)[: -len(steps)]
    assert [each.with_own_units for each in trials] == own_units


def test_a_member_whose_files_are_written_in_two_steps_is_tried_once_with_all_of_them():
    state = inputs(running(), wanted=cluster(adopted=ADOPTED))
    first = WriteFiles(((A, state.files[A]),), "")
    second = WriteFiles(((A, (FileSpec("/env", 0, "", Text("B=1")),)),), "")
    trial = systems.with_services_tried(state, (STOP, first, START, second))[0]
    assert trial.written == ((A, (*(file.path for file in state.files[A]), "/env")),)


@pytest.mark.parametrize(
    ("present", "changes"),
    [("B=1", False), ("A=1", True), ("C=1", True), ("B=1\nETCD_INITIAL_CLUSTER=a", False)],
)
def test_only_other_settings_change_a_service(present, changes):
    state = inputs(running(files=(FileObservation("/env", 0, "", 0, "", present),)))
    written = (FileSpec("/env", 0, "", Text("B=1")),)
    assert systems.changes_service(state, A, written) == changes
    without_unit = replace(state, files={A: (*written, FileSpec("/var/x", 0, "", Text("")))})
    assert not systems.changes_service(without_unit, A, written)


@pytest.mark.parametrize(
    ("step", "refused"),
    [(RESTART, "REF-009"), (WRITE, "REF-009"), (START, ""), (RestartMember(B, ""), "")],
)
def test_a_static_pod_beside_services_is_not_changed(step, refused):
    pod = member(0, service=replace(SERVICE, unit="/etc/kubernetes/manifests/etcd.yaml"))
    state = replace(inputs(), wanted=cluster(pod, member(1)))
    refusals = list(adopted_checks.static_pod_refusals(state, (step,)))
    assert codes(refusals) == refused
    assert all("migrate --to" in str(each.remedy) for each in refusals)


@pytest.mark.parametrize(
    ("first", "states", "step", "refused", "warns"),
    [
        (stopped(), "dvv", RestartMember(B, ""), "REF-060", True),
        (stopped(), "dvv", AddLearner("x", ()), "REF-060", True),
        (stopped(), "dvv", START, "", False),
        (running(), "dvv", RESTART, "", False),
        (running(), "vvv", RESTART, "", False),
        (stopped(), "ddd", StartMembers((B, C)), "", True),
        (stopped(), "dd", StartMembers((B,)), "REF-060", True),
    ],
)
def test_a_member_in_maintenance_blocks_the_steps_that_need_it(first, states, step, refused, warns):
    state = inputs(first, states=states, stops=((A, NOW),))
    assert codes(stopped_refusals(state, (step,))) == refused
    assert any(stopped_warnings(state, (step,))) == warns


@pytest.mark.parametrize("place", ["", "the Secret"])
@pytest.mark.parametrize("key", [None, "", "age1"])
@pytest.mark.parametrize(
    ("issuer", "names", "way_out"),
    [(own_issuer(), (A,), "--new-ca"), (installed_issuer(), (A, B), "--this-copy")],
)
def test_a_lost_state_gets_only_advice_that_can_work(
    monkeypatch, place, key, issuer, names, way_out
):
    monkeypatch.setattr(
        ownership_checks, "platform_of", lambda _: SimpleNamespace(state_place=lambda: place)
    )
    backup = None if key is None else SimpleNamespace(recovery_key=key)
    state = replace(inputs(), wanted=cluster(tls={"issuer": issuer}, backup=backup))
    refusal = ownership_checks.of_another_state(state, names)
    assert ("--decrypt-with" in str(refusal.remedy)) == bool(key)
    assert way_out in str(refusal.remedy)
    assert refusal.what.split()[1] == ("members" if place else "hosts" if B in names else "host")


@pytest.mark.parametrize(
    ("listed", "states", "removals"),
    [
        ((A, "old-db-0"), "vv", ["a"]),
        ((A, "old-db-0"), "vd", []),
        ((A, C), "vv", []),
        (("old-db-0",), "v", []),
    ],
)
def test_members_that_a_chart_needs_are_not_destroyed(listed, states, removals):
    pods = SimpleNamespace(namespace="ns", context="", kubeconfig="")
    wanted = cluster(
        member(0), member(1), former=(member(2), member(3, name="old-db-0")), pods=pods
    )
    entries = {name: SimpleNamespace(id=0xA) for name in listed}
    has_quorum = inputs(states=states).has_quorum
    state = SimpleNamespace(wanted=wanted, entries=entries, has_quorum=has_quorum)
    advice = "".join(str(each.remedy) for each in old_chart_checks.takeover_refusals(state))
    assert re.findall(r"member remove 0*(\w+) --pods ns/db\b", advice) == removals


def test_the_guard_of_the_first_release_is_replaced():
    observed = as_read(running(files=(FileObservation("/guard", 0, "", 0, GUARD_SHA256),)))
    assert file_differences.differs(
        FileSpec("/guard", 0, "", Text(GUARD)), observed, RECORDED, set()
    )


@pytest.mark.parametrize(
    ("alarm", "states", "command"),
    [
        (AlarmType.NOSPACE, "vvv", "repair"),
        (AlarmType.NOSPACE, "vvd", "repair"),
        (AlarmType.CORRUPT, "vvv", "doctor --deep"),
    ],
)
def test_an_alarm_that_blocks_a_restart_names_its_cure(alarm, states, command):
    state = inputs(states=states)
    observed = replace(state.observed, etcd=replace(state.observed.etcd, alarms=(Alarm(1, alarm),)))
    (refusal,) = proof.alarm_refusals(replace(state, observed=observed), (RESTART,))
    assert str(refusal.remedy).endswith(command)


@pytest.mark.parametrize(("names", "subject"), [((A,), f"{A} has"), ((A, B), f"{A} and {B} have")])
def test_all_members_with_data_of_another_first_start_are_named(names, subject):
    assert data_checks.stale_first_start_refusal(names, cluster()).what.startswith(subject)


@pytest.mark.parametrize(
    ("release", "states", "refused"),
    [("3.3.27", "dvvvd", []), ("3.3.27", "dvv", [A]), ("3.5.30", "dvvvd", [A])],
)
def test_without_learners_a_member_without_data_waits_while_others_leave(release, states, refused):
    state = inputs(EMPTY, states=states, answers=[None, status(1, release)])
    assert refused_members(data_checks.data_refusals(state, formed=True)) == refused


def test_a_node_of_kubeadm_keeps_its_own_files_after_a_restore():
    restored = node(cluster="c2")
    assert adopted_checks.is_untouched(inputs_of(restored, None, None).wanted, restored)
