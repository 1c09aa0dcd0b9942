"""What Ctrl-C says about a question."""

import click
import pytest

from etcdpilot.cli.main import stopped_text
from etcdpilot.console.changing import dialog


@pytest.fixture(autouse=True)
def no_open_question(monkeypatch):
    monkeypatch.setattr(dialog.Terminal, "is_asking", False)


async def test_a_command_that_asks_nothing_does_not_speak_of_an_answer():
    said = []
    await dialog.wait_for_answer(lambda: said.append(stopped_text()))
    assert "Run the same command again" in said[0]


def test_an_unanswered_question_is_mentioned(monkeypatch):
    def interrupted(*_, **__):
        raise click.Abort

    monkeypatch.setattr(click, "prompt", interrupted)
    with pytest.raises(click.Abort):
        dialog.ask("Go on?")
    assert "before you answered" in stopped_text()
