"""The kernel kills etcd at the memory limit of its container, and the printed advice ends that."""

import re
import shlex

import pytest

from lab.hosts.engine_image import why_no_engines
from lab.hosts.installations.containers import APP, CLOSED, IMAGE, booted, site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.host_option import lines_of
from tests.hosts.printed_remedies import edit_files

__all__ = ["booted", "site"]
WHY_NOT = why_no_engines()
pytestmark = [pytest.mark.skipif(bool(WHY_NOT), reason=str(WHY_NOT)), pytest.mark.timeout(900)]

SCRIPT, UNIT = "/usr/local/bin/etcd", "/etc/systemd/system/etcd.service"


def exhaust_memory(site, engine):
    """Write until the kills are an error, and return that finding."""
    put = f"head -c 1000000 /dev/zero | timeout 20 {engine} exec -i etcd etcdctl put /big"

    def error():
        site.run(f"for n in $(seq 20); do {put} || break; done")
        first = site.first_finding(over_ssh=True)
        print(first)
        return first["severity"] in ("error", "critical") and "64 MiB" in first["what"] and first

    return until(error, 400)


def assert_cured(site, finding, engine):
    for line in lines_of(finding):
        site.run(line)
    site.wait_for_keys("etcd", engine=engine)
    assert "OOM" not in site.pilot("doctor", over_ssh=True).stdout


@only_long
def test_the_limit_of_a_compose_service_is_named_and_removed(site):
    limited = CLOSED.replace("    restart:", "    mem_limit: 64m\n    restart:")
    site.compose(limited.replace("4194304", "0"), "etcd")
    finding = exhaust_memory(site, "docker")

    edit_files(finding, site.host)

    assert_cured(site, finding, "docker")


@only_long
@pytest.mark.parametrize("engine", ["docker", "podman"])
def test_the_limit_in_the_script_of_a_unit_is_named_and_raised(site, engine, request):
    restart = "--restart=on-failure:5" if engine == "docker" else "--rm"
    script = (
        f"#!/bin/bash\n/usr/bin/{engine} run --name=etcd --net=host {restart} \\\n  --memory=64M \\\n"
        f'  -v {APP}/etcd:/data {IMAGE} /usr/local/bin/etcd --name one --data-dir /data "$@"\n'
    )
    unit = (
        f"[Service]\nRestart=always\nRestartSec=5\nExecStartPre=-/usr/bin/{engine} rm -f etcd\n"
        f"ExecStart={SCRIPT}\nExecStop=/usr/bin/{engine} stop etcd\n"
    )
    site.run(f"printf %s {shlex.quote(script)} >{SCRIPT}; printf %s {shlex.quote(unit)} >{UNIT}")
    request.addfinalizer(lambda: site.run(f"systemctl stop etcd; rm {SCRIPT} {UNIT}"))
    if engine == "podman":
        site.run(f"docker save {IMAGE} | podman load")
    site.run(f"mkdir etcd; chmod +x {SCRIPT}; systemctl daemon-reload; systemctl start etcd")
    site.fill("etcd", engine=engine)
    finding = exhaust_memory(site, engine)
    assert SCRIPT in finding["what"]

    script = script.replace("64M", "12M")  # now it is killed at each start
    site.run(f"printf %s {shlex.quote(script)} >{SCRIPT}; systemctl restart etcd")
    until(lambda: int(site.host.show("etcd", "NRestarts")) > 2, 300)
    finding = site.first_finding(over_ssh=True)
    given_up = site.pilot("repair --yes", code=1, over_ssh=True)
    print(given_up.stdout, given_up.stderr)
    assert "12 MiB" in finding["what"] and "12 MiB" in given_up.stdout

    old, new = re.findall(r"(?m)^    [-+] (.*)", finding["remedy"])
    site.run(f"printf %s {shlex.quote(script.replace(old, new))} >{SCRIPT}")

    assert_cured(site, finding, engine)
