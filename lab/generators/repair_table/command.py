"""Checks the rule table of `repair`: lab/bin/repair-table MEMBERS FAULTS"""

import gc
import time

from etcdpilot.model.repair_picture import Cure
from lab.generators.repair_table.check import Check


def show_progress(faults: int, states: int) -> None:
    print(f"… {faults} faults: {states:,} states, {time.process_time():.0f} s", flush=True)


def command(words: list[str]) -> int:
    gc.disable()
    members, faults = map(int, words)
    check = Check().run(members, faults, show_progress)
    steps = check.steps
    print(f"{members} members, up to {faults} faults: no violation in {len(steps):,} states")
    print(f"{len(check.cures)} of {len(Cure)} cures were offered")
    print(f"at most {max(steps.values())} moves; {time.process_time():.0f} s of processor time")
    return 0
