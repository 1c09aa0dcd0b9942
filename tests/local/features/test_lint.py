"""A real etcd starts with the corrected files that `lint` proposes."""

from __future__ import annotations

import shlex
import subprocess
import time
import urllib.request
from contextlib import suppress
from pathlib import Path

import pytest

from etcdpilot.lint.texts import Document
from etcdpilot.model.etcd.versions import Version
from lab.support.etcd_versions import Etcd, usual_lines
from lab.support.local.raw_etcd import free_ports
from tests.unit.features.lint.lint_runs import check, with_suggestions

UNIT = """\
[Service]
EnvironmentFile=/etc/etcd/etcd.env
ExecStart=/usr/local/bin/etcd --name m1 \\
  --datadir {folder}/data \\
  --listen-client-urls=http://127.0.0.1:{client} \\
  --listen-peer-urls=http://127.0.0.1:{peer} \\
  --initial-advertise-peer-urls=http://localhost:{peer}
  --initial-cluster=m2=http://localhost:{peer} \\
  --quota-backend-bytes=2GiB --strict-reconfig-check true \\
  --election-timeout=200 \\
Restart=always
"""
VARIABLES = 'ETCD_NAME="m1"\nETCD_INITIAL_CLUSTER_STATE="new"\n'
CONFIG = """\
name: m1
data-dir: {folder}/data
snapshotcount: 5000
listen-client-urls: http://127.0.0.1:{client}
listen-peer-urls: http://127.0.0.1:{peer}
initial-advertise-peer-urls: http://127.0.0.1:{peer}
initial-cluster: m2=http://127.0.0.1:{peer}
quota-backend-bytes: 2GiB
auto-compaction-retention: 1
grpc-keepalive-min-time: 10s
client-cert-auth: false
"""


@pytest.mark.parametrize("etcd", usual_lines(), ids=str)
@pytest.mark.parametrize("kind", ["unit", "config"])
def test_a_broken_file_starts_after_its_correction(kind: str, etcd: Etcd, tmp_path: Path):
    client, peer = free_ports(2)
    places = {"folder": tmp_path, "client": client, "peer": peer}
    release = (Version.parse(etcd.version),)
    variables: dict[str, str] = {}
    if kind == "unit":
        broken = [Document("etcd.service", UNIT.format(**places)), Document("etcd.env", VARIABLES)]
        unit, file = with_suggestions(broken, release)
        command = unit.text.partition("ExecStart=")[2].partition("\nRestart=on-failure")[0]
        words = shlex.split(command.replace("\\\n", " "))[1:]
        variables = dict(line.replace('"', "").split("=") for line in file.text.splitlines())
    else:
        (config,) = with_suggestions([Document("etcd.conf.yml", CONFIG.format(**places))], release)
        assert check([config], release) == []
        path = tmp_path / "etcd.conf.yml"
        path.write_text(config.text)
        words = [f"--config-file={path}"]
    log = tmp_path / "log"
    with log.open("w") as output:
        process = subprocess.Popen(
            [str(etcd.directory / "etcd"), *words], env=variables, stdout=output, stderr=output
        )
    try:
        assert is_healthy(process, client), log.read_text()[-2000:]
        assert (tmp_path / "data").exists()
    finally:
        process.kill()
        process.wait()


def is_healthy(process: subprocess.Popen[bytes], port: int) -> bool:
    deadline = time.monotonic() + 30
    while process.poll() is None and time.monotonic() < deadline:
        with suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{port}/health") as answer:
            return b"true" in answer.read()
        time.sleep(0.05)
    return False
