"""Runs commands with `--host`, and reads their findings."""

import json
import shlex
import sys
from pathlib import Path

from lab.support.forking import ETCDPILOT
from lab.support.waits import until
from tests.support.stable_screens import OF_A_BUSY_MACHINE

ROOT = Path(__file__).parents[2]


def selecting(hosts, user=""):
    return "--host", ",".join(user + host.address for host in hosts)


def wait_until_healthy(site, hosts):
    until(lambda: site.run("status", *selecting(hosts), code=None).returncode == 0, 120)


def problems(printed):
    found = json.loads(printed)["findings"]
    return [x for x in found if x["severity"] != "info" and x["rule"] not in OF_A_BUSY_MACHINE]


def problems_over_ssh(site, hosts):
    return problems(site.run("doctor", *selecting(hosts), "-o", "json", code=None).stdout)


def run_there(host, *words):
    if host.run(f"test -x {ETCDPILOT}", check=False).returncode:
        host.share(Path(sys.base_prefix), ROOT, Path(sys.prefix))
        for library in Path("/usr/lib").glob("*/libsqlite3.so.0"):  # a salvage needs it
            host.put(library, str(library))
    return host.run(f"cd /root; {shlex.join((str(ETCDPILOT), *words))}", check=False)


def lines_of(finding):
    return [each["line"] for each in finding["commands"]]
