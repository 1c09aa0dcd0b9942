"""The everyday commands on etcd 3.1 to 3.3, and the way from there to 3.6."""

from __future__ import annotations

import contextlib
import subprocess
from pathlib import Path

import pytest

from etcdpilot import SyncClient
from etcdpilot.clusterfile.edit import set_option
from etcdpilot.etcd.call_errors import Unsupported
from etcdpilot.model.etcd.capabilities import Capability
from etcdpilot.model.etcd.etcd_option_table import OPTIONS
from etcdpilot.model.etcd.etcd_options import available
from etcdpilot.model.etcd.versions import Version
from lab.support.extent import LONG, only_long
from lab.support.local.changing import KILLED, Cluster, had_quorum
from tests.local.advice import in_shell, suggested
from tests.support.old_etcd import (
    ETCD_3_1,
    ETCD_3_2,
    LATER,
    OLD_RELEASES,
    Etcd,
    all_directories,
    needs_old_releases,
)

pytestmark = [
    pytest.mark.no_rotation,
    pytest.mark.local,
    pytest.mark.timeout(1800),
    needs_old_releases,
]
NAMES = ("etcd-0", "etcd-1", "etcd-2")


@pytest.fixture
def cluster(tmp_path: Path):
    here = Cluster.at(tmp_path)
    yield here
    here.close()


def begin(cluster: Cluster, etcd: Etcd, members: int) -> str:
    cluster.begin_with(members, "--etcd-dir", str(etcd.directory / "etcd"), "--no-tls")
    return f"http://127.0.0.1:{cluster.ports[0][0]}"


def releases(cluster: Cluster) -> set[str]:
    return {row["version"] for row in cluster.rows().values()}


@pytest.mark.parametrize("etcd", OLD_RELEASES if LONG else OLD_RELEASES[-1:], ids=str)
def test_the_option_table_has_exactly_the_flags_of_the_release(etcd: Etcd):
    """etcd names the first flag that it does not know, and then starts nothing."""

    def is_known(name: str) -> bool:
        program = [etcd.directory / "etcd", f"--{name}=1", "--last-flag"]
        said = subprocess.run(program, capture_output=True, text=True, timeout=30).stderr
        return f"not defined: -{name}\n" not in said

    release = Version.parse(etcd.version)
    for row in OPTIONS:
        if LONG or row.since.startswith(("3.1", "3.2", "3.3")):
            assert is_known(row.name) == available(row.name, release), row.name


@pytest.mark.parametrize("etcd", OLD_RELEASES, ids=str)
def test_the_table_of_capabilities_agrees_with_the_release(cluster: Cluster, etcd: Etcd):
    with SyncClient(begin(cluster, etcd, 1)) as client:
        status = client.maintenance.status()
        calls = {
            Capability.MOVE_LEADER: lambda: client.maintenance.move_leader(status.member_id),
            Capability.HASH_KEYS: client.maintenance.hash_of_keys,
            Capability.LIST_LEASES: client.leases.list,
        }
        for capability, call in calls.items():
            is_missing = capability.is_missing_in(etcd.version)
            with pytest.raises(Unsupported) if is_missing else contextlib.nullcontext():
                call()
    assert Capability.REPORT_PROGRESS.is_missing_in(etcd.version) and not status.db_size_in_use


@pytest.mark.parametrize("etcd", OLD_RELEASES[: None if LONG else 1], ids=str)
def test_everyday_commands_work_and_say_what_they_could_not_check(cluster: Cluster, etcd: Etcd):
    begin(cluster, etcd, 3)
    before = cluster.members()
    cluster.run("restart", "--yes")
    assert not set(before.values()) & set(cluster.members().values())
    diagnosis = cluster.run("doctor", "--deep", "-o", "json", code=None).document
    rules = {each["rule"] for each in diagnosis["findings"]}
    assert "VER-005" in rules and not any(rule.startswith("AUTH") for rule in rules)
    unchecked = " ".join(diagnosis["unchecked"])
    for capability in (Capability.HASH_KEYS, Capability.LIST_LEASES, Capability.REPORT_PROGRESS):
        assert (capability.lack in unchecked) == capability.is_missing_in(etcd.version)
    saved = cluster.run("backup", "save", "-o", "json").document
    assert saved["keys_compared"] != "not" and not saved["notes"] and not saved["warnings"]
    upkeep = cluster.run("upkeep", "run", code=None).out
    assert "✓ compare" in upkeep and "✓ test-restore" in upkeep
    if Capability.MOVE_LEADER.is_missing_in(etcd.version):
        assert "restart --member" in cluster.run("member", "move-leader", code=3).err


