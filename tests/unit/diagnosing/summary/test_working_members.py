"""Members that work may still be closed to their clients, or fail at their next start."""

from copy import replace
from datetime import timedelta

import pytest
import yaml

from etcdpilot.diagnosing.advice_checks import with_judged_steps
from etcdpilot.diagnosing.faults.start_faults import member_for
from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.diagnosing.summary.reach_answers import clients_answer, restart_answer
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Act, Remedy, instruct
from etcdpilot.model.edits import EditTarget, FileEdit
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.client_path_results import ClientAdmission
from etcdpilot.model.reports.evidence import NOT_ASKED, EditedStart
from etcdpilot.model.reports.pod_conditions import Unreadiness
from etcdpilot.model.reports.reachability import PortAccess, PortReach
from etcdpilot.model.spec.containers import ContainerPath, Engine, Storage
from etcdpilot.model.spec.managers import MANIFEST
from etcdpilot.model.state.installed import HostInspection, NextStart
from etcdpilot.observing.installed.container_members import parse_check
from etcdpilot.rendering.static_pod_options import host_mounts
from etcdpilot.workflows.change.member_locations import locate_member
from tests.unit.diagnosing.installed_files import install, layouts
from tests.unit.diagnosing.sound_members import DATA, member, sound
from tests.unit.doctor_evidence import NOW, cluster_evidence, dead, managed
from tests.unit.pod_evidence import in_pods, pod, reported

CHANGED = NextStart(has_changed_files=True)
URL = MemberUrl("https", "10.0.0.12", 2379)


def judged(evidence, question):
    findings = diagnose(evidence)
    answer = question(evidence, findings)
    errors = [each for each in findings if each.severity.is_bad]
    assert all(each.denies for each in errors)
    return "doubt" if answer.is_in_doubt else answer.reply, *(each.rule for each in errors)


def with_second(root, changes=None, layout="variables", start=CHANGED):
    first, third = (member(root, n, running=sound(n), next_start=NextStart()) for n in (1, 3))
    second = member(root, 2, changes, layout, running=sound(2), next_start=start)
    return cluster_evidence(installed=(first, second, third))


@pytest.mark.parametrize(
    ("reach", "is_proven", "expected"),
    [
        (PortReach.OPEN, True, ("yes",)),
        (PortReach.UNTRIED, True, ("not-checked",)),
        (PortReach.UNDECIDED, True, ("doubt",)),
        (PortReach.BLOCKED, True, ("no", "CLU-011")),
        (PortReach.BLOCKED, False, ("doubt",)),
        (PortReach.DEAD_END, True, ("no", "CONS-015")),
    ],
)
def test_only_a_port_that_is_proven_closed_is_an_error(reach, is_proven, expected):
    evidence = cluster_evidence(client_ports=(PortAccess("m2", URL, reach, ("h1",), is_proven),))
    assert judged(evidence, clients_answer) == expected


@pytest.mark.parametrize(("seconds", "expected"), [(70, ("doubt",)), (200, ("no", "CONS-016"))])
def test_a_pod_gets_the_time_of_its_probe_to_become_ready(seconds, expected):
    since = (NOW - timedelta(seconds=seconds)).isoformat()
    ready = {"Ready": {"status": "False", "lastTransitionTime": since}}
    unready = pod(2, conditions=ready, readinessProbe={"initialDelaySeconds": 60})
    assert judged(in_pods(reported(unready)), clients_answer) == expected


def test_authentication_from_an_earlier_release_is_named():
    unready = Unreadiness(NOW, timedelta(minutes=1), "Readiness probe failed")
    evidence = in_pods(reported(pod(2), unready=unready, has_login=False))
    members = tuple(replace(each, gateway=NOT_ASKED) for each in evidence.members)
    evidence = replace(evidence, members=members, admission=ClientAdmission(auth_enabled=True))
    assert judged(evidence, clients_answer) == ("no", "AUTH-007")


@pytest.mark.parametrize(("read", "is_in_doubt"), [(2, True), (1, False)])
def test_a_container_that_is_silent_on_its_own_host_is_in_doubt(tmp_path, read, is_in_doubt):
    container = replace(member(tmp_path, read), manager=Engine("store"))
    evidence = cluster_evidence(dead(2), reached=True, installed=(container,))
    assert clients_answer(evidence, ()).is_in_doubt == is_in_doubt


