"""Finds why a container has exited if etcd has not logged that: the engine and scripts fail too."""

import re
from itertools import takewhile

from etcdpilot.model.edits import shown_line
from etcdpilot.model.reports.starts import Crash, StartFault
from etcdpilot.model.sentences import clean
from etcdpilot.model.spec.containers import TAKEN_PORT
from etcdpilot.observing.starts.log_endings import MORE_MEMORY, SHOWN

# A stop, a kill, or a reboot of the host.
OF_STOPS = ("0", "130", "137", "143", "255")
OF_ETCD = re.compile(r'\{"level":"info"|\S+ \S+ [INW] \| |raft20|\S+\tinfo\t|\t/?\S+\.(go|s):\d')
COLOUR = re.compile(r"\x1b\[[\d;]*m")
QUOTED_LINES = 3


def container_crash(state: str, log: str, logged: Crash | None) -> Crash | None:
    """`state` has the exit code, the number of restarts, OOMKilled, and the engine's error."""
    if not (fields := re.match(r"(-?\d+) (\d+) (true|false) ?(.*)", state)):
        return logged
    code, restarts, is_out_of_memory, error = fields.groups()
    if port := TAKEN_PORT.search(error):
        return Crash("", StartFault.PORT, f"its published port {port[1]} is in use on the host")
    if error:
        return Crash("", StartFault.OTHER, f"its engine cannot run it: {clean(error[-SHOWN:])}")
    if is_out_of_memory == "true" and code != "0":
        sentence = f"it runs out of memory, and exits with code {code}"
        return Crash("", StartFault.KILLED, sentence, general_todo=MORE_MEMORY)
    is_between_crashes = code == "0" and int(restarts) > 1
    if logged or (code in OF_STOPS and not is_between_crashes):
        return logged
    last = COLOUR.sub("", log).splitlines()[-QUOTED_LINES:]
    of_script = [*takewhile(lambda line: not OF_ETCD.match(line), reversed(last))]
    if last and all(line.startswith("{") for line in of_script):
        return None
    how = "exits" if is_between_crashes else f"exits with code {code}"
    lines = " | ".join(
        clean(shown_line(line)[:SHOWN]) for line in dict.fromkeys(reversed(of_script))
    )
    return Crash(lines, sentence=f"its container {how} before etcd starts")
