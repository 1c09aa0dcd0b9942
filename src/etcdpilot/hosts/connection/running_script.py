"""A script in a root shell: sends its input, and reads its outputs up to its end."""

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial

from msgspec import Struct

from etcdpilot.hosts.connection.root_shell import STATUS_DIGITS, Process, script_lines

STALLED_SECONDS = 120.0  # for one piece of a script's input
PIECE = 1 << 20
MOST_PRINTED = 64 << 20  # by one script; a host that was taken over may never stop


class Stalled(Exception):
    """The host does not read the input of a script any more."""


class Printed(Struct, frozen=True):
    """The result of a script. `status` is None if its end was not seen. `ended` may say why."""

    out: bytes
    err: bytes
    status: int | None
    ended: str


class RunningScript:
    """Its output ends at a random mark, which the root shell prints with the exit status."""

    def __init__(self, process: Process, script: str, *arguments: str) -> None:
        self._process, self._mark = process, secrets.token_hex(12).encode()
        self._held = b""  # the last bytes, which may be the beginning of the mark
        self._status: int | None = None
        with suppress(BrokenPipeError, ConnectionResetError):  # the caller reads why it has ended
            process.stdin.write(script_lines(self._mark, script, *arguments))

    def close(self) -> None:
        self._process.close()

    def end_input(self) -> None:
        self._process.stdin.write_eof()

    async def read(self) -> bytes:
        """Return the next piece of its output, or nothing at the end."""
        length = len(self._mark) + STATUS_DIGITS
        while self._status is None and (piece := await self._process.stdout.read(PIECE)):
            text = self._held + piece
            at = text.find(self._mark)
            digits = text[at + len(self._mark) : at + length]
            if at >= 0 and len(digits) == STATUS_DIGITS and digits.isdigit():
                self._status = int(digits)
                return text[:at]
            ready, self._held = text[:-length], text[-length:]
            if ready:
                return ready
        return b""

    async def converse(self, stdin: Iterable[bytes], patience: float) -> Printed:
        """Write its input and read both outputs. It must end `patience` seconds after its input."""
        process = self._process
        # If the connection is lost, both raise. An error that is not retrieved prints a traceback.
        errors = partial(process.stderr.read, PIECE)
        reading = asyncio.gather(read_all(self.read), read_all(errors), return_exceptions=True)
        reading.add_done_callback(lambda done: done.cancelled() or done.exception())
        try:
            await self._feed(stdin)
            self.end_input()
            deadline = asyncio.get_running_loop().time() + patience
            async with asyncio.timeout_at(deadline):
                out, err = await reading
        finally:
            reading.cancel()
        if isinstance(out, BaseException):
            raise out
        if isinstance(err, BaseException):
            raise err
        async with asyncio.timeout_at(deadline):
            await process.wait_closed()
        signal = process.exit_signal
        return Printed(out, err, self._status, f"signal {signal[0]}" if signal else "")

    async def _feed(self, stdin: Iterable[bytes]) -> None:
        try:
            for piece in stdin:
                self._process.stdin.write(piece)
                async with asyncio.timeout(STALLED_SECONDS):
                    await self._process.stdin.drain()
        except TimeoutError:
            raise Stalled from None
        except BrokenPipeError, ConnectionResetError:
            return  # the caller reads why it has ended


async def read_all(read: Callable[[], Awaitable[bytes]]) -> bytes:
    """Everything until the end. OSError if it is too much to be an answer."""
    found = bytearray()
    while piece := await read():
        found += piece
        if len(found) > MOST_PRINTED:
            raise OSError(f"the host sent more than {MOST_PRINTED >> 20} MiB")
    return bytes(found)
