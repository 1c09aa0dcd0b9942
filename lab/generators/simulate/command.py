"""The program `lab/bin/simulate`: runs many sequences on several processes, and counts."""

import argparse
import gc
import multiprocessing
import os
import random
import time
from collections import Counter, defaultdict
from concurrent.futures import ProcessPoolExecutor
from copy import replace
from functools import partial

from lab.generators.simulate import drawing
from lab.generators.simulate.copies import draw_copies
from lab.generators.simulate.learners import draw_learner
from lab.generators.simulate.operated import sequences as operated
from lab.generators.simulate.operated.installation import operated_site
from lab.generators.simulate.protecting import protected
from lab.generators.simulate.regrets import draw_regret
from lab.generators.simulate.sequence import FAILED, live, shrink, story
from lab.generators.simulate.site import open_site
from lab.generators.simulate.unsettling import unsettled, unsettled_operator
from lab.generators.simulate.without_file import draw_regret_without_file, draw_without_file
from lab.support.regret.judge import tally

DEAD_END_RATE = 2 / 3000  # any loss fails


def asked():
    parser = argparse.ArgumentParser(
        description="Runs random sequences of commands and faults on simulated hosts."
    )
    parser.add_argument("--seed", type=int, default=1, help="of the first sequence")
    parser.add_argument("--runs", type=int, default=1000, help="with 1, its transcript is printed")
    parser.add_argument("--processes", type=int, default=os.cpu_count())
    parser.add_argument(
        "--shrink", type=int, default=5, metavar="N", help="shrink and print N kinds of failure"
    )
    parser.add_argument("--pods", action="store_true", help="all clusters run in Kubernetes")
    parser.add_argument(
        "--second-machine", action="store_true", help="in all sequences, not a third"
    )
    parser.add_argument("--protected", action="store_true", help="with encryption and the recorder")
    parser.add_argument("--operator", action="store_true", help="the operator manages the clusters")
    parser.add_argument("--half-done", action="store_true", help="a fault after one killed change")
    parser.add_argument(
        "--copies", action="store_true", help="copies of the data disagree, or edits are unapplied"
    )
    parser.add_argument("--lost-hosts", action="store_true", help="repairs beside declared hosts")
    parser.add_argument("--learner", action="store_true", help="somebody adds a learner by hand")
    parser.add_argument("--regret", action="store_true", help="a mistake, and the printed way back")
    parser.add_argument(
        "--without-file", action="store_true", help="other people's units; also with --regret"
    )
    parser.add_argument(
        "--settled", action="store_true", help="add no pending edits and no failed probes"
    )
    return parser.parse_args()


def draw_protected(draw, seed):
    return protected(draw(seed), seed)


def draw_guards(draw, seed):
    """In half of the sequences, the start guards get answers from former peers."""
    return replace(draw(seed), guards_reach_peers=random.Random(f"guards {seed}").random() < 0.5)


def draw_unsettled(draw, seed):
    return unsettled(draw(seed), seed)


def draw_unsettled_operator(seed):
    return unsettled_operator(operated.draw(seed), seed)


def tools_for(draw):
    """Return the functions that open a site, live through a sequence, and simplify one."""
    if draw in (operated.draw, draw_unsettled_operator):
        return operated_site, operated.live, operated.simpler
    return open_site, live, drawing.simpler


def run_share(draw, seeds):
    """Returns counts, the seeds of each kind of failure, and the processor time. A kind is a
    pair: whether it is harm, and its text."""
    counts, failures, began = Counter(), defaultdict(list), time.process_time()
    opened, live, _ = tools_for(draw)
    with opened() as site:
        gc.freeze()  # all modules are imported
        gc.set_threshold(20_000)
        for seed in seeds:
            sequence = draw(seed)
            run = live(site, sequence)
            counts.update(("variant", trait) for trait in sequence.variant.traits)
            counts.update({("command", *key): number for key, number in run.counts.items()})
            counts.update({("regret", *key): number for key, number in run.regrets.items()})
            counts["ending", run.ending] += 1
            if run.ending == FAILED:
                failures[run.is_harm, run.kind].append(seed)
                print(f"seed {seed}: {run.problem}", flush=True)
    return counts, failures, time.process_time() - began


