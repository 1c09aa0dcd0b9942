"""Minimal hosts lack SQLite's library, which only a salvage needs."""

import subprocess
import sys


def test_the_next_step_of_doctor_needs_no_sqlite():
    code = "import sys, etcdpilot.workflows.repair.foreign.service_repair; print('sqlite3' in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "False\n"
