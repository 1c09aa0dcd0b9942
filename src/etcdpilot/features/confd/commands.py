"""Runs check and reload commands: through the shell, with an end in time, and with everything they
started."""

import asyncio
import contextlib
import os
import re
import signal
import tempfile

from msgspec import Struct

from etcdpilot.files.environment import user_command_environment

_PLACE = re.compile(r"\{\{\s*\.(src|dest)\s*\}\}")
_KEPT_OUTPUT = 4096


class Ended(Struct, frozen=True):
    """`problem` is empty when the command did what it should, else what is wrong, in confd's words
    where it has any."""

    problem: str
    output: str


def filled(command: str, *, src: str, dest: str) -> str:
    """`{{.src}}` and `{{.dest}}` replaced. Nothing else is: other braces belong to the command."""
    return _PLACE.sub(lambda found: src if found.group(1) == "src" else dest, command)


async def run(command: str, seconds: float) -> Ended:
    """`seconds` 0 waits forever. A command that takes longer is killed with all that it
    started."""
    # A file, not a pipe: a service that the command has started may keep a pipe open, and `wait`
    # would wait until it is closed.
    with tempfile.TemporaryFile() as output:
        process = await asyncio.create_subprocess_shell(
            command,
            env=user_command_environment(),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=output,
            stderr=asyncio.subprocess.STDOUT,
            start_new_session=True,
        )
        code = None
        try:
            async with asyncio.timeout(seconds or None):
                code = await process.wait()
        except TimeoutError:
            return Ended(f"no answer within {seconds:g} s", "")
        finally:
            if code is None:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                await process.wait()
        output.seek(0)
        return Ended(_problem(code), output.read(_KEPT_OUTPUT).decode("utf-8", "replace").strip())


def _problem(code: int) -> str:
    if code < 0:
        return f"signal: {signal.strsignal(-code) or -code}".lower()
    return f"exit status {code}" if code else ""