def shrunk_story(draw, seed, *, shrinks=True):
    opened, live, simpler = tools_for(draw)
    with opened() as site:
        sequence = draw(seed)
        run = live(site, sequence)
        if shrinks and run.ending == FAILED:
            sequence, run = shrink(site, sequence, run, live, simpler)
        return f"{story(seed, sequence, run)}\nending: {run.ending}", run.ending


def print_counts(counts):
    for title in ("variant", "command", "regret", "ending"):
        rows = defaultdict(dict)
        for (kind, name, *detail), number in sorted(counts.items()):
            if kind == title:
                rows[name]["".join(detail)] = number
        if rows:
            print(f"\n{title}s")
        for name, numbers in rows.items():
            details = ", ".join(
                f"{detail}: {number}" for detail, number in numbers.items() if detail
            )
            print(f"{sum(numbers.values()):>8}  {name:<28}{details}".rstrip())


def print_failures(title, failures):
    print(f"\n{title}: {sum(map(len, failures.values()))}")
    for kind, seeds in failures.items():
        print(f"{len(seeds):>8}  {kind}\n          seeds {sorted(seeds)[:6]}")


def command(options):
    """Returns the exit code."""
    draw = partial(drawing.draw, only_pods=options.pods, second=options.second_machine)
    draw = partial(drawing.draw_half_done, only_pods=options.pods) if options.half_done else draw
    draw = partial(drawing.draw_lost_hosts, only_pods=options.pods) if options.lost_hosts else draw
    draw = draw_copies if options.copies else draw
    draw = draw_learner if options.learner else draw
    draw = draw_regret if options.regret else draw
    if options.without_file:
        draw = draw_regret_without_file if options.regret else draw_without_file
    draw = partial(draw_protected, draw) if options.protected else draw
    draw = partial(draw_guards, draw)
    draw = draw if options.settled else partial(draw_unsettled, draw)
    if options.operator:
        draw = operated.draw if options.settled else draw_unsettled_operator
    if options.runs == 1:
        text, ending = shrunk_story(draw, options.seed, shrinks=options.shrink > 0)
        print(text)
        return int(ending == FAILED)
    seeds = range(options.seed, options.seed + options.runs)
    counts, failures, seconds = Counter(), defaultdict(list), 0.0
    with ProcessPoolExecutor(options.processes, multiprocessing.get_context("spawn")) as pool:
        shares = [seeds[first :: options.processes] for first in range(options.processes)]
        for own_counts, own_failures, own_seconds in pool.map(partial(run_share, draw), shares):
            counts += own_counts
            seconds += own_seconds
            for kind, failed in own_failures.items():
                failures[kind] += failed
        kinds = sorted(failures, key=lambda kind: (not kind[0], -len(failures[kind])))
        for text, _ in pool.map(
            partial(shrunk_story, draw), [min(failures[kind]) for kind in kinds[: options.shrink]]
        ):
            print(text, end="\n\n", flush=True)
    print_counts(counts)
    for is_harm, title in (
        (True, "losses and other harm"),
        (False, "dead ends and other failures"),
    ):
        print_failures(title, {kind[1]: failures[kind] for kind in kinds if kind[0] == is_harm})
    print(f"\n{options.runs} sequences, {seconds / options.runs:.2f} s of processor time for each")
    if options.regret:
        print(tally(Counter({key[1:]: x for key, x in counts.items() if key[0] == "regret"})))
    has_harm = any(is_harm for is_harm, _ in failures)
    return int(has_harm or sum(map(len, failures.values())) > options.runs * DEAD_END_RATE)
