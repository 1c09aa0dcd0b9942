"""The program `lab/bin/years`: lives many lives on several processes, and counts."""

import argparse
import gc
import multiprocessing
import os
import time
import traceback
from collections import Counter, defaultdict
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

from lab.generators.simulate.world.host import NotSimulated
from lab.generators.simulate.world.time import Endless
from lab.generators.years.drawing import EVENTS, draw
from lab.generators.years.judge import Objection
from lab.generators.years.life import Life
from lab.generators.years.messages import DAY, HOUR
from lab.generators.years.workstation import open_workstation


class LifeSummary(NamedTuple):
    seed: int
    failure: str  # its kind; empty if it has passed
    counts: Counter
    delays: list
    notices: list
    seconds: float  # of the processor


def asked():
    parser = argparse.ArgumentParser(
        description="Lives through years of unattended clusters, and judges their messages."
    )
    add = parser.add_argument
    add("--seed", type=int, default=1, help="of the first life")
    add("--runs", type=int, default=200, help="lives; with 1, its transcript is printed")
    add("--years", type=float, default=5.0)
    add("--event", action="append", default=[], choices=EVENTS, help="only these, on the third day")
    add("--every", type=int, default=0, metavar="HOURS", help="skip no more; 1 makes every run")
    add("--processes", type=int, default=os.cpu_count())
    add("--into", type=Path, default=Path("build/years"), help="for transcripts of failed lives")
    options = parser.parse_args()
    options.into = options.into.absolute()
    return options


def live_one(station, options, seed):
    began, fate = time.process_time(), draw(seed, options.years, options.event)
    life = Life(station, fate, options.every * HOUR)
    try:
        objection = life.live().objection
    except (Exception, NotSimulated, Endless) as error:
        objection = Objection("crash", repr(error))
        life.team.say("CRASH", traceback.format_exc())
    transcript = "\n".join((str(fate), *life.team.transcript, "")).replace(str(life.team.home), "~")
    if options.runs == 1:
        print(transcript)
    if objection:
        options.into.mkdir(parents=True, exist_ok=True)
        (options.into / f"{seed}.txt").write_text(transcript)
        print(f"seed {seed}: {objection}", flush=True)
    failure = f"{objection.rule}: {objection.subject}" if objection else ""
    judge, seconds = life.judge, time.process_time() - began
    return LifeSummary(seed, failure, judge.counts, judge.delays, judge.notices, seconds)


def live_share(options, seeds):
    with open_workstation() as station:
        gc.freeze()  # all modules are imported
        gc.set_threshold(20_000)
        return [live_one(station, options, seed) for seed in seeds]


def grouped(pairs):
    groups = defaultdict(list)
    for name, value in sorted(pairs):
        groups[name].append(value)
    return groups.items()


def print_summary(lives):
    for name, number in sorted(sum((each.counts for each in lives), Counter()).items()):
        print(f"{number:>8}  {name}")
    print("\nannounced faults")
    for name, delays in grouped(pair for each in lives for pair in each.delays):
        print(f"{len(delays):>8}  {name:<20}after at most {max(delays) / HOUR:.1f} hours")
    print("\nannounced expiries")
    for name, notices in grouped(pair for each in lives for pair in each.notices):
        print(f"{len(notices):>8}  {name:<20}at least {min(notices) // DAY:.0f} days ahead")
    failed = [(each.failure, each.seed) for each in lives if each.failure]
    print(f"\nfailed lives: {len(failed)}")
    for kind, seeds in grouped(failed):
        print(f"{len(seeds):>8}  {kind}; seeds {seeds[:6]}")
    seconds = sum(each.seconds for each in lives) / len(lives)
    print(f"\n{len(lives)} lives, {seconds:.1f} s of processor time for each")


def command(options):
    """Returns the exit code."""
    seeds = range(options.seed, options.seed + options.runs)
    processes = min(options.processes, options.runs)
    shares = [seeds[first::processes] for first in range(processes)]
    with ProcessPoolExecutor(processes, multiprocessing.get_context("spawn")) as pool:
        lives = [each for share in pool.map(partial(live_share, options), shares) for each in share]
    print_summary(lives)
    return int(any(each.failure for each in lives))
