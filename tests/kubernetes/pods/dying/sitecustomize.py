"""With this folder in PYTHONPATH, the operator is killed twice in each step: when the step is about
to begin, and when it is done but not recorded. $MOMENTS is a file with the moments so far."""

import os
import signal
import sys
from pathlib import Path

if sys.orig_argv[-1] == "etcdpilot.features.operator.workers":
    from etcdpilot.state.journal import Journal

    supervisor, write, moments = os.getppid(), Journal.write, Path(os.environ["MOMENTS"])

    def write_or_die(self, event, step, *words, **more):
        moment = f"{event}: {step}"
        is_new = event in ("started", "done") and moment not in moments.read_text().splitlines()
        if not is_new or event == "started":
            write(self, event, step, *words, **more)
        if is_new:
            with moments.open("a") as file:
                print(moment, file=file)
            os.kill(supervisor, signal.SIGKILL)
            os.killpg(0, signal.SIGKILL)

    Journal.write = write_or_die
