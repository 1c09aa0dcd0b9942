"""Reads the table with Go's results for many templates, so that tests do not need Go.

To ask Go again and write the table: `python -m lab.support.oracle.gotemplate.table`"""

from __future__ import annotations

import json
import sys
from dataclasses import dataclass
from random import Random
from typing import Any

from lab.support.oracle.gotemplate import confd_grammar, grammar, oracle
from lab.support.oracle.gotemplate.handwritten import CASES
from lab.support.paths import TESTS

TABLE = TESTS / "data" / "gotemplate" / "cases.json"
_RANDOM = 500
_CONFD = 300
_SHORT = 1500


def holds_address(data: dict[str, Any]) -> bool:
    """Whether the data has pointers in it, whose addresses Go prints."""
    return '"*' in json.dumps(data)


def write() -> None:
    asking = oracle.start()
    if asking is None:
        sys.exit("needs Go 1.27 or newer")
    pairs = [
        *CASES,
        *_random_pairs(),
        *(confd_grammar.example(Random(seed)) for seed in range(_CONFD)),
    ]
    roots: list[dict[str, Any]] = []
    rows = []
    for template, data in pairs:
        answer = asking.render(template, data)
        if data not in roots:
            roots.append(data)
        rows.append([roots.index(data), template, answer.stage, answer.text])
    asking.close()
    TABLE.write_text(f'{{"data": [\n{_lines(roots)}\n], "cases": [\n{_lines(rows)}\n]}}\n')
    print(f"{len(rows)} cases in {TABLE}")


def _lines(rows: list[Any]) -> str:
    return ",\n".join(json.dumps(row, ensure_ascii=True) for row in rows)


@dataclass(frozen=True)
class Case:
    """A template, its data as JSON for main.go, and Go's result."""

    template: str
    data: dict[str, Any]
    answer: oracle.Answer


def read() -> list[Case]:
    table = json.loads(TABLE.read_text())
    return [
        Case(text, table["data"][root], oracle.Answer(stage, out))
        for root, text, stage, out in table["cases"]
    ]


def _random_pairs() -> list[tuple[str, dict[str, Any]]]:
    """Short random templates. Their data has no addresses, because these would differ in each
    run."""
    seed, pairs = 0, list[tuple[str, dict[str, Any]]]()
    while len(pairs) < _RANDOM:
        template, data = grammar.example(Random(seed))
        seed += 1
        if len(template) + len(json.dumps(data)) < _SHORT and not holds_address(data):
            pairs.append((template, data))
    return pairs


if __name__ == "__main__":
    write()
