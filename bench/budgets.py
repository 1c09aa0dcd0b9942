"""What a result may be at most, and why. Here are the budgets that several benchmarks share.

A reason names the alternative's work or a user's need, never a result of etcdpilot. A budget that
is missed stays as it is.
"""

from __future__ import annotations

from copy import replace
from dataclasses import dataclass


@dataclass(frozen=True)
class Budget:
    most: float
    reason: str
    group: str = ""  # the title of one row for all results that keep the budget

    def for_all(self, group: str) -> Budget:
        return replace(self, group=group)


NO_SLOWER = Budget(1, "no slower than the alternative")
SAME_WORK = Budget(1.1, "the same work, plus noise")
WITH_CHECKS = Budget(1.5, "the script, plus half for checks")
GIGABYTES_FROM = 1700  # megabytes of values
OVER_SCRIPT = Budget(2, "as much again for verifying the data")
LINEAR = Budget(12, "linear growth, plus noise")
MEMORY = Budget(200, "a tenth of a 2 GB host", "memory")  # MB
MB_PER_MIB = 1.048576
