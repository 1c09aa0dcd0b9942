"""Three hosts are wiped, and the shared state and the first store are lost with them."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from pathlib import Path

from etcdpilot.state.sealed_copy import new_key
from lab.hosts import Lab
from lab.hosts.installations.own_cluster import ETCD, ETCDPILOT, Site, bring_programs
from lab.support.extent import only_long
from lab.support.waits import until


@only_long
def test_the_advised_restore_brings_back_all_writes_for_a_client_with_its_old_certificate(
    three_hosts: Lab, tmp_path: Path
) -> None:
    (private, public), lost, second = new_key(), tmp_path / "lost", tmp_path / "second"
    (key := tmp_path / "key").write_text(private)
    unlocked = {"env": {"ETCDPILOT_DECRYPT_WITH": str(key)}}
    old = Site(three_hosts, tmp_path / "old").init()
    old.set_sections(
        f"state: {{store: {lost}/state, encrypt-to: [{public}]}}\n"
        f"backup: {{store: {lost}/backups, copy: {{store: {second}}}, "
        f"recovery-key: {public}, encrypt-to: [{public}]}}\n"
    )
    old.run("state", "share", "--yes", **unlocked)
    old.apply(**unlocked)
    old.run("pki", "client", "web", "--out", str(client := tmp_path / "client"), **unlocked)
    signer = re.search(r"signed-by: \[.*\]", old.run("backup", "save", **unlocked).stderr)[0]
    old.edit(("recovery-key", f"{signer}, recovery-key"))

    def etcdctl(*words: str) -> str:
        login = (f"--cacert={client}/ca.crt", f"--cert={client}/web.crt", f"--key={client}/web.key")
        endpoint = f"--endpoints=https://{three_hosts.hosts[1].address}:2379"
        argv = three_hosts.controller_argv([ETCD.directory / "etcdctl", endpoint, *login, *words])
        return subprocess.check_output(argv, text=True)

    with three_hosts.start([ETCDPILOT, "backup", "stream"], cwd=old.folder, **unlocked) as recorder:
        try:
            until(lambda: list(second.glob("prod.stream/*/*")), 180)
            for number in range(10):
                etcdctl("put", f"/app/{number}", f"value-{number}")
            last = ("kv", "get", "/app/9", "--at", "latest", "--store", str(second))
            until(lambda: "value-9" in old.run(*last, code=None, **unlocked).stdout, 180)
        finally:
            recorder.terminate()
    written = etcdctl("get", "--prefix", "/app/")

    three_hosts.clean(3)
    bring_programs(three_hosts.hosts, ETCD)
    shutil.rmtree(lost)
    new = Site(three_hosts, tmp_path / "new").write(old.file.read_text())
    step = json.loads(new.run("doctor", "-o", "json", code=1).stdout)["next_step"]
    advice = re.search("restore --at .*", step["remedy"])[0]
    refusal = new.run(*advice.replace("FILE", str(key)).split(), "--yes-i-mean", "prod", code=3)
    assert "BAK-017" in refusal.stderr  # the first store might only be unmounted
    advice = re.search("restore .* --revision .*", refusal.stderr)[0]
    new.run(*advice.split(), "--yes-i-mean", "prod")
    assert etcdctl("get", "--prefix", "/app/") == written and written.count("value") == 10
    new.run("plan", "--exit-code", **unlocked)
