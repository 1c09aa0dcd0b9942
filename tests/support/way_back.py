"""Reads the way back from what a command has printed."""

import re
import shlex
from typing import NamedTuple

HEADING = "The replaced data is kept in"
WITH_LOSS = ("--yes", "--accept-data-loss")  # the answers to the questions of `repair`


class PrintedWayBack(NamedTuple):
    """Has the arguments of its commands."""

    restore: list[str]
    keys: list[str]  # brings back the missing ones, or compares


def printed_way_back(output: str) -> PrintedWayBack:
    """Require that exactly one side was given up."""
    assert output.count(HEADING) == 1, output
    lines = re.findall(r"(?m)^ +\S*etcdpilot (.*?)\r?$", output.partition(HEADING)[2])
    return PrintedWayBack(*map(shlex.split, lines[:2]))
