"""The steps that are printed for k3s, RKE2, k0s and charts."""

from __future__ import annotations

import asyncio
import inspect
import subprocess
import sys
import tarfile
from copy import replace
from datetime import timedelta

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.spec.embedded_etcd import K0s, K3s, Rancher, Rke2
from etcdpilot.model.spec.managers import PLAIN, AdoptedKubeadm, Kubeadm
from etcdpilot.model.spec.pod_manager import InPods, MemberVolume
from etcdpilot.model.state.old_chart import KEEP_NAMES
from etcdpilot.observing.installed.installations import IS_ELSEWHERE, find_etcds
from etcdpilot.observing.pods.old_charts import look_at_chart, synced_by
from etcdpilot.observing.pods.pod_volumes import member_volumes
from etcdpilot.workflows.members.external_members import with_comparison
from tests.unit.doctor_evidence import NOW, SILENT, dead
from tests.unit.observing.sample_pods import settings
from tests.unit.observing.sample_services import RANCHER, service
from tests.unit.planning.chart_inputs import InstalledChart, halfway, planned
from tests.unit.pod_evidence import CRASHED, RUNNING, failing, in_pods, pod, reported, waiting
from tests.unit.rancher_servers import Server, follow

VOLUME = MemberVolume("m2", "m2", "disk-m2")
CHART = InPods(workload="statefulset/m", joins_itself=True, volumes=(VOLUME,))
NO_STEPS = {"copying", "with_caveat", "through_adoption", "new_volume", "restore_of", "way_to"}


def all_steps(manager):
    """Find them by their type, so that a new one is checked too."""
    for name, attribute in inspect.getmembers(type(manager)):
        annotations = getattr(getattr(attribute, "fget", attribute), "__annotations__", {})
        is_advice = annotations.get("return") in ("Remedy", Remedy)
        if is_advice and name not in NO_STEPS and name[0] != "_":
            steps = getattr(manager, name)
            yield (
                name,
                steps(("m2",) if name == "rejoining" else "m2") if callable(steps) else steps,
            )
    yield "of a rule", manager.with_caveat(Remedy(manager.stop, manager.resume))
    yield "around a salvage", manager.with_caveat(Remedy(manager.stop, manager.after_repair))


@pytest.mark.parametrize(
    "manager", [K3s(), Rke2(), K0s(), Rancher(), CHART], ids=lambda each: each.name
)
def test_steps_that_never_ran_say_so_link_to_the_maker_and_begin_with_a_copy(manager):
    only_ours = (
        {"rescue", "restoring", "recovery", "replacement"} if manager is CHART else {"rescue"}
    )
    checked = {name: steps for name, steps in all_steps(manager) if name not in only_ours}
    assert len(checked) >= 10
    for name, steps in checked.items():
        assert str(steps).count("never run") == 1, name
        assert "https://" in str(steps).splitlines()[0], name
        assert steps.commands[0].verb == "backup save", name


@pytest.mark.parametrize("manager", [PLAIN, Kubeadm(), AdoptedKubeadm(), InPods()])
def test_managers_that_run_in_tests_have_no_caveat(manager):
    assert [name for name, steps in all_steps(manager) if "never run" in str(steps)] == []


@pytest.fixture(params=["k3s", "rke2"])
def rancher(request, tmp_path):
    flags = "-d /k --node-ip 10.0.0.2 --secrets-encryption --server https://a:HUSH@b -t HUSH"
    unit = service(f"/bin/{request.param} server {flags} --etcd-s3-secret-key=HUSH --future HUSH")
    files = {
        f"etc/systemd/system/{request.param}.service": unit,
        "k/server/db/etcd/config": RANCHER,
    }
    for path, text in files.items():
        (tmp_path / path).parent.mkdir(parents=True)
        (tmp_path / path).write_text(text)
    return find_etcds(LocalMachine(str(tmp_path)))[0].manager


