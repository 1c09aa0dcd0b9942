"""Checks the rule table of `repair`: python -m tests.repair_model MEMBERS FAULTS"""

import gc
import sys
import time

from tests.repair_model.check import Check

gc.disable()
members, faults = map(int, sys.argv[1:])
steps = Check().run(members, faults).steps
print(f"{members} members, up to {faults} faults: no violation in {len(steps):,} states")
print(f"at most {max(steps.values())} moves; {time.process_time():.0f} s of processor time")
