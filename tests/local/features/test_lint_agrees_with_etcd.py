"""`lint` reports an error for the options with which a real etcd does not start, and for no others.
The few errors with which it starts, and then does harm, never say that it stops."""

from __future__ import annotations

import re
import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest

from etcdpilot.lint.texts import Document
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.findings import Severity
from lab.support.etcd_versions import usual_lines
from lab.support.extent import LONG, some
from lab.support.local.raw_etcd import free_ports
from tests.local.features.trial_start import options_of, starts
from tests.unit.features.lint.lint_runs import check

pytestmark = [pytest.mark.no_rotation, pytest.mark.local]

# What differs from GOOD. An option without a value is left out.
ALWAYS = ["", "advertise-client-urls", "discovery-fallback=proxy"]
CHANGES = """
initial-cluster | initial-advertise-peer-urls | name | name=m2 | name initial-cluster
initial-cluster=m1=http://127.0.0.1:{peer},m2=http://127.0.0.1:{peer}
initial-cluster=m1=http://127.0.0.1:1 | initial-cluster=http://127.0.0.1:{peer}
initial-cluster=m1=127.0.0.1:{peer} | initial-cluster-state=New | initial-cluster-state=fresh
listen-client-urls=127.0.0.1:{client} | listen-client-urls=http://127.0.0.1:{client}/
listen-client-urls=https://127.0.0.1:{client} | listen-peer-urls=http://m1.invalid:{peer}
advertise-client-urls=http://127.0.0.1 | advertise-client-urls=http://0.0.0.0:{client}
advertise-client-urls=https://127.0.0.1:{client}
heartbeat-intervl=100 | heartbeat-interval=100ms | heartbeat-interval=0 | heartbeat-interval=300
election-timeout=60000 | election-timeout=499 | election-timeout=500
quota-backend-bytes=8GiB | quota-backend-bytes=8_000_000 | quota-backend-bytes=0x1000000
max-concurrent-streams=0 | snapshot-count=09 | cipher-suites=TLS_AES_128_GCM_SHA256
quota-backend-bytes=-5 | quota-backend-bytes=8 | snapshot-count=-1 | snapshot-count=1e4
max-txn-ops=+128 | bcrypt-cost=2 | auth-token-ttl=5m | max-wals=0
auto-compaction-retention=1 | auto-compaction-retention=1h | auto-compaction-retention=1d
auto-compaction-mode=revision auto-compaction-retention=1h | auto-compaction-mode=hourly
auto-compaction-mode=hourly auto-compaction-retention=1h
grpc-keepalive-interval=2h | grpc-keepalive-interval=7200 | grpc-keepalive-interval=1d
pre-vote=yes | pre-vote=True | pre-vote=1 | pre-vote=enabled | enable-v2=true | debug=true
log-level=warning | log-level=INFO | log-outputs=stderr | logger=capnslog | logger=zap
metrics=all | cors=example.com | cors=https://example.com | cipher-suites=TLS_NONE
tls-min-version=1.2 | feature-gates=Unknown=true | experimental-initial-corrupt-check=true
"""
CASES = [case.strip() for case in re.split(r"[|\n]", CHANGES.strip())]
SAYS_THAT_IT_STOPS = re.compile(r"stops|does not start|not accept|accepts")
# etcd starts, but others cannot reach it, or it never compacts.
HARMFUL = (
    "advertise-client-urls=http://0.0.0.0:{client}",
    "advertise-client-urls=https://127.0.0.1:{client}",
    "auto-compaction-mode=revision auto-compaction-retention=1h",
)


def written(form, options, folder):
    """The file for `lint`, and the arguments and variables for etcd."""
    if form == "configuration file":
        text = "".join(f"{name}: {value}\n" for name, value in options.items())
        (folder / "etcd.yml").write_text(text)
        return Document("etcd.yml", text), [f"--config-file={folder}/etcd.yml"], {}
    if form == "flags":
        flags = [f"--{name}={value}" for name, value in options.items()]
        return Document("start.sh", shlex.join(["etcd", *flags])), flags, {}
    variables = {f"ETCD_{name.upper().replace('-', '_')}": x for name, x in options.items()}
    lines = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
    return Document("start.sh", f"#!/bin/sh\n{lines}etcd\n"), [], variables


def disagreement(etcd, form, case, folder, ports):
    folder.mkdir()
    options = options_of(case, data=folder / "data", client=ports[0], peer=ports[1])
    document, arguments, variables = written(form, options, folder)
    found = check([document], (Version.parse(etcd.version),))
    errors = [f"{x.option} {x.what}. {x.why}" for x in found if x.severity is Severity.ERROR]
    if not starts(etcd, arguments, variables, folder, ports[0]):
        log = (folder / "log").read_text()
        return "" if errors else f"{case}: no error, but etcd stops: {log[-400:]!r}"
    if case in HARMFUL:
        errors = [each for each in errors if SAYS_THAT_IT_STOPS.search(each)]
    return f"{case}: etcd starts, but: {errors}" if errors else ""


@pytest.mark.timeout(1200 if LONG else 300)
@pytest.mark.parametrize("etcd", usual_lines(), ids=str)
@pytest.mark.parametrize(
    ("place", "form"), list(enumerate(["flags", "variables", "configuration file"]))
)
def test_lint_reports_an_error_exactly_if_etcd_does_not_start(place, form, etcd, tmp_path):
    cases = [*ALWAYS, *some(CASES, place)]
    ports = free_ports(2 * len(cases))

    def compare(number):
        own = ports[2 * number : 2 * number + 2]
        return disagreement(etcd, form, cases[number], tmp_path / str(number), own)

    with ThreadPoolExecutor(4) as pool:
        found = list(filter(None, pool.map(compare, range(len(cases)))))
    assert not found, "\n".join(found)
