"""etcd 3.3 has no learners, and serves the v2 API by default."""

from __future__ import annotations

import contextlib
import re
import shlex
import shutil
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from etcdpilot import SyncClient
from etcdpilot.clusterfile.edit import set_option
from etcdpilot.etcd.call_errors import NotYet, Unsupported
from lab.support.etcd_versions import all_versions
from lab.support.extent import only_long
from lab.support.local.changing import KILLED, Cluster
from tests.support.old_etcd import ETCD_3_2, ETCD_3_3

OLD, OLDER = ETCD_3_3.directory, ETCD_3_2.directory
NEXT = next((each for each in all_versions() if each.line == (3, 4)), None)
pytestmark = [
    pytest.mark.local,
    pytest.mark.timeout(300),
    pytest.mark.skipif(
        not OLD.exists() or NEXT is None,
        reason="needs etcd 3.3 and 3.4: run lab/bin/binaries --tools",
    ),
]


@pytest.fixture
def cluster(tmp_path: Path):
    here = Cluster.at(tmp_path)
    yield here
    here.close()


def begin(cluster: Cluster, members: int) -> str:
    cluster.begin_with(members, "--etcd-dir", str(OLD / "etcd"), "--no-tls")
    return f"http://127.0.0.1:{cluster.ports[0][0]}"


def member_ids(url: str) -> set[int]:
    with SyncClient(url) as client:
        return {member.id for member in client.cluster.list().members}


def follow(cluster: Cluster, advice: str) -> list[str]:
    """Run the commands of the advice, and return their first words."""
    commands = re.findall(r"^ +etcdpilot (.+)$", advice, re.MULTILINE)
    for command in commands:
        cluster.run(*shlex.split(command.replace("DIR", str(NEXT.directory))), "--yes")
    return [" ".join(command.split()[:2]) for command in commands]


def v2(url: str, value: str | None = None) -> str:
    data = None if value is None else f"value={value}".encode()
    request = urllib.request.Request(f"{url}/v2/keys/leader", data, method="PUT" if data else "GET")
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as answer:
        return answer.read().decode()


def test_no_command_and_no_call_adds_a_learner(cluster: Cluster):
    url = begin(cluster, 1)
    text, ids, peer = cluster.file.read_text(), member_ids(url), cluster.ports[1][1]
    assert "etcd-0 runs etcd 3.3.15" in cluster.add(1, code=3).err
    assert cluster.file.read_text() == text
    by_endpoints = ("member", "add", "b", f"http://127.0.0.1:{peer}", "--endpoints", url, "--yes")
    assert "Upgrade etcd to 3.4" in cluster.run(*by_endpoints, code=3).err
    with SyncClient(url) as client, pytest.raises(Unsupported, match=r"runs etcd 3\.3\.15"):
        client.cluster.add_learner([f"http://127.0.0.1:{peer}"])
    findings = cluster.run("doctor", "--endpoints", url, "-o", "json", code=None).document
    remedies = {each["rule"]: each["remedy"] for each in findings["findings"]}
    assert remedies["CLU-005"].index("Upgrade etcd to 3.4") < remedies["CLU-005"].index(
        "member add"
    )
    assert {"VER-004", "VER-005"} <= remedies.keys()
    cluster.name_members(0, 1)
    assert "has no learners" in cluster.run("apply", "--yes", code=3).err
    assert member_ids(url) == ids
    cluster.run("ctl", "--", "put", "still", "writable")


def test_a_voter_that_was_added_in_place_of_a_learner_is_removed_again(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
):
    async def unnoticed(*_):
        """As with a proxy that reports another release."""

    url = begin(cluster, 3)
    ids = member_ids(url)
    monkeypatch.setattr("etcdpilot.etcd.api.learner_proof.require_learners", unnoticed)
    with SyncClient(url) as client, pytest.raises(Unsupported, match="removed again"):
        for _ in range(200):
            with contextlib.suppress(NotYet):  # for five seconds after the start
                client.cluster.add_learner([f"http://127.0.0.1:{cluster.ports[3][1]}"])
            time.sleep(0.2)
    assert member_ids(url) == ids


