"""Measures `backup save --pods`, and compares it with `etcdctl snapshot save` through
`kubectl port-forward`. It needs the test Kubernetes, and so root on Linux.

    python -m bench.pods [--rounds 3] [--mebibytes 400]
"""

from __future__ import annotations

import sys
from functools import partial
from pathlib import Path

from bench.budgets import Budget
from bench.harness import Report, command_line, cost, in_turns, positive, run, scratch
from lab.hosts import why_not
from lab.hosts.installations import charts
from lab.hosts.kubernetes.playground import Playground
from lab.support.etcd_versions import all_versions

BUDGET = Budget(3, "three jobs: forwarding, saving, verifying")
MOST_MEBIBYTES = Budget(200, "a tenth of a 2 GiB host")
ETCDPILOT = str(Path(sys.executable).with_name("etcdpilot"))
# The arguments: the namespace, and the command to run while the port is forwarded.
FORWARDED = """
kubectl -n "$1" port-forward pod/one-0 23790:2379 > forwarded & shift
for _ in $(seq 600); do test -s forwarded && break; sleep 0.05; done
"$@"; code=$?; kill $!; rm forwarded; exit $code
"""
FILLING = (
    'head -c 1048576 /dev/urandom > value; for i in $(seq "$1"); do "$0" $2 put "$i" < value; done'
)


def main() -> int:
    parser = command_line(__doc__, rounds=3)
    parser.add_argument("--mebibytes", type=positive, default=400, help="of the database")
    options, report = parser.parse_args(), Report()
    if reason := why_not():
        report.figure("backup save --pods", f"not measured: {reason}")
        return 0
    with Playground.up(nodes=1) as kubernetes, scratch() as folder:
        release = next(x for x in all_versions() if x.version == kubernetes.release("3.5"))
        etcdctl, there = release.directory / "etcdctl", "--endpoints=127.0.0.1:23790"
        with kubernetes.namespace(folder) as namespace:
            namespace.apply(*charts.plain(namespace, "one", 1))
            namespace.wait_until_ready(1)
            forwarded = ["sh", "-c", FORWARDED, "sh", namespace.name]
            how = {"cwd": folder, "env": kubernetes.lab.environment()}

            def saving(words: list[object]):
                (folder / "etcd.db").unlink(missing_ok=True)
                return cost([*map(str, words)], **how)

            ours = [ETCDPILOT, "backup", "save", "etcd.db", "--pods", f"{namespace.name}/one"]
            theirs = [*forwarded, etcdctl, there, "snapshot", "save", "etcd.db"]
            with kubernetes.lab.inside_controller():
                run(
                    [*forwarded, "sh", "-c", FILLING, etcdctl, str(options.mebibytes), there], **how
                )
                ways = {"ours": partial(saving, ours), "theirs": partial(saving, theirs)}
                costs = in_turns(options.rounds, ways)
    work = f"backup save --pods, {options.mebibytes} MiB"
    own, other = ([each.seconds for each in costs[name]] for name in ways)
    report.ratio(work, own, other, "etcdctl through kubectl port-forward", BUDGET)
    report.limit(f"{work}, memory", max(x.mebibytes for x in costs["ours"]), MOST_MEBIBYTES, "MiB")
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
