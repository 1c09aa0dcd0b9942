"""Checks the rule table of `repair`: lab/bin/repair-table MEMBERS FAULTS"""

import gc
import time

from lab.generators.repair_table.check import Check


def command(words: list[str]) -> int:
    gc.disable()
    members, faults = map(int, words)
    steps = Check().run(members, faults).steps
    print(f"{members} members, up to {faults} faults: no violation in {len(steps):,} states")
    print(f"at most {max(steps.values())} moves; {time.process_time():.0f} s of processor time")
    return 0
