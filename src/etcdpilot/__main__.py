"""Where `etcdpilot` and `python -m etcdpilot` begin."""

import gc
import os
import sys


def run() -> None:
    if os.name != "posix":
        sys.exit("etcdpilot needs Linux. On Windows, run it in WSL. To set that up: wsl --install")
    # Most commands are too short to benefit from garbage collection. The first one waits until
    # the imports are done, which make many objects and little garbage.
    gc.set_threshold(300_000)
    gc.callbacks.append(lambda *_: gc.set_threshold(100_000, 50, 50))
    try:
        from etcdpilot.cli.main import run as run_program

        run_program()
    except KeyboardInterrupt:  # before the command itself can handle it
        print("\nStopped. Run the same command again to continue.", file=sys.stderr, flush=True)
        os._exit(130)


if __name__ == "__main__":
    run()