def test_the_verdict_of_the_engine_counts(tmp_path):
    health = {"Status": "unhealthy", "Log": [{"Output": "curl: not found\n"}]}
    engine = Engine("store", check=parse_check({"Status": "running", "Health": health}))
    evidence = cluster_evidence(installed=(replace(member(tmp_path, 2), manager=engine),))
    assert judged(evidence, clients_answer) == ("no", "CONS-016")
    assert "curl: not found" in diagnose(evidence)[0].why


@pytest.mark.parametrize(
    ("changes", "layout", "fails"),
    [
        ({"quota-backend-bytes": "8GB"}, "variables", True),
        ({"election-timeout": "200"}, "drop-in", True),
        ({"snapshot-cuont": "5"}, "flags", True),
        ({"listen-metrics-urls": "http://10.9.9.9:2381"}, "flags", True),
        ({"quota-backend-byts": "8GB"}, "variables", False),
        ({"snapshot-count": "7000"}, "variables", False),
        ({"initial-cluster": "m1=https://10.0.0.11:2380"}, "variables", False),
    ],
)
def test_an_edit_is_an_error_only_if_etcd_would_exit(tmp_path, changes, layout, fails):
    expected = ("no", "CLU-081") if fails else ("not-checked",)
    assert judged(with_second(tmp_path, changes, layout), restart_answer) == expected


@pytest.mark.parametrize(
    ("start", "expected"),
    [
        (NextStart(), ("yes",)),
        (CHANGED, ("yes",)),
        (None, ("not-checked",)),
        (NextStart(is_enabled=False), ("not-checked",)),
        (NextStart(missing=("/usr/bin/etcd",)), ("no", "CLU-081")),
        (NextStart(unmet=("/usr/bin/etcd is not executable.",)), ("no", "CLU-081")),
        (replace(CHANGED, changed_launcher="/opt/start.sh"), ("not-checked",)),
        (replace(CHANGED, other_wal="/srv/wal"), ("no", "DATA-023")),
        (NextStart(fleeting_wal="in memory (tmpfs)"), ("no", "DATA-023")),
        (NextStart(manual_mount="/var/lib/etcd"), ("no",)),
        (NextStart(is_masked=True), ("no", "CLU-081")),
        (NextStart(has_other_binary=True), ("not-checked",)),
        (NextStart(fleeting="below /tmp"), ("no", "DATA-023")),
        (replace(CHANGED, uses_its_data=False, other_data="/srv/etcd"), ("no", "DATA-023")),
    ],
)
def test_the_host_shows_what_the_next_start_would_lack(tmp_path, start, expected):
    assert judged(with_second(tmp_path, start=start), restart_answer) == expected


@pytest.mark.parametrize("running", [sound(2), None])
@pytest.mark.parametrize("start", [CHANGED, NextStart(missing=("/etc/default/etcd",))])
def test_a_member_whose_files_have_lost_its_name_still_works(tmp_path, start, running):
    evidence = with_second(tmp_path, dict.fromkeys(sound(2)), start=start)
    first, second, third = evidence.installed
    second = replace(second, seen=replace(second.seen, running=running))
    evidence = replace(evidence, installed=(first, second, third))

    assert member_for(locate_member(second), evidence).name == "m2"
    assert judged(evidence, restart_answer) == ("no", "CLU-081")


def test_no_restart_is_advised_that_is_known_to_fail(tmp_path):
    evidence = with_second(tmp_path, start=NextStart(missing=("/usr/bin/etcd",)))
    other = Finding.error("DATA-005", "cluster", "", "", instruct("Restart all.", Act.RESTART))
    advice = str(with_judged_steps([other, *diagnose(evidence)], evidence)[0].remedy)
    assert "CLU-081" in advice and "Restart all" not in advice


@pytest.mark.parametrize(("named", "is_warned"), [(3, False), (2, True)])
def test_an_upgrade_waits_until_all_hosts_were_read(tmp_path, named, is_warned):
    evidence = with_second(tmp_path, start=NextStart())
    evidence = replace(evidence, installed=evidence.installed[:named])
    bugs = Finding.warning("VER-001", "cluster", "", "", instruct("Upgrade.", Act.UPGRADE))

    advice = str(with_judged_steps([bugs], evidence)[0].remedy)
    assert ("doctor --host HOST…" in advice.partition("Upgrade.")[0]) == is_warned


