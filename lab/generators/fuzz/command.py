"""lab/bin/fuzz --seed 1 --runs 20000 [--only NAME]

Prints the first seed for each place at which a parser crashes. `--only NAME --seed N --show` prints
that input.
"""

from __future__ import annotations

import argparse
import signal
import sys
import traceback

from lab.generators.fuzz.targets import TARGETS

SECONDS = 20  # of the processor, for one input of a few kilobytes


class Hangs(BaseException):
    pass


def give_up(*_):
    raise Hangs


def crashes(name, first, runs):
    """Prints them, and returns how many places there are."""
    target, places, results = TARGETS[name], set(), 0
    seeds = range(first, first + runs * target.weight)
    for seed in seeds:
        signal.setitimer(signal.ITIMER_PROF, SECONDS)
        try:
            results += target.run(seed)
        except (Exception, Hangs) as error:
            frames = traceback.extract_tb(error.__traceback__)
            last = [each for each in frames if "/src/etcdpilot/" in each.filename][-1:] or frames[
                -1:
            ]
            place = f"{last[0].filename}:{last[0].lineno}"
            if place not in places:
                places.add(place)
                print(f"{name}, seed {seed}: {repr(error)[:200]} at {place}")
    print(f"{name}: {len(seeds)} inputs, {results} results, {len(places)} places of crashes")
    return len(places)


def command():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--runs", type=int, default=1000)
    parser.add_argument("--only", choices=TARGETS, action="append")
    parser.add_argument("--show", action="store_true")
    options = parser.parse_args()
    if options.show:
        sys.stdout.buffer.write(TARGETS[options.only[0]].input(options.seed))
        return 0
    signal.signal(signal.SIGPROF, give_up)
    first = options.seed * 10**7
    return min(1, sum(crashes(name, first, options.runs) for name in options.only or TARGETS))
