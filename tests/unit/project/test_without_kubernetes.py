"""An installation without the extra `kubernetes`, in a process that cannot import its libraries."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

PROGRAM = """
import contextlib, importlib, io, json, pkgutil, sys
sys.modules["wsproto"] = None
import etcdpilot
from etcdpilot.cli.main import run_command

def run(line):
    sys.argv, said = ["etcdpilot", *line.split()], io.StringIO()
    with contextlib.redirect_stdout(said), contextlib.redirect_stderr(said):
        return run_command(), said.getvalue()

open("cluster.yaml", "w").write(run("init --namespace etcd --etcd-version 3.6.18")[1])
results, failed = {line: run(line) for line in json.load(sys.stdin)}, []
for each in pkgutil.walk_packages(etcdpilot.__path__, "etcdpilot."):
    try:
        importlib.import_module(each.name)
    except ImportError:
        failed.append(each.name)
print(json.dumps([results, failed]))
"""
WORKING = (
    "--help",
    "schema",
    "operator manifests --image a/b:1",
    "init 10.0.0.1 --etcd-version 3.6.18",
)
NEEDING = (
    *("status", "doctor", "apply --yes", "status --pods a/b", "doctor -f etcdcluster/a/b"),
    *("migrate --pods a/b -f new.yaml", "operator run", "operator approve a/b"),
)


def test_only_what_talks_to_kubernetes_needs_the_extra_and_says_so(tmp_path: Path) -> None:
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM],
        input=json.dumps((*WORKING, *NEEDING)),
        cwd=tmp_path,
        env={"HOME": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    results, failed = json.loads(done.stdout)
    assert failed == ["etcdpilot.kube.websocket_channels"]
    for line in WORKING:
        assert results[line][0] == 0, results[line]
    for line in NEEDING:
        code, said = results[line]
        assert code == 2 and "etcdpilot[kubernetes]" in said, (line, said)
