"""Measures how soon `repair` lets clients write again, and how soon all members are healthy.
The alternative is a script with etcd's tools that knows the fault, and checks nothing.

    python -m bench.emergencies [--rounds 3] [--only PLATFORM ...] [--faults FAULT ...]
                                [--timelines]

Each `repair` gets a new cluster with 100 keys, without TLS. The clock starts 6 s after the fault.
All platforms but `local` need root on Linux. Containers and the chart only lose their majority.

The first write may take 1.5 times as long as with the script, plus three diagnoses: to find the
fault, to plan and to verify. Each is the time of a released `doctor` on that cluster before the
fault, so a slower one does not raise its own budget. Unplugged hosts add 10 s.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from statistics import median

from bench.budgets import WITH_CHECKS, Budget
from bench.harness import Report, command_line, scratch, sources
from bench.outage_clusters import (
    FAULTS,
    HUNG,
    LOST_DATA,
    LOST_MAJORITY,
    NOSPACE,
    PLATFORMS,
    STOPPED,
    UNPLUGGED,
    OutageCluster,
    in_parallel,
    platform,
)
from bench.outage_timeline import SECONDS_TO_NOTICE, Timeline, until_healthy
from lab.hosts import why_not

FOUR = (HUNG, STOPPED, LOST_DATA, LOST_MAJORITY)
FAULTS_OF = {
    "local": (*FOUR, NOSPACE),
    "hosts": (*FOUR, NOSPACE, UNPLUGGED),
    "containers": (LOST_MAJORITY,),
    "chart": (LOST_MAJORITY,),
}
LOOK_RELEASE = "e70a02a2"  # the commit of etcdpilot whose `doctor` is a look
STOP_WRITES = (STOPPED, LOST_MAJORITY, NOSPACE, UNPLUGGED)
CONSENT = {
    LOST_MAJORITY: ["--rebuild"],
    NOSPACE: ["--delete-history"],
    UNPLUGGED: ["--rebuild", "--lost", "etcd-1", "--lost", "etcd-2"],
}
SCRIPT = "an expert's script"
DELAY = Budget(5, "one timeout of a client", "`repair`, first write after the script's")
REBUILD_DELAY = Budget(10, "two timeouts of a client")
SILENCE = Budget(5, "then people press Ctrl-C", "`repair`, longest silence")
SECONDS_FOR_SILENT_HOSTS = 10


@dataclass(frozen=True)
class OutageRound:
    look: float  # seconds; 0 if the fault does not stop writes
    ours: Timeline
    script: Timeline


def outage(
    cluster: OutageCluster,
    fault: str,
    *,
    by_hand: bool = False,
    raises: bool = False,
    beside: Sequence[str] = (),
    command: Sequence[str] = ("repair",),
) -> Timeline:
    """Cause a fault, cure it, and check that the keys are still there.

    With `raises`, a script that restores also raises the revision, as etcdpilot does. The scripts
    in `beside` run at the same time.
    """
    cure = cluster.cause(fault)
    if raises:
        cure = cure.replace(
            "snapshot restore", "snapshot restore --bump-revision 1000000000 --mark-compacted"
        )
    script = ["sh", "-ec", in_parallel([cure, *beside]) if beside else cure]
    repair = cluster.command(*command, "--yes", *CONSENT.get(fault, ()))
    noticed_at = time.monotonic() + SECONDS_TO_NOTICE
    os.sync()  # or the first fsync of the cure would wait for the files of the set-up
    time.sleep(max(0, noticed_at - time.monotonic()))
    # `repair` exits with 1 while lost members have no new hosts.
    codes = (0, 1) if fault == UNPLUGGED and not by_hand else (0,)
    words = script if by_hand else repair
    timeline = until_healthy(words, cluster.writes, cluster.members, codes, **cluster.how)
    cluster.require_keys()
    return timeline


def time_look(cluster: OutageCluster, released: Mapping[str, str]) -> float:
    """Return the seconds of the `doctor` that the variables in `released` select."""
    how = cluster.how | {"env": cluster.how["env"] | released}
    timeline = Timeline().follow(cluster.command("doctor"), **how)
    if timeline.code not in (0, 1) or "Traceback" in timeline.drawn():
        raise ChildProcessError(timeline.drawn())
    if timeline.code:
        print(f"The look has findings:\n{timeline.drawn()}")
    return timeline.ended


def measure_round(build: Callable, fault: str, released: Mapping[str, str]) -> OutageRound:
    quota = 2**24 if fault == NOSPACE else 0
    with build(quota) as cluster:
        cluster.fill()
        look = time_look(cluster, released) if fault in STOP_WRITES else 0
        ours = outage(cluster, fault)
        if fault not in (NOSPACE, UNPLUGGED):
            return OutageRound(look, ours, outage(cluster, fault, by_hand=True))
    with build(quota) as cluster:  # the repair has left fewer members, or perhaps another quota
        cluster.fill()
        return OutageRound(look, ours, outage(cluster, fault, by_hand=True))


def first_write_budget(fault: str, script: float, look: float) -> Budget:
    """Return the budget as a multiple of the script's seconds."""
    seconds = WITH_CHECKS.most * script + 3 * look
    reason = f"1.5 × the script, plus three diagnoses of {look:.2g} s"
    if fault == UNPLUGGED:
        seconds += SECONDS_FOR_SILENT_HOSTS
        reason += f", plus {SECONDS_FOR_SILENT_HOSTS} s"
    return Budget(seconds / script, reason)


