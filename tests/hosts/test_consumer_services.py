"""What systemd makes of the settings that etcdpilot has edited, and whether the checks can tell a
service that reaches etcd from one that only runs."""

from __future__ import annotations

import re
from copy import replace
from pathlib import Path

import pytest

from etcdpilot.model.spec.consumers import ConsumerSpec, Program
from etcdpilot.model.spec.logins import HostKeys, Ssh
from etcdpilot.rendering.consumer_commands import check_command
from etcdpilot.rendering.consumer_connections import ConsumerAccess
from etcdpilot.rendering.consumer_settings import with_settings
from lab.hosts import Lab
from lab.hosts.host import Host
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.support.coredns import NO_COREDNS, PROGRAM

ACCESS = ConsumerAccess(("https://a:2379", "https://b:2379"), "/ca.crt", "/own.crt", "/own.key")
SERVERS = "--etcd-servers=http://old:2379"
# Prints its arguments, and the variables that flannel reads, as flags.
PRINTER = """\
printf '%s\\n' "$@"
env | sed -n 's/^FLANNELD_ETCD_\\([A-Z]*\\)/--etcd-\\L\\1/p'
"""
FROM_FILE = "EnvironmentFile=/run/case-{}.env\nExecStart=/bin/sh /run/printer $OPTS"
PRINT = "ExecStart=/bin/sh /run/printer"
ENVIRONMENT_FILES = (
    f'OPTS="--v=2 {SERVERS}"\n',
    f'OPTS="{SERVERS} --v=2"\n',
    f"OPTS='--v=2 {SERVERS}'",
    f'OPTS="{SERVERS}"\r\n',
    f"OPTS={SERVERS}\n",
    f"OPTS={SERVERS} --v=2\n",
    f'OPTS="--v=2 \\\n  {SERVERS}"\n',
    f'OPTS="--v=2 \\\n{SERVERS} \\\n--profiling=false"\n',
    f'OPTS="--v=2\n  {SERVERS}"\n',
    f'OPTS="\n  {SERVERS}\n  --v=2\n"\n',
    'OPTS="--v=2 --etcd-servers http://old:2379"\n',
    'OPTS="--v=2 --etcd-servers=\\"http://old:2379\\""\n',
    f'OPTS="{SERVERS} --etcd-cafile="\n; OPTS="--etcd-servers=http://older:2379"\n',
    'FLANNELD_ETCD_ENDPOINTS="http://old:2379"\nFLANNELD_ETCD_CAFILE=""\nOPTS=--v=2\n',
    "OPTS=--v=2\nFLANNELD_ETCD_ENDPOINTS=http://old:2379",
)
UNITS = (
    f"{PRINT} --v=2 {SERVERS}",
    f"{PRINT} \\\n  --v=2 \\\n# the members\n  {SERVERS}",
    f'{PRINT} "{SERVERS}" --v=2',
    f'{PRINT} --etcd-servers="http://old:2379" --v=2',
    f'Environment="OPTS=--v=2 {SERVERS}"\n{PRINT} $OPTS',
    f'Environment="OPTS={SERVERS}"\n{PRINT} $OPTS',
    f"Environment=A=b OPTS={SERVERS} C=d\n{PRINT} $OPTS",
    f'Environment="FLANNELD_ETCD_ENDPOINTS=http://old:2379"\n{PRINT}',
    f"Environment=FLANNELD_ETCD_ENDPOINTS=http://old:2379\n{PRINT}",
)
# As in the package of Red Hat, whose unit passes on only the endpoints.
SYSCONFIG = 'FLANNEL_ETCD_ENDPOINTS="http://old:2379"\n'
PACKAGED = f"{FROM_FILE} --etcd-endpoints=${{{{FLANNEL_ETCD_ENDPOINTS}}}}"


def options_given(host: Host, unit: str, file: str) -> list[str]:
    """The options that a program gets from systemd."""
    number = len(list((host.root / "run").glob("case-*.env")))
    (host.root / f"run/case-{number}.env").write_bytes(file.encode())
    start = f"[Service]\nType=oneshot\nStandardOutput=file:/run/case-{number}.out\n"
    text = start + (unit.format(number) if file else unit) + "\n"
    (host.root / f"run/systemd/system/case-{number}.service").write_text(text)
    host.run(f"systemctl start case-{number}")
    printed = (host.root / f"run/case-{number}.out").read_text()
    return sorted(filter(None, re.sub(r"(--etcd-\w+)\n", r"\1=", printed).splitlines()))