@only_long
def test_a_member_that_lost_its_data_is_replaced_by_the_printed_steps(cluster: Cluster):
    url = begin(cluster, 3)
    v2(url, "db-1")
    ids = member_ids(url)
    cluster.kill("etcd-2")
    shutil.rmtree(cluster.state / "members" / "etcd-2" / "data")
    text = cluster.file.read_text()
    refused = cluster.run("member", "replace", "etcd-2", "--yes", code=3).err
    assert (member_ids(url), cluster.file.read_text()) == (ids, text)
    for command in (("apply", "--yes"), ("doctor", "-o", "json")):
        ended = cluster.run(*command, code=None)
        assert "member remove etcd-2" in ended.out + ended.err
        assert "member replace" not in ended.out + ended.err
    assert follow(cluster, refused) == ["member remove", "upgrade 3.4", "member add"]
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1", "etcd-2")
    assert "db-1" in v2(url)


def test_two_members_without_data_can_be_removed_one_after_the_other(cluster: Cluster):
    url = begin(cluster, 5)
    for name in ("etcd-3", "etcd-4"):
        cluster.kill(name)
        shutil.rmtree(cluster.state / "members" / name / "data")
    first = cluster.run("member", "remove", "etcd-3", "--yes", code=None)
    assert "etcdpilot member remove etcd-4" in first.out + first.err
    cluster.run("member", "remove", "etcd-4", "--yes")
    assert len(member_ids(url)) == 3


def test_no_learner_is_added_while_one_member_still_runs_3_3(cluster: Cluster):
    begin(cluster, 3)
    upgrade = ("upgrade", "3.4", "--etcd-dir", str(NEXT.directory), "--yes")
    for steps in range(2, 8):
        assert cluster.run_and_kill(f"after:{steps}", *upgrade).code == KILLED
        rows = cluster.rows().values()
        if upgraded := [row for row in rows if row["version"] == NEXT.version]:
            break
    url = upgraded[0]["client_urls"][0]
    assert "etcd 3.3.15" in cluster.add(3, code=3).err
    with SyncClient(url) as client, pytest.raises(Unsupported, match=r"runs etcd 3\.3\.15"):
        client.cluster.add_learner([f"http://127.0.0.1:{cluster.ports[3][1]}"])
    assert len(member_ids(url)) == 3


def test_backups_have_the_v2_keys_and_only_the_user_turns_the_api_off(cluster: Cluster):
    url = begin(cluster, 1)
    v2(url, "db-1")
    assert "1 v2 key" in cluster.run("backup", "save").out

    cluster.edit("3.3.15", NEXT.version)
    cluster.edit(str(OLD), str(NEXT.directory))
    assert "would turn off the v2 API" in cluster.run("apply", "--yes", code=3).err
    assert "db-1" in v2(url)
    cluster.file.write_text(set_option(cluster.file.read_text(), "enable-v2", "false"))
    applied = cluster.run("apply", "--yes").out
    assert "enable-v2: default → false" in applied
    with pytest.raises(urllib.error.HTTPError, match="404") as off:
        v2(url)
    off.value.close()
    assert "v2 key" not in cluster.run("backup", "save", "b.db", "--endpoints", url).out


def test_turning_the_v2_api_off_before_the_upgrade_takes_effect(cluster: Cluster):
    url = begin(cluster, 1)
    v2(url, "db-1")
    cluster.file.write_text(set_option(cluster.file.read_text(), "enable-v2", "false"))
    cluster.run("apply", "--yes")
    assert "v2 key" not in cluster.run("backup", "save").out


@pytest.mark.skipif(not OLDER.exists(), reason="needs etcd 3.2: run lab/bin/binaries --tools")
def test_calls_that_3_2_lacks_are_not_taken_for_faults(cluster: Cluster):
    cluster.begin_with(2, "--etcd-dir", str(OLDER / "etcd"), "--no-tls")
    with SyncClient(f"http://127.0.0.1:{cluster.ports[0][0]}") as client:
        client.put("leased", "value", lease=client.leases.grant(600).id)
    cluster.check_health()
    cluster.run("backup", "save")
    cluster.run("backup", "drill")
    diagnosis = cluster.run("doctor", "-o", "json").document
    (remedy,) = [each["remedy"] for each in diagnosis["findings"] if each["rule"] == "VER-005"]
    assert re.findall(r"3\.\d", remedy) == ["3.3", "3.4", "3.5"]
    assert any("free space" in each for each in diagnosis["unchecked"])
