"""Compares `kv get`, `status` and `doctor` with those of a released commit, from the git history.

    python -m bench.start [--rounds 21] [--etcd DIRECTORY]

Both have bytecode and the same libraries, and ask the same three healthy members with TLS. The time
is that of the whole command, most of which is its start.
"""

from __future__ import annotations

import sys
from functools import partial

from bench.budgets import SAME_WORK
from bench.harness import ETCDPILOT, Report, command_line, in_turns, scratch, seconds, sources
from bench.local_cluster import add_etcd_option, running_cluster

RELEASED = "26f8b04f"
COMMANDS = ("kv get /bench/key", "status", "doctor")


def main() -> int:
    options, report = add_etcd_option(command_line(__doc__, rounds=21)).parse_args(), Report()
    with scratch() as tree, running_cluster(options.etcd) as folder:
        programs = sources(RELEASED, tree)
        folder.run("kv", "put", "/bench/key", "value")
        for work in COMMANDS:
            start = partial(seconds, [ETCDPILOT, *work.split()], cwd=folder.path)
            ways = {
                name: partial(start, env=folder.environment | variables)
                for name, variables in programs.items()
            }
            ours, released = in_turns(options.rounds, ways, warm_up=True).values()
            report.ratio(work, ours, released, f"commit {RELEASED}", SAME_WORK, paired=True)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
