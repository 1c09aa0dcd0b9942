"""Where `etcdpilot` and `python -m etcdpilot` begin."""

import gc
import os
import sys

from etcdpilot.console.interrupts import CTRL_C


def run() -> None:
    if os.name != "posix":
        sys.exit("etcdpilot needs Linux. On Windows, run it in WSL. To set that up: wsl --install")
    # Most commands are too short to benefit from garbage collection. The first one waits until
    # the imports are done, which make many objects and little garbage.
    gc.set_threshold(300_000)
    gc.callbacks.append(lambda *_: gc.set_threshold(100_000, 50, 50))
    try:
        open_closed_streams()
        CTRL_C.watch()
        from etcdpilot.cli.main import run as run_program

        run_program()
    except BaseException as error:
        if not (isinstance(error, KeyboardInterrupt) or CTRL_C.was_pressed()):
            raise
        # The command itself could not handle it yet.
        print("\nStopped. Run the same command again to continue.", file=sys.stderr, flush=True)
        os._exit(130)


def open_closed_streams() -> None:
    """Open stdin, stdout and stderr if the caller closed them. Otherwise, output would go into the
    next file that is opened."""
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        if getattr(sys, name) is None:
            while os.open(os.devnull, os.O_RDWR) < number:
                pass
            setattr(sys, name, os.fdopen(number, "r" if number == 0 else "w", closefd=False))


if __name__ == "__main__":
    run()
