"""Plays the scenarios of this folder with a simulated cluster, and compares the output with the
recorded one. `pytest tests/scenarios --rewrite` records it again."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.doubles.scenario import replay_scenario

TRANSCRIPTS = sorted(Path(__file__).parent.glob("*.txt"))


@pytest.mark.parametrize("path", TRANSCRIPTS, ids=lambda path: path.stem)
def test_a_scenario_gives_the_recorded_output(path: Path, request: pytest.FixtureRequest):
    now = replay_scenario(path.read_text())
    if request.config.getoption("--rewrite"):
        path.write_text(now)
    assert now == path.read_text()


def test_a_scenario_may_name_its_members_after_it_asks_for_certificates():
    text = "> certificates\n> file a b c d e\n> apply\n> rotate plan\n"
    assert "create a new peer-ca" in replay_scenario(text)


def test_enough_scenarios_are_found():
    assert len(TRANSCRIPTS) >= 8