def test_a_reset_on_a_server_that_has_joined_leaves_one_cluster(rancher):
    first = Server("10.0.0.1")
    second, third = Server("10.0.0.2", first), Server("10.0.0.3", first)
    follow(rancher.restoring, second, [first, third])
    assert {(each.history, each.runs) for each in (first, second, third)} == {("reset", True)}


def test_the_first_server_joins_again_after_its_removal(rancher):
    first = Server("10.0.0.1", history="damaged")
    follow(rancher.after_removal("n1"), Server("10.0.0.2", first), [first])
    assert (first.history, first.runs) == ("old", True)


@pytest.mark.parametrize("manager", [K3s(), Rke2(), K0s()], ids=lambda each: each.name)
def test_a_member_is_removed_before_its_server_stops(manager):
    commands = manager.replacement("n1-0123abcd").commands
    assert commands.index(Command("member remove n1-0123abcd")) < commands.index(manager.stop)


def test_systemd_does_not_restart_a_server_between_its_removal_and_its_stop(rancher):
    steps = str(rancher.replacement("n1"))
    order = ["Restart=no", "daemon-reload", "member remove", rancher.stop.line(), "rm -f /run/"]
    assert sorted(order, key=steps.index) == order


def test_after_a_removal_a_second_cluster_is_looked_for_first(rancher):
    order = ["etcdpilot doctor", "CLU-002", "member list", "Go no further", rancher.stop.line()]
    assert sorted(order, key=str(rancher.after_removal("n1")).index) == order


def test_the_flags_of_the_unit_are_passed_on_without_secrets(rancher):
    assert "--secrets-encryption=true" in str(rancher.restoring)
    assert "--future" in str(rancher.restoring)
    assert "HUSH" not in str([rancher, *all_steps(rancher)])


def test_a_server_that_rancher_has_provisioned_gets_no_reset_and_no_edit(rancher, tmp_path):
    folder = tmp_path / f"etc/rancher/{rancher.program}/config.yaml.d"
    folder.mkdir(parents=True)
    (folder / "50-rancher.yaml").write_text('{\n  "etcd-snapshot-dir": "/saved"\n}')
    manager = find_etcds(LocalMachine(str(tmp_path)))[0].manager
    assert "restore a snapshot in Rancher" in str(manager.recovery)
    assert ".tar) /k/server /saved " in str(manager.recovery)
    for name, steps in all_steps(manager):
        assert "config.yaml" not in str(steps), name
        assert not [x for x in steps.commands if {"--cluster-reset", "repair", "mv"} & {*x.words}]


@pytest.mark.skipif(sys.platform != "linux", reason="needs GNU tar")
def test_the_copy_follows_links_and_outlasts_a_file_that_is_gone(tmp_path):
    line = K3s(data=str(tmp_path)).copying.commands[-1].line().replace("/var/lib", str(tmp_path))
    for folder in ("disk", "server"):
        (tmp_path / folder).mkdir()
    (tmp_path / "disk/keys").write_text("kept")
    (tmp_path / "server/db").symlink_to("../disk")
    (tmp_path / "disk/etcd-tmp").symlink_to("gone")

    assert subprocess.call(["sh", "-c", line]) == 0

    (copy,) = tmp_path.glob("*.tar")
    assert copy.stat().st_mode & 0o077 == 0
    with tarfile.open(copy) as archive:
        assert archive.extractfile(f"{tmp_path}/server/db/keys").read() == b"kept"
    (tmp_path / "server").rename(tmp_path / "elsewhere")
    assert subprocess.call(["sh", "-c", line]) != 0


def test_a_rejoin_changes_only_what_is_inside_the_directory_of_etcd(rancher):
    words = (str(word) for each in rancher.rejoining(("n1",)).commands for word in each.words)
    assert {x.rpartition("/")[0] for x in words if "/db" in x} == {"/k/server/db/etcd"}


def test_a_server_that_is_no_member_keeps_its_node(rancher):
    assert "delete node" not in str(rancher.rejoining(("n1",))).partition("Only if it stays")[0]


def test_a_renewal_does_not_wait_for_servers_whose_certificates_have_expired(rancher):
    assert "--no-block" in rancher.renewal.commands[-1].words


