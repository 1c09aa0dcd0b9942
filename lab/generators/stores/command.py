"""The program `lab/bin/stores`: runs many sequences, and counts their events and checks."""

import argparse
import gc
from collections import Counter, defaultdict
from copy import replace

from lab.generators.stores.events import live
from lab.generators.stores.real import real_hosts
from lab.generators.stores.sequence import draw
from lab.generators.stores.simulated import simulated_hosts
from lab.support import forking


def parse_arguments():
    parser = argparse.ArgumentParser(
        description="Compares random lives of two backup stores with a model."
    )
    parser.add_argument("--seed", type=int, default=1, help="of the first sequence")
    parser.add_argument("--runs", type=int, default=200, help="with 1, its transcript is printed")
    parser.add_argument("--etcd", action="store_true", help="with a real etcd")
    parser.add_argument("--shrink", action="store_true", help="drop events that no failure needs")
    return parser.parse_args()


def shrunk(hosts, life):
    for event in reversed(life.sequence.events):
        events = tuple(each for each in life.sequence.events if each != event)
        shorter = live(hosts, replace(life.sequence, events=events))
        if shorter.broken_rule == life.broken_rule:
            life = shorter
    return life


def command():
    options = parse_arguments()
    forking.allow()
    counts, failures = Counter(), defaultdict(list)
    with real_hosts() if options.etcd else simulated_hosts() as hosts:
        gc.freeze()  # all modules are imported
        gc.set_threshold(20_000)
        for seed in range(options.seed, options.seed + options.runs):
            life = live(hosts, draw(seed))
            counts += life.counts
            if life.broken_rule:
                failures[life.broken_rule].append(seed)
                life = shrunk(hosts, life) if options.shrink else life
            if life.broken_rule or options.runs == 1:
                print(life.story, end="\n\n", flush=True)
    for (kind, name), number in sorted(counts.items()):
        print(f"{number:>8}  {kind}: {name}")
    for rule, seeds in failures.items():
        print(f"FAILED: {rule}: seeds {seeds}")
    print(f"{sum(map(len, failures.values()))} of {options.runs} sequences failed.")
    return int(bool(failures))
