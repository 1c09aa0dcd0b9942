"""Types commands in a terminal, and keeps what stays on its screen."""

from __future__ import annotations

import os
import pty
import re
import select
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

# While one host asks for sudo's password, --verbose may go on printing about the others.
PROMPT = re.compile(rb"(\[y/N\]|\[\d+\]|to confirm|HOST): $|password for \S+ on the hosts: ")
CONTROL = re.compile(r"(\x1b\[[?\d;]*[A-Za-z]|[\r\n])")
# No line is wrapped, because the lengths of paths and numbers differ from run to run.
SETTINGS = {"TERM": "xterm", "NO_COLOR": "1", "COLUMNS": "2000"}
PATIENCE = 600


@dataclass
class TerminalSession:
    """`where`: words before each command, such as `ip netns exec NAME`."""

    folder: Path
    environment: Mapping[str, str]
    where: Sequence[str] = ()
    text: str = field(default="", init=False)

    def remark(self, sentence: str) -> None:
        """Tell the reader what has happened outside of this terminal."""
        self.text += f"# {sentence}\n"

    def type(self, line: str, *answers: str, code: int = 0) -> str:
        """Run a command, which must ask for exactly these answers. Return its screen."""
        ours, theirs = pty.openpty()
        path = f"{Path(sys.executable).parent}{os.pathsep}{self.environment['PATH']}"
        shell = subprocess.Popen(
            [*self.where, "bash", "--noprofile", "--norc", "-c", line],
            cwd=self.folder,
            env={**self.environment, **SETTINGS, "PATH": path},
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
            start_new_session=True,
        )
        os.close(theirs)
        unused = list(answers)
        try:
            screen = screen_after(converse(ours, unused))
        except BaseException:
            shell.kill()
            raise
        finally:
            ended_with = shell.wait()
            os.close(ours)
        print(f"$ {line}\n{screen}")
        assert (ended_with, unused) == (code, []), screen
        self.text += f"$ {line}\n{screen}\n"
        return screen


def converse(terminal: int, answers: list[str]) -> str:
    """Answer each prompt until the command ends. Return all that it has written."""
    output, answered, deadline = b"", 0, time.monotonic() + PATIENCE
    while select.select([terminal], [], [], max(0, deadline - time.monotonic()))[0]:
        try:
            output += os.read(terminal, 65536)
        except OSError:  # the other side is closed
            return output.decode()
        if PROMPT.search(output, answered):
            text, answered = output.decode(errors="replace"), len(output)
            assert answers, f"It asks one more question:\n{screen_after(text)}"
            os.write(terminal, f"{answers.pop(0)}\n".encode())
    raise AssertionError(f"It has not ended:\n{screen_after(output.decode())}")


def screen_after(output: str) -> str:
    """Return the lines that a terminal shows at the end: without status lines and progress bars."""
    lines, row, column = [""], 0, 0
    for piece in CONTROL.split(output):
        if piece == "\r":
            column = 0
        elif piece == "\n":
            row, column = row + 1, 0
            lines += [""] * (row + 1 - len(lines))
        elif piece == "\x1b[1A":
            row -= 1
        elif piece in ("\x1b[K", "\x1b[2K"):
            lines[row] = lines[row][: column if piece == "\x1b[K" else 0]
        elif not piece.startswith("\x1b"):
            line = lines[row].ljust(column)
            lines[row] = line[:column] + piece + line[column + len(piece) :]
            column += len(piece)
    text = "\n".join(map(str.rstrip, lines)).rstrip("\n")
    return text and f"{text}\n"