def test_the_place_of_etcd_arg_is_the_one_that_overrides_the_others(rancher, tmp_path):
    folder = tmp_path / f"etc/rancher/{rancher.program}/config.yaml.d"
    folder.mkdir(parents=True)
    for name, key in (("a", "etcd-arg"), ("b", "etcd-arg+"), ("c", "# etcd-arg")):
        (folder / f"{name}.yaml").write_text(f"{key}: [snapshot-count=5]")
    assert "/b.yaml" in find_etcds(LocalMachine(str(tmp_path)))[0].manager.options_place

    unit = tmp_path / f"etc/systemd/system/{rancher.program}.service"
    unit.write_text(unit.read_text().replace("--future", "--etcd-arg"))
    assert "of the unit" in find_etcds(LocalMachine(str(tmp_path)))[0].manager.options_place


def test_programs_outside_the_path_are_called_as_the_unit_does(rancher, tmp_path):
    unit = tmp_path / f"etc/systemd/system/{rancher.program}.service"
    unit.write_text(unit.read_text().replace("/bin/", "/opt/r/bin/"))
    manager = find_etcds(LocalMachine(str(tmp_path)))[0].manager
    steps = str(Remedy(manager.restoring, manager.leaving("n1")))
    assert f"/opt/r/bin/{rancher.program} server" in steps
    assert " rke2-killall" not in steps and " k3s kubectl" not in steps


def test_the_steps_name_their_preconditions():
    assert "before you install" in str(K3s().joining)
    assert "peerAddress" in str(K0s().joining) and "k0s restore" in str(K0s().restoring)
    assert "k0s status" in str(K0s().joining)
    assert str(K0s("by-hand").joining).endswith("systemctl start k0scontroller")
    assert "k0s reset --data-dir /k" in str(K0s(data="/k").after_removal("a"))
    assert "initialClusterState: existing" in str(CHART.joining)


def test_a_claim_is_released_only_after_its_volume_is_kept():
    steps = str(CHART.new_volume("m2"))
    assert "Retain" in steps[: steps.index("&& kubectl -n default delete pvc disk-m2")]


@pytest.mark.parametrize("is_older", [True, False], ids=["older claim", "member not found"])
def test_doctor_gives_up_nothing_of_a_pod_that_may_have_a_separate_history(is_older):
    manager = replace(CHART, volumes=(replace(VOLUME, is_older=is_older),))
    crashed = replace(CRASHED, is_stranger=not is_older)
    findings = diagnose(failing(crashed, shown_manager=manager))
    assert "separate history" in findings[0].what and "etcdpilot repair" in str(findings[0].remedy)
    assert not [each for each in findings if "delete pvc" in str(each.remedy)]


@pytest.mark.parametrize(("seconds", "is_reported"), [(5, False), (3600, True)])
def test_a_pod_that_has_just_started_to_rejoin_has_no_separate_history(seconds, is_reported):
    """Its previous container was killed, and its new entry in the member list has no name yet."""
    status = waiting("", exitCode=137) | RUNNING | {"restartCount": 1}
    started = NOW - timedelta(seconds=seconds)
    rejoining = reported(pod(2, status), is_stranger=True, started=started)
    member = dead(2, SILENT)
    added = replace(member, entry=replace(member.entry, client_urls=(), is_learner=True))
    findings = diagnose(in_pods(rejoining, failed=(added,), shown_manager=CHART))
    assert any("separate history" in each.what for each in findings) == is_reported


@pytest.mark.parametrize(("days", "older"), [("122", ["a"]), ("112", []), ("111", [])])
def test_a_claim_is_older_if_a_quorum_came_after_it(days, older):
    container = {"args": ["--data-dir=/v/d"], "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": name}} for name in "abc"]
    pods = [settings(None, [each], **container) for each in volumes]
    claims = [
        {"metadata": {"name": name, "creationTimestamp": f"2025-01-0{day}T00:00:00Z"}}
        for name, day in zip("abc", days, strict=True)
    ]
    assert [each.claim for each in member_volumes(pods, claims) if each.is_older] == older


