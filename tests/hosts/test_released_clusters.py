"""A release has left a cluster, a killed repair or a timer on hosts, and today's code goes on."""

from __future__ import annotations

import json
import shutil
import sys
from itertools import product

import pytest

from etcdpilot.clusterfile.write import BACKUP_SECTION
from lab.hosts.installations.own_cluster import ETCDPILOT, Site, pid
from lab.support.commits import unpack
from lab.support.extent import LONG, only_long
from tests.hosts.broken_cluster import USUAL, files_of
from tests.hosts.host_option import run_there, selecting
from tests.hosts.member_snapshots import finished_snapshots, take_snapshot
from tests.hosts.other_systems import make_unusual
from tests.hosts.tutorial_cluster import KEYS
from tests.released.copies import PLACE, copy_record
from tests.released.inspection import INSTALLED
from tests.released.killed_repair import REPAIR, environment_in, kill_repair, unpack_hosts
from tests.released.program import (
    ETCD,
    FIRST,
    HERE,
    LATEST,
    NO_HISTORY,
    RELEASES,
    oldest_and_newest,
    releases_with,
)

FLAGS = ("style: env-file}", "style: flags, env-file: /etc/default/etcd}")
TLS = "tls:\n"
WITH_BINARIES_IN_LIB = ("804df4f", "e9ccf877")
VARIANTS = ("as init writes it", "with flags and without TLS")
# The short form tries each variant once.
CASES = list(product(RELEASES, VARIANTS) if LONG else zip((FIRST, LATEST), VARIANTS, strict=True))