def test_renewed_certificates_of_3_1_come_with_the_restart_that_they_need(cluster: Cluster):
    cluster.begin_with(1, "--etcd-dir", str(ETCD_3_1.directory / "etcd"))
    before = cluster.members()
    said = cluster.run("pki", "renew", "--yes").out
    assert Capability.RELOAD_CERTIFICATES.lack in said and "afterwards" not in said
    assert cluster.members() != before
    assert "TLS-011" not in cluster.run("pki", "status", "-o", "json").out
    assert "only from 3.3 on" in cluster.run("pki", "revoke", "billing", "--yes", code=3).err
    cluster.run("plan", "--exit-code")


def test_nothing_changes_if_a_release_or_an_option_is_missing_further_on(cluster: Cluster):
    begin(cluster, ETCD_3_1, 1)
    text = cluster.file.read_text()
    refused = cluster.run("upgrade", "3.6", *all_directories()[2:], "--yes", code=3).err
    assert "also needs etcd 3.2." in refused and cluster.file.read_text() == text
    cluster.file.write_text(text := set_option(text, "log-package-levels", "etcdmain=INFO"))
    cluster.run("apply", "--yes")
    refused = cluster.run("upgrade", "3.6", *all_directories(), "--yes", code=2).err
    assert "log-package-levels" in refused and cluster.file.read_text() == text
    assert releases(cluster) == {ETCD_3_1.version}


def test_3_2_with_authentication_first_needs_the_patch_for_leases(cluster: Cluster):
    cluster.begin_with(1, "--etcd-dir", str(ETCD_3_2.directory / "etcd"))
    for words in ("user add root:secret", "user grant-role root root", "auth enable"):
        cluster.run("ctl", "--", *words.split())
    text = cluster.file.read_text()
    refused = cluster.run("upgrade", "3.3", *all_directories(), "--yes", code=6).err
    assert "upgrade 3.2.32" in refused and cluster.file.read_text() == text


@only_long
def test_a_cluster_without_v3_data_and_v2_keys_reaches_3_6_in_one_command(cluster: Cluster):
    cluster.run("up", "--members", "1", "--etcd-dir", str(ETCD_3_1.directory / "etcd"))
    cluster.file.write_text(set_option(cluster.file.read_text(), "debug", "false"))
    cluster.run("upgrade", "3.6", *all_directories(), "--yes", patience=600)
    assert releases(cluster) == {"3.6.18"} and "enable-v2" not in cluster.file.read_text()
    saved = cluster.run("backup", "list", "-o", "json").document
    backups = saved["backups"] if isinstance(saved, dict) else saved
    assert [each["etcd_version"][:3] for each in backups] == ["3.1", "3.2", "3.3", "3.4", "3.5"]
    assert backups[0]["revision"] > 1


@only_long
def test_an_upgrade_from_3_1_that_is_killed_again_and_again_loses_nothing(cluster: Cluster):
    cluster.begin_with(3, "--etcd-dir", str(ETCD_3_1.directory / "etcd"))
    export = '{"key": "/service/leader", "value": "db-1"}\n{"end": true, "keys": 1}\n'
    cluster.run("kv", "import", "-", "--api", "v2", stdin=export)
    upgrade = ("upgrade", "3.6", *all_directories(), "--yes")
    with cluster.under_load() as seen:
        for _ in range(40):
            stopped = cluster.run_and_kill("after:9", *upgrade)
            if stopped.code != KILLED:
                break
            assert "db-1" in cluster.run("kv", "export", "--api", "v2").out
        assert stopped.code == 3, stopped.err
        *copying, dropping = suggested(stopped.err)
        for line in copying:
            in_shell(cluster, line)
        cluster.run(*dropping.split()[1:], "--yes", patience=600)
    assert releases(cluster) == {LATER["3.6.18"].version} and had_quorum(seen)
    assert "db-1" in cluster.run("kv", "get", "/service/leader").out
    cluster.assert_healthy_and_unchanged(*NAMES)
