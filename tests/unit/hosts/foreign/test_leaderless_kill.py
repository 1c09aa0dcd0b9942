"""Each script that kills a leaderless unit spares one that could react to the kill."""

import subprocess
import sys
from pathlib import Path

import pytest

from etcdpilot.hosts.foreign.foreign_member import KILL_UNIT
from etcdpilot.hosts.ssh import STOP_AT_ONCE

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")

# The shell itself is the main process. The functions print what would be changed.
SYSTEMD = r"""
printf etcd >/proc/$$/comm
logger() { cat >/dev/null; }
kill() { echo kill; }
systemctl() {
    case $* in
    *MainPID*) echo MainPID=$$ ;;
    show*) for word; do grep -e "^$word=" properties; done ;;
    *stop*) echo stop ;;
    esac
}
"""
REACTIONS = {
    "OnFailure": "fence.service",
    "FailureAction": "reboot",
    "ExecStop": "{ path=/bin/drain }",
    "ExecStopPost": "{ path=/bin/fence }",
}


@pytest.mark.parametrize("script", [KILL_UNIT, STOP_AT_ONCE], ids=["foreign", "own"])
@pytest.mark.parametrize("reaction", ["", *REACTIONS])
def test_only_a_unit_without_a_reaction_is_killed(script, reaction, tmp_path: Path):
    properties = {"OnFailure": "", "FailureAction": "none"}
    if reaction:
        properties[reaction] = REACTIONS[reaction]
    (tmp_path / "properties").write_text("".join(f"{x}={y}\n" for x, y in properties.items()))

    words = ["sh", "-c", SYSTEMD + script, "sh", "etcd.service"]
    done = subprocess.check_output(words, cwd=tmp_path, text=True).split()

    assert done == (["stop", "stop"] if reaction else ["stop", "kill", "stop"])