def report_fault(report: Report, name: str, fault: str, rounds: Sequence[OutageRound]) -> None:
    work = f"{name}, {fault}"
    ours, script = [x.ours.first_write for x in rounds], [x.script.first_write for x in rounds]
    if fault in STOP_WRITES:
        budget = first_write_budget(fault, median(script), median(x.look for x in rounds))
        report.ratio(f"{work}, first write", ours, script, SCRIPT, budget)
        report.detail("that budget", f"{budget.most * median(script):.3g} s = {budget.reason}")
    if name in ("local", "hosts") and fault in FOUR:
        budget = REBUILD_DELAY if fault == LOST_MAJORITY else DELAY
        delay = median(ours) - median(script)
        report.limit(f"{work}, first write after the script's", delay, budget, "s")
    ours, script = [x.ours.healthy for x in rounds], [x.script.healthy for x in rounds]
    report.ratio(f"{work}, healthy", ours, script, SCRIPT)
    report.limit(f"{work}, silence", max(x.ours.longest_silence for x in rounds), SILENCE, "s")


def measure(report: Report, name: str, faults: Sequence[str], rounds: int, *, draws: bool) -> None:
    results: dict[str, list[OutageRound]] = {fault: [] for fault in faults}
    with scratch() as tree, platform(name) as build:
        released = sources(LOOK_RELEASE, tree)["released"]
        for fault in faults:
            for _ in range(rounds):
                result = measure_round(build, fault, released)
                results[fault].append(result)
                if draws:
                    print(f"repair:\n{result.ours.drawn()}\nscript:\n{result.script.drawn()}")
            report_fault(report, name, fault, results[fault])
    if set(FOUR) <= set(faults):
        ours = sum(median(x.ours.healthy for x in results[fault]) for fault in FOUR)
        script = sum(median(x.script.healthy for x in results[fault]) for fault in FOUR)
        report.ratio(f"repair, four emergencies, {name}", [ours], [script], SCRIPT, WITH_CHECKS)


def main() -> int:
    parser = command_line(__doc__, rounds=3)
    parser.add_argument("--only", nargs="+", choices=PLATFORMS, default=PLATFORMS)
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=list(FAULTS))
    parser.add_argument("--timelines", action="store_true", help="draw each run")
    options, report = parser.parse_args(), Report()
    wanted = {FAULTS[each] for each in options.faults}
    selected = {name: [x for x in FAULTS_OF[name] if x in wanted] for name in options.only}
    if not any(selected.values()):
        parser.error("these platforms have none of these faults")
    for name, faults in selected.items():
        if name != "local" and (reason := why_not()):
            report.figure(f"repair, {name}", f"not measured: {reason}")
        elif faults:
            measure(report, name, faults, options.rounds, draws=options.timelines)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
