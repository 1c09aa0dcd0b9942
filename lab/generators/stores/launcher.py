"""Runs a command for `real.py`: launcher.py SECONDS_BACK KILLED_AT CAPACITIES PID_FILE WORD...

The clock is set back, and the process gets SIGKILL at the sync with the number KILLED_AT.
CAPACITIES is JSON for `quota.py`.
"""

import json
import os
import runpy
import signal
import sys
import time
from itertools import count
from pathlib import Path
from types import SimpleNamespace


def set_clock_back(seconds):
    sys.modules["pytest"] = None  # time_machine would import it, which takes long
    import time_machine
    from grpc.aio import _utils

    time_machine.travel(time.time() - seconds).start()
    time.time()  # it begins to tick with the first reading
    # gRPC compares its deadlines with the real clock.
    _utils.time = SimpleNamespace(time=time_machine.escape_hatch.time.time)


def main():
    seconds_back, killed_at, capacities, pid_file, *words = sys.argv[1:]
    syncs = count(1)

    def sync(_descriptor):
        if next(syncs) == int(killed_at):
            os.kill(os.getpid(), signal.SIGKILL)

    os.fsync = os.fdatasync = sync
    if float(seconds_back):
        set_clock_back(float(seconds_back))
    from etcdpilot.cli.main import run

    Path(pid_file).write_text(str(os.getpid()))
    sys.argv = ["etcdpilot", *words]
    quota = runpy.run_path(str(Path(__file__).with_name("quota.py")))  # `lab` is not on the path
    with quota["limited"](json.loads(capacities)):
        run()


if __name__ == "__main__":
    main()
