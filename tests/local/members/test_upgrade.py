"""Upgrades through all minor releases during writes, with the checks that refuse unsafe steps, and
back as far as etcd allows."""

from __future__ import annotations

import re
import ssl
import urllib.request
from pathlib import Path

import pytest

from etcdpilot.model.etcd.releases import RECOMMENDED
from lab.support.etcd_versions import all_versions
from lab.support.extent import LONG, only_long
from lab.support.local.changing import KILLED, Cluster, had_quorum
from tests.local.advice import in_shell, suggested

pytestmark = [pytest.mark.local, pytest.mark.timeout(400)]
THERE = {each.version: each.directory for each in all_versions()}
RELEASES = ("3.4.23", "3.5.30", "3.5.37", "3.6.18", "3.7.5")
NAMES = ("etcd-0", "etcd-1", "etcd-2")
long_form = pytest.mark.skipif(
    not LONG,
    reason="only in the long form: ETCDPILOT_LONG=1",
)


def require(*versions: str) -> None:
    if missing := [version for version in versions if version not in THERE]:
        pytest.skip(f"no etcd {', '.join(missing)} on this machine; run lab/bin/binaries")


@pytest.fixture
def cluster(tmp_path: Path):
    here = Cluster.at(tmp_path)
    yield here
    here.close()


def began_with(cluster: Cluster, version: str) -> None:
    cluster.begin_with(3, "--etcd-dir", str(THERE[version] / "etcd"))


def upgrade(cluster: Cluster, version: str, code: int = 0):
    return cluster.run("upgrade", version, "--etcd-dir", str(THERE[version]), "--yes", code=code)


def versions(cluster: Cluster) -> set[str]:
    return {row["version"] for row in cluster.rows().values()}


def test_upgrades_through_the_minor_releases_succeed_during_writes_and_skipping_a_minor_release_is_refused(
    cluster: Cluster,
):
    require(*RELEASES)
    began_with(cluster, RELEASES[0] if LONG else "3.5.30")
    with cluster.under_load() as seen:
        if LONG:
            upgrade(cluster, "3.5.30")
            assert versions(cluster) == {"3.5.30"}
        two_away = upgrade(cluster, "3.7.5", code=3).err
        assert (
            "cannot be changed to 3.7.5 in one step" in two_away
            and "Upgrade to 3.6 first" in two_away
        )
        too_early = upgrade(cluster, "3.6.18", code=3).err
        assert (
            "cannot be upgraded to 3.6.18 yet" in too_early
            and f"etcdpilot upgrade {RECOMMENDED[3, 5]}" in too_early
        )
        upgrade(cluster, "3.5.37")
        upgrade(cluster, "3.6.18")
        upgrade(cluster, "3.7.5")
    assert versions(cluster) == {"3.7.5"}
    assert had_quorum(seen)
    cluster.assert_healthy_and_unchanged(*NAMES)
    assert len(list((cluster.state / "backups").rglob("*.db"))) >= (4 if LONG else 3), (
        "there must be a backup before every upgrade"
    )


@only_long
def test_an_interrupted_upgrade_is_finished_by_the_same_command(
    cluster: Cluster,
):
    require("3.5.37", "3.6.18", "3.7.5")
    began_with(cluster, "3.5.37")
    # The first steps are a backup, a check, files, and a restart. Then the command is killed, and
    # also a member that still runs 3.5.37.
    assert (
        cluster.run_and_kill(
            "after:8", "upgrade", "3.6.18", "--etcd-dir", str(THERE["3.6.18"]), "--yes"
        ).code
        == KILLED
    )
    assert versions(cluster) == {"3.5.37", "3.6.18"}
    cluster.kill(next(name for name, row in cluster.rows().items() if row["version"] == "3.5.37"))
    upgrade(cluster, "3.6.18")
    assert versions(cluster) == {"3.6.18"}
    cluster.assert_healthy_and_unchanged(*NAMES)
    if LONG:
        cluster.run("down")
        upgrade(cluster, "3.7.5")
        assert versions(cluster) == {"3.7.5"}
        cluster.assert_healthy_and_unchanged(*NAMES)


@long_form
def test_a_downgrade_is_refused_where_etcd_does_not_support_it(cluster: Cluster):
    require(*RELEASES)
    began_with(cluster, "3.7.5")
    with cluster.under_load():
        two_back = upgrade(cluster, "3.5.37", code=3).err
        assert "cannot be changed to 3.5.37 in one step" in two_back
        upgrade(cluster, "3.6.18")
        upgrade(cluster, "3.5.37")
        no_further = upgrade(cluster, "3.4.23", code=3).err
        assert "cannot be downgraded to 3.4.23" in no_further
    assert versions(cluster) == {"3.5.37"}
    cluster.assert_healthy_and_unchanged(*NAMES)


