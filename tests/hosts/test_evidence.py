"""`doctor` shows the evidence of faults for which it has no rule, on real hosts."""

import json

import pytest

from lab.hosts.installations.field_layouts import SUPERVISORD
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.broken_cluster import USUAL, Broken
from tests.hosts.host_option import selecting
from tests.support.stable_screens import SLOW_MEMBER

pytestmark = pytest.mark.timeout(600)
DROP_IN = "/etc/systemd/system/etcd.service.d/vault.conf"
FETCHES_KEYS = (
    "[Service]\nEnvironment=VAULT_TOKEN=hush\nLimitNOFILE=4242\n"
    "ExecStartPre=/bin/sh -c 'echo using VAULT_TOKEN=$VAULT_TOKEN; "
    "echo vault.internal is sealed; echo See vault --help.; "
    "set -x; true user add root:hush; echo hush | true http://a:hush@b; exit 3'\n"
)
# A member of another cluster calls twice a second, for half a minute.
CALLS_PEER_PORT = r"""
for n in $(seq 60); do
    printf 'POST /raft HTTP/1.0\r\nX-Server-Version: 3.5.0\r\nX-Min-Cluster-Version: 3.0.0\r\n\r\n' \
        >/dev/tcp/{}/2380
    sleep .5
done
"""
JOINS = "[Service]\nExecStart=/bin/sh -c 'echo the token of the server is wrong; exit 1'\n"


def doctor(site, *words):
    done = site.run("doctor", *selecting(site.hosts), *words, code=1)
    print(done.stdout)
    return done.stdout


def test_an_unknown_fault_shows_its_lines_what_has_changed_and_what_differs(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, USUAL)
    host = site.hosts[1]
    host.run(f"systemctl stop etcd; mkdir -p $(dirname {DROP_IN})")
    host.write_offline(DROP_IN, FETCHES_KEYS)
    host.run("systemctl daemon-reload; systemctl start etcd", check=False)

    said = doctor(site)
    evidence = SLOW_MEMBER.sub("", said).partition("Evidence of ")[2]
    assert "vault.internal is sealed" in evidence and "Evidence of" not in evidence
    assert f"Changed  {DROP_IN}" in evidence and "LimitNOFILE is 4242" in evidence
    assert "Does it serve?" not in said

    works = site.hosts[0]
    works.write_offline("/root/stranger", CALLS_PEER_PORT.format(works.address))
    works.run("systemd-run --unit stranger bash /root/stranger")
    block = json.loads(doctor(site, "-o", "json"))["evidence"][0]
    assert block["command"][0].endswith("/etcd") and block["log"]["longer"]
    assert len(block["data"]["members"]) == 3 and block["data"]["last_index"]

    until(lambda: works.output_of("journalctl -u etcd").count("cluster ID mismatch") > 10, 30)
    details = doctor(site, "--details")
    works.run("systemctl stop stranger", check=False)
    assert "hush" not in json.dumps(block) + evidence + details
    warned = details.partition(f"Evidence of {site.named(1)}:")[2]
    assert all(x in warned for x in ("cluster ID mismatch", "3 members", "Changed  /", " times]"))


@only_long
def test_a_failed_unit_that_only_looks_like_etcd_is_shown(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, USUAL)
    host = site.hosts[2]
    host.run(f"systemctl disable --now etcd; rm -r {USUAL.unit} {USUAL.data}")
    host.write_offline("/etc/systemd/system/k3s.service", JOINS)
    host.run("systemctl daemon-reload; systemctl start k3s", check=False)
    until(lambda: host.show("k3s", "ActiveState") == "failed", 30)

    alone = site.run("doctor", *selecting([host]), code=2).stderr
    for said in (doctor(site), alone):
        assert "k3s.service" in said and "the token of the server is wrong" in said


@only_long
def test_a_supervisord_that_cannot_start_is_quoted(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, SUPERVISORD)
    host = site.hosts[0]
    other = "[program:app]\ncommand=/bin/true\nstdout_logfile=/var/log/gone/app.log\n"
    host.write_offline("/etc/supervisor/conf.d/app.conf", other)
    host.run("systemctl restart supervisor", check=False)
    until(lambda: host.show("supervisor", "Result") != "success", 30)

    said = doctor(site)
    assert "supervisord is not running" in said and "/var/log/gone" in said
    assert "systemctl restart supervisor.service" in said and "supervisorctl" not in said

    host.run("rm /etc/supervisor/conf.d/app.conf; systemctl reset-failed")
    host.run("systemctl restart supervisor.service")
    until(lambda: site.run("doctor", *selecting(site.hosts), code=None).returncode == 0, 30)