@pytest.mark.parametrize(("release", "variant"), CASES)
def test_a_cluster_of_a_release_needs_no_restart(lab, tmp_path, release, variant):
    lab.clean(3 if LONG or variant == "as init writes it" else 1)
    tree = unpack(release, tmp_path / "release") or pytest.skip(NO_HISTORY)
    site = Site(lab, tmp_path / "site").init(bare=True)
    site.edit((BACKUP_SECTION, ""))  # the `init` of early releases wrote none

    def released(*words: str) -> None:
        done = lab.controller(
            [sys.executable, "-m", "etcdpilot", *words],
            cwd=site.folder,
            env={"PYTHONPATH": str(tree / "src")},
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr

    if variant != "as init writes it":
        before, _, rest = site.edit(FLAGS).file.read_text().partition(TLS)
        site.write(before + "tls: {mode: off}\n" + rest[rest.index("\nmembers:") :])
        site.set_sections("backup: {on-members: {keep: 3}}\n")
    released("plan", "--out", "plan.json")
    assert "out of date" in site.run("apply", "plan.json", code=4).stderr  # today's timers differ
    released("apply", "--yes")
    if variant != "as init writes it":
        released("backup", "schedule", "--on-members", "--yes")
    processes = [pid(host) for host in lab.hosts]
    steps = [each["step"] for each in site.json_output("plan")["steps"]]
    assert set(steps) <= {"WriteFiles", "StartTimers"}, steps
    site.apply()
    assert site.has_nothing_to_do() and site.healthy()
    take_snapshot(lab.hosts[0])
    assert [pid(host) for host in lab.hosts] == processes
    if variant == "as init writes it" and release in WITH_BINARIES_IN_LIB:
        moves_its_binaries_at_a_restart(site)


def moves_its_binaries_at_a_restart(site: Site) -> None:
    def places() -> list[str]:
        running = (host.output_of(f"readlink /proc/{pid(host)}/exe") for host in site.lab.hosts)
        return [each.split("/")[3] for each in running]

    make_unusual(site.lab.hosts)
    assert places() == ["lib"] * 3
    site.run("restart", "--member", "etcd-1", "--yes")
    assert places() == ["lib", "libexec", "lib"] and site.has_nothing_to_do()
    if LONG:
        site.run("backup", "save", "s.db")
        site.run("restore", "s.db", "--yes-i-mean", "prod")
        assert places() == ["libexec"] * 3 and site.healthy()
    site.run("destroy", "--yes-i-mean", "prod")
    for host in site.lab.hosts:
        assert host.output_of("ls -d /usr/local/*/etcd* 2>/dev/null || :") == ""


@only_long
def test_a_cluster_of_a_release_with_auth_gets_its_snapshots_and_keeps_the_rest(lab, tmp_path):
    lab.clean(1)
    (host,) = lab.hosts
    tree = unpack(LATEST, tmp_path / "release") or pytest.skip(NO_HISTORY)
    site = Site(lab, tmp_path / "site").init().set_sections("auth: {users: [{name: app}]}\n")
    released = [sys.executable, "-m", "etcdpilot", "apply", "--yes"]
    lab.controller(released, cwd=site.folder, env={"PYTHONPATH": str(tree / "src")})
    certificates = "sha256sum /etc/etcd/tls/peer* /etc/etcd/tls/server*"
    before = pid(host), host.output_of(certificates)
    site.apply()
    assert len(finished_snapshots(host)) == 1 and site.has_nothing_to_do()
    assert (pid(host), host.output_of(certificates)) == before


@pytest.mark.timeout(600)
@pytest.mark.parametrize("release", oldest_and_newest(releases_with("rebuild")))
def test_the_rebuild_in_place_of_a_release_is_finished(three_hosts, tmp_path, release):
    record, hosts = HERE / release / "rebuild", three_hosts.hosts
    copy_record(record / "controller", tmp_path)
    unpack_hosts(three_hosts, record)
    staged_id, _ = hosts[0].output_of(f"cat $(find {USUAL.data} -name written)").split()
    site, installed = Site(three_hosts, tmp_path), [files_of(host) for host in hosts]

    site.run(*REPAIR, *selecting(hosts), env=environment_in(tmp_path), timeout=500)

    require_keys(site)
    assert staged_id in site.run("status", "-o", "json", *selecting(hosts)).stdout
    assert [files_of(host) for host in hosts] == installed


@only_long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("release", releases_with("adoption"))
def test_the_recorded_adoption_of_a_release_is_found_and_finished(three_hosts, tmp_path, release):
    record = HERE / release / "adoption"
    copy_record(record / "controller", tmp_path)
    unpack_hosts(three_hosts, record)
    finish_adoption(Site(three_hosts, tmp_path), "finish-rebuild")


@only_long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("release", releases_with("adoption"))
def test_an_adoption_that_a_release_has_only_begun_is_finished(three_hosts, tmp_path, release):
    tree = unpack(release, tmp_path / "release") or pytest.skip(NO_HISTORY)
    kill_repair(three_hosts, tree, tmp_path, "after:1")
    # The survivor still runs, so its data is copied again.
    finish_adoption(Site(three_hosts, tmp_path), "rebuild")


def finish_adoption(site: Site, cure: str) -> None:
    """Repeat the command that was killed. It must go on with the cluster file of the release."""
    (file,) = site.folder.glob("etcdpilot/adopted/*/cluster.yaml")
    variables, hosts = environment_in(site.folder), site.lab.hosts
    done = site.run(*REPAIR, *selecting(hosts), "-o", "json", env=variables, timeout=500)
    print(done.stderr)
    report = json.loads(done.stdout)
    assert report["healthy"] and report["cluster_file"] == str(file)
    assert "An earlier repair has adopted" in done.stderr
    assert cure in [each["cure"] for each in report["moves"]]
    require_keys(site)
    site.run("-f", str(file), "plan", "--exit-code", env=variables)


def require_keys(site: Site) -> None:
    for host in site.lab.hosts:
        kept = site.json_output(
            "kv", "get", "/kept/", "--prefix", "--endpoints", f"http://{host.address}:2379"
        )
        assert len(kept["kvs"]) == KEYS


@only_long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("release", releases_with("timers"))
def test_the_timer_of_a_release_runs_todays_code_and_is_removed_by_it(lab, release):
    lab.clean(1)
    host, unit = lab.hosts[0], "etcdpilot-upkeep-dev"
    folder = host.root / "root/cluster"
    shutil.copytree(HERE / release / "built", folder)
    shutil.copytree(ETCD.directory, folder / "etcd")
    for file in (HERE / release / "timers").glob(f"{unit}.*"):
        host.put(file, f"/etc/systemd/system/{file.name}")
    host.run(f"chmod -R go= /root/cluster; mv /root/cluster {PLACE}; ln -s {ETCDPILOT} {INSTALLED}")

    def run(*words: str) -> None:
        done = run_there(host, "-f", f"{PLACE}/cluster.yaml", "--state", f"{PLACE}/state", *words)
        assert done.returncode == 0, done.stdout + done.stderr

    run("restore", "latest", "--yes-i-mean", "dev")
    host.run(f"systemctl enable {unit}.timer")
    # Its exit code also depends on what `doctor` says about the old etcd of the record.
    host.run(f"systemctl start {unit}.service", check=False, timeout=600)
    log = host.journal(f"{unit}.service")
    print(log)
    assert "✓ backup" in log and "✓ test-restore" in log
    run("upkeep", "install", "--remove")
    assert host.show(f"{unit}.timer", "LoadState") == "not-found"
