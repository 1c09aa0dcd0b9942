"""Questions that commands ask."""

from __future__ import annotations

import os
import pty
import subprocess
import sys
import termios
from contextlib import redirect_stdout
from types import SimpleNamespace

import click
import pytest
from click.testing import CliRunner

from etcdpilot.console.changing.dialog import WAYS_BACK, confirm, confirm_name, print_ways_back
from etcdpilot.console.selecting.endpoint_selection import ClusterOptions


def test_an_invalid_answer_to_a_question_is_explained(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    @click.command()
    def ask() -> None:
        monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
        confirm("Restore dev?")
        click.echo("restored")

    shown = CliRunner().invoke(ask, input="dev\nY\n").output
    assert "Restore dev? [y/N]: " in shown
    assert "Type y for yes, or n for no." in shown and shown.endswith("restored\n")
    assert "restored" not in CliRunner().invoke(ask, input="\n").output


def test_a_mistyped_name_of_the_cluster_is_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    @click.command()
    def ask() -> None:
        monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
        shop = SimpleNamespace(wanted=SimpleNamespace(name="shop", pods=None))
        confirm_name(shop, None, question="It stops.", refused="No terminal.", why="")  # type: ignore[arg-type]

    error = CliRunner().invoke(ask, input="y\n").exception
    assert str(error).startswith("You typed `y`, not `shop`. Nothing was changed.")
    assert CliRunner().invoke(ask, input="shop\n").exception is None


ASK_PASSPHRASE = """
import asyncio, getpass, os
from etcdpilot.libs.prompts import ask_in_own_thread
try:
    asyncio.run(ask_in_own_thread(lambda: getpass.getpass("Passphrase: ")))
except KeyboardInterrupt:
    os._exit(130)
"""


def test_after_ctrl_c_at_a_passphrase_the_terminal_shows_again_what_is_typed() -> None:
    screen, terminal = pty.openpty()
    words = ["setsid", "--ctty", "--wait", sys.executable, "-c", ASK_PASSPHRASE]
    with subprocess.Popen(words, stdin=terminal, stdout=terminal, stderr=terminal) as asking:
        assert b"Passphrase: " in os.read(screen, 1000)
        assert not termios.tcgetattr(terminal)[3] & termios.ECHO
        os.write(screen, b"\x03")
    assert asking.returncode == 130
    assert termios.tcgetattr(terminal)[3] & termios.ECHO
    os.close(terminal)
    os.close(screen)


def test_a_command_that_logs_in_again_asks_for_the_password_once(monkeypatch) -> None:
    for variable in ("ETCDPILOT_PASSWORD", "ETCDCTL_PASSWORD"):
        monkeypatch.delenv(variable, raising=False)

    @click.command()
    def watch() -> None:
        monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
        options = ClusterOptions(user="root")
        click.echo([options.login()[1] for _ in range(2)])

    assert CliRunner().invoke(watch, input="one\ntwo\n").stdout.endswith("['one', 'one']\n")


def test_the_way_back_goes_to_stderr_if_the_reader_of_stdout_has_ended(capsys):
    reader, writer = os.pipe()
    os.close(reader)
    ctx = click.Context(click.Command("restore"))
    ctx.meta[WAYS_BACK] = [("the way back", False)]
    with os.fdopen(writer, "w") as closed, redirect_stdout(closed):
        print_ways_back(ctx)
        print_ways_back(ctx)
    assert capsys.readouterr().err == "the way back\n"
