"""Judges what `doctor` shows of a planted mistake if no rule and no catalogue helps it."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from lab.generators.broken.cases import Case
from lab.generators.broken.judge import matches
from lab.generators.broken.program import TIME_LIMIT
from lab.generators.broken.table import LATER, Clue
from lab.hosts import Lab
from lab.support import forking

LINES_FOR_EACH_FAULT, COLUMNS = 24, 80
WITHOUT_RULES = str(Path(forking.__file__).with_name("without_rules.py"))


def screen_without_rules(lab: Lab, hosts: list[str]) -> str:
    argv = [*forking.AS_FILE, WITHOUT_RULES, "doctor", "--host", ",".join(hosts)]
    done = lab.run_etcdpilot(argv, cwd=lab.home, timeout=TIME_LIMIT)
    return re.sub(r"\x1b\[[\d;]*m", "", done.stdout or done.stderr)


def evidence_verdict(case: Case, screen: str) -> dict[str, Any]:
    """Require the decisive line, option or file in a block of evidence, within the first screens.

    Among the changed files only the newest counts, and only if the member has run before.
    """
    rows = [
        line[start : start + COLUMNS]
        for line in screen.splitlines()
        for start in range(0, len(line) or 1, COLUMNS)
    ]
    visible = "\n".join(rows[: LINES_FOR_EACH_FAULT * len(case.mistakes)])
    blocks = re.findall(r"(?m)^(?:Evidence of|.*may be etcd).*\n(?:\S.*:\n)?((?: .*\n?)+)", visible)
    decisive = []
    for label, text in re.findall(r"(?m)^  (\w+) +(.*(?:\n {11}.*)*)", "".join(blocks)):
        if label != "Changed":
            decisive.append(text)
        elif case.moment == LATER:
            decisive.append(text.partition(";")[0])
    text = " ".join(" ".join(decisive).split())
    clues = (Clue(clue.thing) for mistake in case.mistakes for clue in mistake.clues.values())
    return {"shown": any(matches(clue, text) for clue in clues), "screen": screen}
