"""A real etcd works with each kind of correction that `lint --fix` writes."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from etcdpilot import lint
from etcdpilot.lint.texts import Correction, Document
from etcdpilot.model.etcd.versions import Version
from lab.support.etcd_versions import every_line
from lab.support.extent import LONG, QUICK
from lab.support.local.raw_etcd import Pki, free_ports
from tests.local.features.trial_start import options_of, starts
from tests.unit.features.lint.lint_runs import check, correct

pytestmark = [pytest.mark.no_rotation, pytest.mark.local]

PROBE = """\
apiVersion: v1
spec:
  containers:
  - command: [etcd]
    livenessProbe:
      httpGet:
        path: /health
"""
TLS = "--peer-cert-file=server.pem --peer-key-file=server-key.pem"
# Whether etcd starts before the correction, and what is added to sound files.
CASES = {
    Correction.FLAG_PUNCTUATION: (False, {"unit": "--snapshot_count=5000"}),
    Correction.MISSING_EQUALS: (False, {"unit": "--snapshot-count5000"}),
    Correction.FORMER_NAME_BESIDE_NEW: (
        True,
        {"unit": TLS, "variables": "ETCD_PEER_CA_FILE=ca.pem\nETCD_PEER_TRUSTED_CA_FILE=ca.pem"},
    ),
    Correction.REMOVED_DEFAULT: (False, {"unit": "--debug=false"}),
    Correction.RENAMED_FLAG: (
        False,
        {"unit": "--debug --log-output=stderr --experimental-initial-corrupt-check"},
    ),
    Correction.SEPARATE_BOOLEAN: (False, {"unit": "--pre-vote true"}),
    Correction.VALUE_NOTATION: (False, {"unit": "--quota-backend-bytes=1GiB --pre-vote=yes"}),
    Correction.COMPACTION_MODE: (False, {"config": "auto-compaction-retention: 1h"}),
    Correction.FLAG_AND_VARIABLE: (False, {"variables": "ETCD_NAME=m1"}),
    Correction.REPEATED_FLAG: (True, {"unit": "--name=m1"}),
    Correction.UNUSED_AUTO_TLS: (True, {"unit": f"{TLS} --peer-auto-tls"}),
    Correction.LONG_DASH: (False, {"unit": "\u2013pre-vote"}),
    Correction.COMMENT_IN_VALUE: (False, {"variables": "ETCD_SNAPSHOT_COUNT=5000 # few"}),
    Correction.BACKSLASH: (False, {"unit": "\\\nRestart=on-failure"}),
    Correction.LIVENESS_PATH: (True, {"pod": PROBE}),
}
# 3.5 is the line on which every kind occurs.
RELEASES = [
    each
    for each in every_line()
    if each.version.startswith("3.5.") or (LONG and not each.version.startswith("3.4."))
]


def test_each_kind_has_a_case_and_belongs_to_one_rule():
    sources = "".join(path.read_text() for path in Path(lint.__file__).parent.glob("*.py"))
    assert set(CASES) == set(Correction)
    assert sorted(re.findall(r"\bCorrection\.([A-Z_]+)", sources)) == sorted(Correction.__members__)


def files_with(options, unit="", variables="", config="", pod=""):
    flags = " ".join(f"--{name}={value}" for name, value in options.items())
    if config:
        flags = "--config-file=etcd.yml"
        config += "".join(f"\n{name}: {value}" for name, value in options.items())
    service = f"[Service]\nEnvironmentFile=/etc/etcd.env\nExecStart=/bin/etcd {flags} {unit}"
    texts = {"etcd.service": service, "etcd.env": variables, "etcd.yml": config, "pod.yml": pod}
    return [Document(name, f"{text}\n") for name, text in texts.items()]


def is_healthy_with(files, etcd, folder, port):
    unit, variables, config, pod = (each.text for each in files)
    (folder / "etcd.yml").write_text(config)
    flags = re.search("ExecStart=/bin/etcd(.*)", unit.replace("\\\n", " "))[1]
    environment = dict(re.findall(r"^(\w+)=(.*)", variables, re.MULTILINE))
    path = pod.partition("path: ")[2].strip('"\n') or "/health"
    return starts(etcd, shlex.split(flags), environment, folder, port, path)


@pytest.mark.skipif(QUICK, reason="starts etcd 28 times")
@pytest.mark.parametrize("etcd", RELEASES, ids=str)
@pytest.mark.parametrize("kind", Correction, ids=lambda kind: kind.name)
def test_etcd_works_after_the_correction(kind, etcd, tmp_path):
    release = Version.parse(etcd.version)
    if kind is Correction.COMPACTION_MODE and release.line > (3, 5):
        pytest.skip("the mode has a default")
    Pki(tmp_path)
    client, peer = free_ports(2)
    timers = "heartbeat-interval=20 election-timeout=100"
    options = options_of(timers, data="data", client=client, peer=peer)
    worked, additions = CASES[kind]
    before = files_with(options, **additions)
    assert {each.correction for each in check(before, (release,))} == {kind}
    after = correct(before, (release,))
    assert check(after, (release,)) == []
    assert is_healthy_with(before, etcd, tmp_path, client) == worked
    assert is_healthy_with(after, etcd, tmp_path, client), (tmp_path / "log").read_text()[-2000:]


@pytest.mark.parametrize("wrapper", ["/usr/bin/sudo -u etcd", "/usr/bin/env -u ETCD_DATA_DIR", ""])
def test_a_flag_stays_if_a_wrapper_may_keep_its_variable_from_etcd(folder, wrapper):
    unit = folder.path / "etcd.service"
    start = f"ExecStart={wrapper} /usr/bin/etcd --data-dir ${{ETCD_DATA_DIR}}"
    unit.write_text(f"[Service]\nEnvironment=ETCD_DATA_DIR=/srv/etcd\n{start}\n")
    folder.run("lint", "--fix", "--yes", unit.name, code=None)
    assert ("--data-dir" in unit.read_text()) is bool(wrapper)