def test_an_upgrade_to_a_release_with_known_defects_or_to_another_than_named_is_refused(
    cluster: Cluster,
):
    require("3.4.23", "3.5.1", "3.5.30")
    began_with(cluster, "3.4.23")
    refused = upgrade(cluster, "3.5.1", code=3).err
    assert "3.5.1" in refused and versions(cluster) == {"3.4.23"}
    directory = str(THERE["3.5.1"])
    other = cluster.run("upgrade", "3.5.30", "--etcd-dir", directory, "--yes", code=3)
    assert "has etcd 3.5.1, not etcd 3.5.30" in other.err and not other.out
    assert versions(cluster) == {"3.4.23"}


def v2(cluster: Cluster, method: str, key: str, value: str = "") -> int:
    """Send a request to the v2 API, which current releases of etcdctl do not support. Returns the
    HTTP status."""
    context = ssl.create_default_context(cafile=str(cluster.state / "ca.crt"))
    context.load_cert_chain(cluster.state / "client.crt", cluster.state / "client.key")
    url = f"https://127.0.0.1:{cluster.ports[0][0]}/v2/keys/{key}"
    body = f"value={value}".encode() if value else None
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    asked = urllib.request.Request(url, data=body, method=method, headers=form)
    with urllib.request.urlopen(asked, context=context, timeout=10) as answer:
        return int(answer.status)


def options(cluster: Cluster, *pairs: str) -> None:
    """Set exactly these options in the cluster file, and apply it."""
    text = re.sub(r"  options: .*\n", "", cluster.file.read_text())
    line = f"  options: {{{', '.join(pairs)}}}\n" if pairs else ""
    cluster.file.write_text(text.replace("etcd:\n", f"etcd:\n{line}"))
    cluster.run("apply", "--yes")


def follow_advice_about_v2_data(cluster: Cluster, said: str) -> None:
    """Run its commands, and edit the options where it says so. The last one names further ones."""
    *preparing, last = suggested(said)
    for line in preparing:
        if line == "etcdpilot apply":
            options(cluster, "enable-v2: true", "snapshot-count: 100")
        else:
            in_shell(cluster, f"{line} --yes")
    for line in suggested(in_shell(cluster, f"{last} --yes", code=3)):
        in_shell(cluster, f"{line} --yes" if " upgrade " in line else line)


@pytest.mark.parametrize("is_edited", [False, True])
@only_long
def test_an_upgrade_to_3_6_says_how_to_remove_keys_of_the_v2_api(cluster: Cluster, is_edited):
    require("3.5.37", "3.6.18")
    cluster.begin_with(1, "--etcd-dir", str(THERE["3.5.37"] / "etcd"))
    options(cluster, "enable-v2: true")
    assert v2(cluster, "PUT", "seeded", "yes") == 201
    options(cluster)
    if is_edited:
        cluster.edit("3.5.37", "3.6.18")
    before = cluster.file.read_text()
    said = upgrade(cluster, "3.6.18", code=6).err
    assert "still has data of the v2 API" in said
    assert cluster.file.read_text() == before and versions(cluster) == {"3.5.37"}
    follow_advice_about_v2_data(cluster, said)
    assert versions(cluster) == {"3.6.18"} and "yes" in cluster.run("kv", "get", "/seeded").out
    cluster.assert_healthy_and_unchanged("etcd-0")


@long_form
def test_an_upgrade_to_3_6_waits_until_the_stored_membership_is_correct(
    cluster: Cluster,
):
    """3.5.1 does not store that a learner was promoted. With 3.6, it would be a learner again."""
    require("3.5.1", "3.5.37", "3.6.18")
    cluster.begin_with(1, "--etcd-dir", str(THERE["3.5.1"] / "etcd"))
    cluster.add(1)
    cluster.add(2)
    upgrade(cluster, "3.5.37")
    refused = upgrade(cluster, "3.6.18", code=6).err
    assert "is a learner in it" in refused and "etcdpilot restart" in refused
    assert "--member" not in refused, "restarting only the member with this disk does not help"
    assert versions(cluster) == {"3.5.37"}
    cluster.run("restart", "--yes")
    assert versions(cluster) == {"3.5.37"}, (
        "the cluster file wants 3.6 already, but a restart does not upgrade"
    )
    upgrade(cluster, "3.6.18")
    assert versions(cluster) == {"3.6.18"}
    cluster.assert_healthy_and_unchanged(*NAMES)
