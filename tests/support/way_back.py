"""Reads the way back from what a command has printed."""

import re
import shlex
from typing import NamedTuple

HEADING = "To undo this:"
WITH_LOSS = ("--yes", "--accept-data-loss")  # the answers to the questions of `repair`


class PrintedWayBack(NamedTuple):
    """Has the arguments of its commands."""

    restore: list[str]
    keys: list[str]  # brings back the missing ones


def printed_way_back(output: str) -> PrintedWayBack:
    """Require that exactly one side was replaced."""
    assert output.count(HEADING) == 1, output
    line = re.match(r"\s*\S*etcdpilot (.*?)\r?$", output.partition(HEADING)[2], re.MULTILINE)
    assert line, output
    words = shlex.split(line[1])
    return PrintedWayBack(words, [*words, "--only-missing"])
