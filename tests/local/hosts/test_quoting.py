"""A real shell reads any quoted value as one word."""

from __future__ import annotations

import os
import shutil
import subprocess

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from etcdpilot.hosts.connection.root_shell import ROOT_OUT, script_lines, waiting_command
from etcdpilot.hosts.scripts.shell_words import command, quote
from lab.support.extent import examples
from tests.hosts.other_systems import TCSH

NEEDS_ROOT = pytest.mark.skipif(os.getuid() != 0, reason="needs root")
SCRIPT = "for word; do printf '%s\\0' \"$word\"; done"

CORPUS = [
    "", " ", "a b", "'", "''", '"', "\\", "\\'", "$HOME", "$(id)", "`id`", "${x}", "$'\\n'", "a;id", "a&&id", "a|id", "a&",
    "a\nid", "\n", "\r", "\t", "*", "?", "[a]", "{a,b}", "~", "~root", "!", "!!", "#", "a#b", "-n", "--", "-rf", "<x", ">x",
    "(id)", "%s", "%n", "\x1b[0m", "\x7f", "é", "日本", "../..", "/etc/passwd", "a=b", "=", "'; touch /tmp/x; '", "'\\''",
    "\"'\"'\"", "$(printf '\\047')", "\udcff", "x" * 5000,
]  # fmt: skip


def words(line: str) -> list[str]:
    """The arguments that SCRIPT gets if a shell runs this line, as sshd does."""
    done = subprocess.run(
        ["/bin/sh", "-c", os.fsencode(line)], capture_output=True, check=True, cwd="/", timeout=20
    )
    return os.fsdecode(done.stdout).split("\0")[:-1]


def test_special_characters_reach_a_remote_script_unchanged():
    assert words(command(SCRIPT, *CORPUS)) == CORPUS


@NEEDS_ROOT
@pytest.mark.parametrize("login_shell", ["sh", "bash", TCSH], ids=os.path.basename)
def test_arguments_with_special_characters_reach_a_remote_script_unchanged(login_shell):
    shell = shutil.which(login_shell) or pytest.skip("this shell is not installed")
    said = script_lines(b"end", SCRIPT + "\ncat", *CORPUS) + b"its own\ninput\0"
    done = subprocess.run(
        [shell, "-c", waiting_command(with_password=False)],
        input=said,
        capture_output=True,
        check=True,
        timeout=20,
    )
    assert os.fsdecode(done.stdout.partition(ROOT_OUT)[2]).split("\0") == [
        *CORPUS,
        "its own\ninput",
        "end000",
    ]


@settings(max_examples=examples(150), deadline=None)
@given(
    st.lists(
        st.text(st.characters(exclude_characters="\0", exclude_categories=["Cs"]), max_size=30),
        max_size=6,
    )
)
def test_arguments_reach_a_remote_script_unchanged(given_words):
    assert words(command(SCRIPT, *given_words)) == given_words


def test_a_nul_is_refused():
    with pytest.raises(ValueError, match="NUL"):
        quote("a\0b")
