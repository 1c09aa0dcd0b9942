"""Ctrl-C ends a command with 130 and one line, whatever Python makes of the KeyboardInterrupt."""

import os
import subprocess
import sys

import pytest

PROGRAM = """
import asyncio, signal, sys, time

def press(*_):
    signal.raise_signal(signal.SIGINT)

def class_definition():
    class Field:
        __set_name__ = press
    class Record:
        field = Field()

def finalizer():
    type("Temporary", (), {"__del__": press})()
    time.sleep(20)

def library_that_keeps_only_the_text():
    try:
        press()
    except BaseException as error:
        text = repr(error)
    raise ValueError(text)

def task_that_is_cancelled_twice():
    async def work():
        asyncio.current_task().cancel()
        press()
        await asyncio.sleep(20)
    asyncio.run(work())

def half_built_event_loop():
    asyncio.SelectorEventLoop._make_self_pipe = press
    asyncio.new_event_loop()

def bug():
    type("Temporary", (), {"__del__": lambda _: 1 / 0})()
    raise ValueError("a bug")

class Finder:
    def find_spec(self, name, *_):
        if name == module:
            sys.meta_path.remove(self)
            globals()[place]()

place, module = sys.argv[1:]
sys.meta_path.insert(0, Finder())
sys.argv[1:] = ["version"]
signal.signal(signal.SIGINT, signal.default_int_handler)
from etcdpilot.__main__ import run
run()
"""
WHILE_STARTING, IN_THE_COMMAND = "etcdpilot.cli.main", "etcdpilot.cli.version"


def run_with(place, module, folder):
    """Run `version`, and the function `place` when that imports `module`."""
    return subprocess.run(
        [sys.executable, "-c", PROGRAM, place, module],
        env=os.environ | {"TMPDIR": str(folder)},
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.parametrize(
    ("place", "module"),
    [
        ("class_definition", WHILE_STARTING),
        ("finalizer", WHILE_STARTING),
        ("class_definition", IN_THE_COMMAND),
        ("finalizer", IN_THE_COMMAND),
        ("library_that_keeps_only_the_text", IN_THE_COMMAND),
        ("task_that_is_cancelled_twice", IN_THE_COMMAND),
        ("half_built_event_loop", IN_THE_COMMAND),
    ],
)
def test_ctrl_c_stops_a_command_wherever_it_arrives(place, module, tmp_path):
    ended = run_with(place, module, tmp_path)
    assert ended.stderr.strip() == "Stopped. Run the same command again to continue."
    assert (ended.returncode, ended.stdout) == (130, "")


def test_without_ctrl_c_a_bug_is_still_reported(tmp_path):
    ended = run_with("bug", IN_THE_COMMAND, tmp_path)
    assert ended.returncode == 70
    assert "ValueError: a bug" in ended.stderr and "ZeroDivisionError" in ended.stderr
