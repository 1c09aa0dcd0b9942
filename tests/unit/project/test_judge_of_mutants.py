"""What `lab/bin/mutants` leaves out, plants, and counts as killed."""

import ast
from unittest.mock import Mock

import pytest

from lab.generators.mutants.forks import Outcome, await_verdict
from lab.generators.mutants.sources import (
    PROBE,
    exempt_nodes,
    replace_code,
    statement_at,
    with_probes,
)

SOURCE = """\
LIMIT = 1
def check(count: int | None) -> str:
    if count > LIMIT + 1:
        return f"{count - 1} more"
    return "only " + str(count)
"""


@pytest.mark.parametrize(
    ("failures", "usual", "outcome", "is_kill"),
    [
        ([False, False], 1, Outcome.PASSED, False),
        ([False, True], 1, Outcome.FAILED, True),
        ([False], 1, Outcome.HUNG, True),
        ([False], 1000, Outcome.OUT_OF_TIME, False),
    ],
)
def test_a_slow_test_that_runs_out_of_time_kills_no_mutant(failures, usual, outcome, is_kill):
    pipe = Mock(
        poll=Mock(side_effect=[True] * len(failures) + [False]), recv=Mock(side_effect=failures)
    )
    verdict = await_verdict(pipe, {"first": usual, "second": usual}, 3600)
    assert (verdict.outcome, verdict.is_kill) == (outcome, is_kill)


def test_only_annotations_and_texts_are_exempt():
    exempt = set(map(ast.unparse, exempt_nodes(ast.parse(SOURCE))))
    assert exempt == {"int | None", "str", "f'{count - 1} more'", "'only ' + str(count)"}


def test_an_imported_function_reports_its_statements_and_takes_a_mutant():
    module = {PROBE: set()}
    exec(SOURCE, module)  # noqa: S102
    check = module["check"]
    replace_code([check], with_probes("file", SOURCE))
    assert (check(2), module[PROBE]) == ("only 2", {"file:3", "file:5"})
    assert [statement_at(ast.parse(SOURCE), (x, 8)) for x in range(1, 6)] == [None, None, 3, 4, 5]
    replace_code([check], SOURCE.replace("count >", "count >="))
    assert check(2) == "1 more"