def test_systemd_gives_a_program_the_new_options_and_all_its_others(lab: Lab) -> None:
    lab.clean(1)
    (host,) = lab.hosts
    (host.root / "run/printer").write_text(PRINTER)
    cases = [(FROM_FILE, file) for file in ENVIRONMENT_FILES] + [(unit, "") for unit in UNITS]
    for unit, file in (*cases, (PACKAGED, SYSCONFIG)):
        is_flannel = "FLANNEL" in unit + file
        program = Program.FLANNEL if is_flannel else Program.KUBE_APISERVER
        changed = with_settings(program, file or unit, ACCESS)
        others = [each for each in options_given(host, unit, file) if "--etcd-" not in each]
        given = options_given(host, *((unit, changed) if file else (changed, "")))
        ours = [
            f"--etcd-{'endpoints' if is_flannel else 'servers'}=https://a:2379,https://b:2379",
            "--etcd-cafile=/ca.crt",
            "--etcd-certfile=/own.crt",
            "--etcd-keyfile=/own.key",
        ]
        assert given == sorted((*others, *ours)), changed
        assert with_settings(program, changed, ACCESS) == changed


COREFILE = """\
example.org {
    etcd {
        path /skydns
        endpoint http://127.0.0.1:1
    }
}
"""
COREDNS = ConsumerSpec(
    "coredns", Program.COREDNS, "", Ssh("", 22, "", HostKeys.STRICT, ""), "coredns", "", "", ""
)


@only_long
@pytest.mark.skipif(not PROGRAM.exists(), reason=NO_COREDNS)
@pytest.mark.timeout(300)
def test_a_service_that_runs_but_does_not_reach_etcd_fails_its_check(
    lab: Lab, tmp_path: Path
) -> None:
    """APISIX and flannel do not run here. CoreDNS stands for them, with their settings."""
    lab.clean(1)
    (host,) = lab.hosts
    host.put(PROGRAM, "/usr/bin/coredns", 0o755)
    host.run("mkdir /etc/coredns")
    host.write_offline("etc/coredns/Corefile", COREFILE)
    unit = "[Service]\nExecStart=/usr/bin/coredns -conf /etc/coredns/Corefile\n"
    host.write_offline("etc/systemd/system/coredns.service", unit)
    host.run("systemctl daemon-reload && systemctl start coredns")
    site = Site(lab, tmp_path / "site").init()
    listed = f"consumers:\n  - {{program: coredns, hosts: [{host.address}]}}\n"
    site.write(f"{site.file.read_text()}\n{listed}")
    assert "] update coredns on" in site.apply()
    corefile, url = host.read("/etc/coredns/Corefile"), f"https://{host.address}:2379"

    def why_not(program: Program, settings: str, since: int = 0) -> str:
        check = check_command(replace(COREDNS, program=program), settings)
        done = host.run(f"SINCE={since}\n{check}", check=False)
        return (done.stdout or "it fails") if done.returncode else ""

    flannel = f"--etcd-endpoints={url}"
    assert "no lasting connection" in why_not(Program.FLANNEL, flannel.replace("2379", "2479"))
    host.run("mkdir /run/flannel && touch -d @1000 /run/flannel/subnet.env")
    assert "has not got its subnet" in why_not(Program.FLANNEL, flannel, since=2000)
    apisix = f"deployment: {{etcd: {{host: ['{url}']}}}}"
    assert "workers of APISIX have no" in why_not(Program.APISIX, apisix)  # it has no workers
    as_worker = unit.replace("=/usr/bin/coredns", '=@/usr/bin/coredns "nginx: worker process"')
    host.write_offline("etc/systemd/system/coredns.service", as_worker)
    host.run("systemctl daemon-reload && systemctl restart coredns")
    until(lambda: not why_not(Program.APISIX, apisix), 60)

    host.run("cp /etc/ssl/certs/ca-certificates.crt /etc/coredns/etcd/ca.crt")
    host.run("systemctl restart coredns")
    until(lambda: ":53 " in host.output_of("ss -ulnp"))
    assert "cannot answer from etcd" in why_not(Program.COREDNS, corefile)
    assert "no lasting connection" in why_not(Program.FLANNEL, flannel)
    assert host.show("coredns", "ActiveState") == "active"