@pytest.mark.parametrize(
    "line",
    [
        'test: ["CMD", "etcdctl", "--user=root:sesame"]',
        'test: ["CMD", "etcdctl", "--user", "root:sesame"]',
        'test: ["CMD", "etcdctl", "--password", "sesame"]',
        "test: curl -u root:sesame localhost",
        "ETCDCTL_USER: root:sesame",
    ],
)
def test_a_diff_shows_no_login(line):
    assert "sesame" not in str(Remedy(FileEdit(EditTarget("m", "", ""), "/c.yml", line, "test: x")))


def test_a_fatal_edit_under_a_member_of_a_cluster_file_is_an_error(tmp_path):
    files = member(tmp_path, 2, {"snapshot-count": "many"}).files
    evidence = cluster_evidence(**managed(2), edited_starts=(EditedStart("m2", files, (), DATA),))
    assert judged(evidence, restart_answer) == ("no", "CLU-081")


def test_a_static_pod_outside_its_volumes_gets_the_restored_data_mounted(tmp_path):
    restored = f"{DATA}-from-backup"
    manifest = yaml.safe_load(layouts(sound(2) | {"data-dir": restored})["pod"][MANIFEST])
    manifest["spec"]["volumes"] = [{"name": "etcd-data", "hostPath": {"path": DATA}}]
    manifest["spec"]["containers"][0]["volumeMounts"] = [{"name": "etcd-data", "mountPath": DATA}]
    start = NextStart(uses_its_data=False, other_data=restored)
    view = HostInspection(data_folders=frozenset({DATA, restored}), next_start=start)
    second = replace(install(tmp_path, {MANIFEST: yaml.dump(manifest)}), seen=view)
    first, *_ = diagnose(cluster_evidence(installed=(second,)))
    assert (first.rule, first.remedy.commands[0].verb) == ("DATA-023", "backup save")
    assert host_mounts(first.remedy.edits[0].after) == {restored: restored}


VOLUME = ContainerPath(DATA, DATA, Storage.VOLUME, f"{DATA}:{DATA}")
OF_UNIT = Engine("store", folders=(VOLUME,), systemd_unit="etcd.service", unit_file="/bin/etcd")


@pytest.mark.parametrize(
    ("engine", "expected"),
    [
        (replace(OF_UNIT, unit_sources=frozenset({DATA}), starts_at_boot=False), ("yes",)),
        (replace(OF_UNIT, unit_sources=frozenset({"/data/etcd"})), ("no", "DATA-023")),
        (Engine("store", folders=(VOLUME,), starts_at_boot=False), ("not-checked",)),
    ],
)
def test_a_container_must_start_at_boot_and_with_its_volume(tmp_path, engine, expected):
    first, second, third = with_second(tmp_path).installed
    evidence = cluster_evidence(installed=(first, replace(second, manager=engine), third))
    assert judged(evidence, restart_answer) == expected


@pytest.mark.parametrize(
    "engine", [Engine("store", service="etcd"), replace(OF_UNIT, unit_image="etcd:v3.7.5")]
)
def test_advice_to_recreate_a_container_names_the_image_that_runs(engine):
    assert "etcd:v3.5.30" in str(replace(engine, image="etcd:v3.5.30").with_changes)


@pytest.mark.parametrize("has_proxy", [True, False])
def test_a_loopback_listener_behind_a_proxy_is_no_mistake(tmp_path, has_proxy):
    local = {"listen-client-urls": "https://127.0.0.1:2379"}
    second = member(tmp_path, 2, local, running=sound(2) | local, has_proxy=has_proxy)
    findings = diagnose(cluster_evidence(installed=(second,)))
    assert any(each.severity.is_bad for each in findings) != has_proxy


def test_a_pending_peer_url_is_not_taken_for_the_one_in_use(tmp_path):
    moved = {name: value.replace(":2380", ":7001") for name, value in sound(2).items()}
    findings = {each.rule: each for each in diagnose(with_second(tmp_path, moved))}
    assert "CLU-028" not in findings and "member list" in str(findings["CLU-071"].remedy)
