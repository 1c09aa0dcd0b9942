"""Advice keeps the image with which the user reads volumes."""

import pytest

from etcdpilot.model.advice import Command
from etcdpilot.model.selection import PodsAsked, Selection


@pytest.mark.parametrize("again", [False, True])
@pytest.mark.parametrize("words", ["repair", "kv undo /", "recover data a:/b --out c"])
def test_commands_that_read_volumes_get_the_pods_and_their_tools(words, again):
    options = (("--tools-image", "sh", False),)
    typed = Selection(verb="repair", pods=PodsAsked("a/b"), options=options)
    line = Command(words, again=again).line(typed)
    assert "--pods a/b" in line and line.count("--tools-image sh") == 1
