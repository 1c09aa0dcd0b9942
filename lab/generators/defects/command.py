"""Plants each defect of lab/defects.toml in a temporary copy of src, and runs its test as CI does.

The exit code is 1 if a defect survives, or if its text or its test is gone.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

from lab.support.paths import ROOT

TABLE = ROOT / "lab" / "defects.toml"


@dataclass(frozen=True)
class Defect:
    """A wrong line in a file below src/etcdpilot, and the test that must fail for it."""

    name: str
    file: str
    original: str
    replacement: str
    test: str


def read_defects(table: Path) -> list[Defect]:
    rows = tomllib.loads(table.read_text())
    return [Defect(name, **row) for name, row in rows.items()]


def run_test(test: str, folder: Path) -> tuple[str, str]:
    """Run a test against the copy in `folder`, and return its outcome and the output of pytest."""
    environment = dict(os.environ, PYTHONPATH=str(folder / "src"))
    environment["ETCDPILOT_LONG"] = environment["ETCDPILOT_FULL"] = "0"
    environment["ETCDPILOT_QUICK"] = "1" if test.startswith("tests/unit/") else "0"
    # Otherwise a random test would first try the examples that have failed in earlier runs.
    environment["HYPOTHESIS_STORAGE_DIRECTORY"] = str(folder / "hypothesis")
    report = folder / "report.xml"
    options = ["-qx", f"--junitxml={report}", f"--basetemp={folder / 'tmp'}"]
    pytest = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *options, test]
    run = subprocess.run(pytest, cwd=ROOT, env=environment, capture_output=True, text=True)
    output = run.stdout + run.stderr
    if run.returncode not in (0, 1) or not report.exists():
        return "not run", output
    cases = ElementTree.parse(report).findall(".//testcase")
    if any(case.find("failure") is not None for case in cases):
        return "failed", output
    if run.returncode or all(case.find("skipped") is not None for case in cases):
        return "not run", output
    return "passed", output


def why_not_caught(defect: Defect, folder: Path) -> str | None:
    """Return None if the test passes without the defect and fails with it, and else the reason."""
    shutil.copytree(ROOT / "src", folder / "src")
    file = folder / "src" / "etcdpilot" / defect.file
    text = file.read_text() if file.exists() else ""
    if text.count(defect.original) != 1:
        return f"{defect.file} must have this text exactly once: {defect.original}"
    outcome, output = run_test(defect.test, folder)
    if outcome != "passed":
        return f"without the defect, {defect.test}: {outcome}\n{output}"
    file.write_text(text.replace(defect.original, defect.replacement))
    outcome, output = run_test(defect.test, folder)
    if outcome != "failed":
        return f"with the defect, {defect.test}: {outcome}\n{output}"
    return None


def command() -> int:
    parser = argparse.ArgumentParser(prog="lab/bin/defects", description=__doc__)
    parser.add_argument("table", nargs="?", type=Path, default=TABLE, help="another table")
    defects = read_defects(parser.parse_args().table)
    caught = 0
    for defect in defects:
        with tempfile.TemporaryDirectory(prefix="defect-") as folder:
            reason = why_not_caught(defect, Path(folder))
        if reason is None:
            caught += 1
            print(f"caught: {defect.name}", flush=True)
        else:
            print(f"NOT CAUGHT: {defect.name}: {reason}", flush=True)
    print(f"{caught} of {len(defects)} defects were caught.")
    return 0 if caught == len(defects) else 1