def test_a_plan_for_a_pod_without_a_script_warns_of_a_separate_history(tmp_path):
    plan = planned(tmp_path)
    warned = with_comparison(plan, replace(CHART, joins_itself=False), "m2")
    assert "Keep its volume" in str(warned.warnings[-1])
    assert with_comparison(plan, PLAIN, "m2") == plan


@pytest.mark.parametrize(
    ("release", "endpoint", "annotations", "aliases"),
    [
        ("12.0.18", "etcd", {}, {""}),
        ("12.0.18", "etcd-0.etcd-headless", {}, set()),
        ("12.0.18", "etcd-0.etcd-headless", {KEEP_NAMES: "true"}, {"etcd-headless"}),
        ("8.12.0", "etcd-0.etcd-headless", {}, {"etcd-headless"}),
    ],
)
def test_the_names_that_the_upgrade_hook_uses_are_kept_only_on_request(
    tmp_path, release, endpoint, annotations, aliases
):
    api = InstalledChart(release, endpoint, annotations)
    plan = planned(tmp_path, asyncio.run(look_at_chart(api, halfway(tmp_path).wanted, "etcd")))
    assert {each.step.headless for each in plan.steps} == aliases
    assert "preUpgradeJob.enabled: false" in str(plan.warnings if aliases else plan.refusals)


def test_argo_cd_before_3_is_told_from_helm():
    about = {"labels": {"app.kubernetes.io/instance": "a"}}
    assert "Argo CD" in synced_by({"metadata": about})
    assert not synced_by({"metadata": about | {"annotations": {"meta.helm.sh/release-name": "a"}}})


# Like that of k3s, the reset renames etcd's directory, and makes a new one.
RESET = """k3s() {
    mv -T "$db/etcd" "$db/etcd-old-1" && mkdir -p "$db/etcd/member" || exit 1
    echo restored | tee "$db/etcd/member/db" "$db/etcd/name" "$db/etcd/config"
}
systemctl() { test "$(cat "$db/etcd/member/db")" = restored && touch "$db/etcd/started"; }
"""
DISKS = {
    "link": 'ln -s ../../disk "$db/etcd"',
    "link to a mount point": 'mount --bind disk disk && ln -s "$PWD/disk" "$db/etcd"',
    "mount point": 'mkdir "$db/etcd" && mount --bind disk "$db/etcd"',
    "neither": 'cp -r disk "$db/etcd"',
}


@pytest.mark.lab  # a fresh machine lacks `mount`
@pytest.mark.parametrize("kind", DISKS)
def test_the_printed_restore_leaves_the_data_on_its_own_disk(kind, tmp_path):
    apart = ["unshare", "--map-root-user", "--mount"] if "mount" in kind else []
    if subprocess.run([*apart, "true"], check=False).returncode:
        pytest.skip("this user gets no mount namespace")
    manager, disk = K3s(data=str(tmp_path), has_own_disk=True), tmp_path / "disk"
    (tmp_path / "server/db").mkdir(parents=True)
    (disk / "member").mkdir(parents=True)
    (disk / "member/db").write_text("old")
    (disk / "tombstone").touch()
    steps = str(manager.restore_of("/snapshot", "h1", has_others=False)).splitlines()
    lines = [f"db={manager.database}", RESET, DISKS[kind], 'set -- "$db/etcd"']
    lines += [f"{{ {IS_ELSEWHERE}; }} >found"]
    lines += [f"{line} || exit 1" for line in steps if line.startswith(" ")]  # none may fail
    subprocess.run([*apart, "sh", "-c", "\n".join(lines)], cwd=tmp_path, check=True)
    assert bool((tmp_path / "found").read_text()) == (kind != "neither")
    if kind != "neither":
        assert {x.name for x in disk.iterdir()} == {"member", "member.old", "name", "started"}
        assert (disk / "member.old/db").read_text() == "old"
