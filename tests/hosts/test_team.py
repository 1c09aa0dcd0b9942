"""Two machines and CI manage one cluster. They have only Git and a real S3 server in common."""

from __future__ import annotations

import json
import os
import shlex
import sys
from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.installations.own_cluster import ETCD, ETCDPILOT, bring_programs
from lab.support.etcd_versions import all_versions
from lab.support.extent import only_long
from tests.hosts.team import Team, Workstation, team_of
from tests.local.backup_stores.saving import needs_s3
from tests.support.command_blocks import type_page

ROOT = Path(__file__).parents[2]
OPTION = ("  options:\n", "  options:\n    max-txn-ops: 256\n")
USERS = """auth:
  roles: [{name: orders, permissions: [{access: readwrite, prefix: /orders/}]}]
  users:
    - {name: web, roles: [orders], login: password}
"""

pytestmark = needs_s3


def as_in_the_guide(team: Team, *sections: str) -> str:
    """On the first machine, whose home has the key."""
    first = team.first
    (team.lab.home / "etcd.key").write_text(first.key.read_text())
    who = {
        f"GIT_{x}_{y}": "tests@example.com"
        for x in ("AUTHOR", "COMMITTER")
        for y in ("NAME", "EMAIL")
    }
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    environment = team.lab.environment(**first.environment, **who, PATH=path)
    page, where = ROOT / "docs/deploy/state.md", team.lab.controller_argv([])
    return type_page(
        page, first.folder, environment, cluster="prod", sections=sections, where=where
    )


def built_and_shared(team: Team, members: int, more: str = "") -> None:
    first = team.first.init(*(host.address for host in team.lab.hosts[:members]))
    first.write(first.file.read_text() + more).apply()
    first.push()
    first.set_sections(team.sections)
    as_in_the_guide(team, "Share the state")
    first.push()


def authors(machine: Workstation) -> set[str]:
    journal = machine.json_output("journal", "--last", "1000")
    return {each["by"] for each in journal}


