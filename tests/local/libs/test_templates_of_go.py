"""Our template engine renders the same as Go's text/template. A small Go program renders the
templates for comparison, so these tests need `go`."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from random import Random

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from lab.support.extent import examples
from lab.support.oracle.gotemplate import confd_grammar, grammar, oracle, table

_EXAMPLES = int(os.environ.get("ETCDPILOT_TEMPLATES") or examples(300))
"""The number of templates to compare. Set `ETCDPILOT_TEMPLATES=20000` for a long run."""

# Matches memory addresses, which differ in each run, also with padding or in another base.
_ADDRESS = re.compile(r"[ 0-9a-fA-FxX]+")


@pytest.fixture(scope="module")
def go() -> Iterator[oracle.Oracle]:
    started = oracle.start()
    if started is None:
        pytest.skip("needs `go` 1.27 or newer on PATH")
    yield started
    started.close()


@settings(
    max_examples=_EXAMPLES, deadline=None, database=None, suppress_health_check=list(HealthCheck)
)
@given(seed=st.integers(0, 2**63))
def _differ(go: oracle.Oracle, seed: int) -> None:
    # Every fourth template calls Go functions that confd's functions use.
    template, data = (grammar if seed % 4 else confd_grammar).example(Random(seed))
    wanted, got = go.render(template, data), oracle.ours(template, data)
    if wanted == oracle.ENDLESS:
        # Go did not finish in time: it needs minutes to return from 100,000 nested templates in
        # ranges. Our engine must stop with an error.
        assert got == oracle.ENDLESS or "exceeded maximum template depth" in got.text
        return
    if wanted != got and table.holds_address(data):
        wanted, got = _without_addresses(wanted), _without_addresses(got)
    assert got == wanted, f"seed {seed}: {template!r}"


def _without_addresses(answer: oracle.Answer) -> oracle.Answer:
    return oracle.Answer(answer.stage, _ADDRESS.sub("ADDRESS", answer.text))


@pytest.mark.timeout(3600)
def test_templates_by_grammar_give_what_go_gives(go: oracle.Oracle) -> None:
    _differ(go)
