"""After the machine with etcdpilot on it is lost, another one takes over."""

from __future__ import annotations

import shutil
from pathlib import Path

from lab.hosts import Lab
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long


@only_long
def test_a_new_machine_renews_certificates_and_adds_a_member_and_the_old_one_is_refused(
    three_hosts: Lab, tmp_path: Path
) -> None:
    first, second, _ = (host.address for host in three_hosts.hosts)
    old = Site(three_hosts, tmp_path / "old").init(first)
    said = old.run("state", "new-key", str(tmp_path / "key")).stdout
    backup = next(line for line in said.splitlines() if "recovery-key" in line).strip()
    store = f"backup: {{store: 'file://{tmp_path}/store', "
    old.set_sections(f"{backup.replace('backup: {', store)}\n")
    old.apply()
    old.run("backup", "save")

    new = Site(three_hosts, tmp_path / "new")
    shutil.copy(old.file, new.file)
    new.run("state", "take-over", "--decrypt-with", str(tmp_path / "key"))
    new.run("pki", "renew", "--yes")
    new.run("member", "add", "etcd-9", second, "--yes")
    assert new.healthy() and len(new.json_output("status", "-o", "json")["members"]) == 2

    refused = old.run("restart", "--yes", code=3)
    assert "does not manage the cluster any more" in refused.stderr
    old.lab.hosts[0].reboot()  # the note must survive this, so it is not in /run
    assert "any more" in old.run("restart", "--yes", code=3).stderr

    notes = "ls /var/lib/etcdpilot | grep ^prod | xargs"
    hosts = old.lab.hosts[:2]
    assert {host.output_of(notes) for host in hosts} == {"prod.controller prod.generation"}
    new.run("destroy", "--yes-i-mean", "prod")
    assert {host.output_of(notes) for host in hosts} == {""}