@pytest.mark.timeout(900)
@only_long
def test_ci_plans_a_pull_request_and_applies_the_plan_of_main(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(1)
    with team_of(three_hosts, tmp_path) as team:
        built_and_shared(team, 1)
        team.second.pull().edit(OPTION).push("larger-transactions")
        review = team.workflow("pull_request", "larger-transactions")
        assert review.all_jobs() == 0, review.printed
        assert "max-txn-ops: 128 → 256" in review.comment and review.comment == review.summary

        team.second.push()
        merged = team.workflow()
        assert merged.all_jobs() == 0, merged.printed
        assert "256" in three_hosts.hosts[0].output_of("cat /etc/etcd/etcd.env")
        team.first.pull()
        shown = as_in_the_guide(team, "Take turns", "Review, then apply")
        assert "reviewer (CI run 1)" in shown and "Nothing to do" in shown


@only_long
@pytest.mark.timeout(3600)
def test_two_machines_and_ci_take_turns_and_finish_what_another_has_lost(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(4)
    spare = three_hosts.hosts[3]
    newer = [each for each in all_versions() if each.line == (3, 5)][-1]
    assert ETCD is not None and newer.version != ETCD.version
    with team_of(three_hosts, tmp_path) as team:
        first, second = team.first, team.second
        built_and_shared(team, 3, USERS)
        password = (first.state / "passwords/web").read_text()
        second.pull().run("kv", "put", "/orders/1", "kept")

        # A replacement: the first machine is lost in it, with its edit of the cluster file.
        replacing = ("member", "replace", "etcd-1", spare.address, "--yes")
        first.run_and_kill("after:7", *replacing)
        assert "unfinished" in second.run("journal").stdout
        second.run(*replacing)
        second.push()
        assert first.pull().healthy() and first.has_nothing_to_do()

        # An upgrade: begun by a job of CI, and finished by the first machine.
        bring_programs(three_hosts.hosts, newer)
        upgrading = ("upgrade", newer.version, "--etcd-dir", str(newer.directory), "--yes")
        team.job().run_and_kill("after:9", *upgrading)
        first.run(*upgrading)
        first.push()
        members = second.pull().json_output("status")["members"]
        assert {each["version"] for each in members} == {newer.version}
        assert len(second.json_output("backup", "list")["backups"]) >= 1  # from before the upgrade

        # A rotation of the CAs: begun by the second machine, and finished by a job.
        authority = spare.read("/etc/etcd/tls/client-ca.crt")
        second.run_and_kill("after:21", "pki", "rotate-ca", "--yes")
        team.job().run("pki", "rotate-ca", "--yes")
        assert authority not in spare.read("/etc/etcd/tls/client-ca.crt")
        assert first.has_nothing_to_do() and second.has_nothing_to_do()

        # A restore: begun by the first machine, and finished by the second.
        team.job().run("backup", "save")
        second.run("kv", "put", "/orders/1", "a mistake")
        first.run_and_kill("after:7", "restore", "latest", "--yes-i-mean", "prod")
        assert "restore" in team.job().apply(code=3)
        second.run("restore", "latest", "--yes-i-mean", "prod")
        assert first.run("kv", "get", "/orders/1", "--raw").stdout == "kept"

        # A new user: CI applies it. A plan that was saved before is outdated then.
        second.edit(
            ("  users:\n", "  users:\n    - {name: shop, roles: [orders], login: password}\n")
        )
        second.run("plan", "--out", "plan.json")
        second.push()
        merged = team.workflow()
        assert merged.all_jobs() == 0, merged.printed
        assert "out of date" in second.apply("plan.json", code=4)
        assert first.pull().has_nothing_to_do()
        assert (first.state / "passwords/web").read_text() == password
        passwords = [(first.state / "passwords" / x).read_bytes().strip() for x in ("web", "shop")]
        assert (second.state / "passwords/shop").read_bytes().strip() == passwords[1]

        assert {"first", "second", "job-1", "reviewer (CI run 1)"} <= authors(first)
        stored = team.stored()
        assert len(stored) > 8 and json.loads(stored.pop("lock.json"))["spec"] == {}
        for content in stored.values():
            assert content.startswith(b"age-encryption.org/v1\n")
            assert not any(each in content for each in (b"PRIVATE KEY", *passwords))

        team.server.process.kill()
        assert "last copy on this machine" in first.run("status").stderr
        assert "TOOL-006" in first.run("doctor", code=None).stdout
        assert "cannot be used" in first.apply(code=3)


TIMER = """
set -e
cd /srv
"$1" up --members 1 --etcd-dir "$2"
key=$("$1" state new-key /srv/etcd.key | grep -o 'age1[a-z0-9]*')
echo "state: {store: /var/team, encrypt-to: [$key]}" >> .etcdpilot/dev/cluster.yaml
echo 'backup: {store: /srv/backups, schedule: daily}' >> .etcdpilot/dev/cluster.yaml
export ETCDPILOT_DECRYPT_WITH=etcd.key
"$1" state share --yes
"$1" upkeep install
systemctl start etcdpilot-upkeep-dev.service
"$1" -f .etcdpilot/dev/cluster.yaml --state /srv/another upkeep status
"""


@only_long
def test_a_timer_works_with_a_shared_state_and_others_see_its_results(three_hosts: Lab) -> None:
    three_hosts.clean(1)
    host = three_hosts.hosts[0]
    assert ETCD is not None
    host.share(Path(sys.base_prefix), ROOT, Path(sys.prefix), ETCD.directory)
    script = f"sh -c {shlex.quote(TIMER)} - {ETCDPILOT} {ETCD.directory} 2>&1"
    said = host.run(script, timeout=300).stdout
    log = host.journal("etcdpilot-upkeep-dev.service")
    assert "✓ backup" in log and "last copy" not in log, log
    assert " is left." in said, said
