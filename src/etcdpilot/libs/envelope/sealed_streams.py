"""Seals and opens content of any size, in little memory. All of it blocks: call it in a thread."""

import io
import re
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from compression import zstd
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

import pyrage

from etcdpilot.libs.envelope.age_keys import AgeIdentity, recipients_of

PIECE = 1 << 20
# The positive levels need twice the time for values that are compressed or encrypted already, and
# would not keep up with a snapshot.
STREAM_LEVEL = -1
# If a piece keeps three quarters of its size, the next ones lose little more than their runs of
# zeros, in half of the time.
HOPELESS, QUICK_LEVEL, QUICK_PIECES = 0.75, -50, 7
Write = Callable[[bytes], object]

WORK = re.compile(rb"age-encryption\.org/v1\n-> scrypt \S+ (\d+)\n")
ENOUGH_WORK = 17  # 2^17 rounds, and 128 MiB
ENCRYPTIONS, DECRYPTIONS = 4, 50  # a refusal to decrypt takes milliseconds


class NotOpened(Exception):
    """The message is a sentence without a full stop."""


class WrongKey(NotOpened):
    pass


class Source(io.RawIOBase):
    """Pieces as a file. `error`: what they have raised, which pyrage would turn into text."""

    def __init__(self, pieces: Iterable[bytes]) -> None:
        self._pieces, self._waiting = iter(pieces), memoryview(b"")
        self.error: BaseException | None = None

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        try:
            while not self._waiting:
                self._waiting = memoryview(next(self._pieces))
        except StopIteration:
            return 0
        except BaseException as error:
            self.error = error
            raise
        size = min(len(buffer), len(self._waiting))
        buffer[:size], self._waiting = self._waiting[:size], self._waiting[size:]
        return size


class Sink(io.RawIOBase):
    """A function as a file. It remembers its error, because pyrage drops that of its last write."""

    def __init__(self, write: Write) -> None:
        self._write = write
        self.error: BaseException | None = None

    def writable(self) -> bool:
        return True

    def write(self, piece: Any) -> int:
        if self.error is None and not self.closed:
            try:
                self._write(bytes(piece))
            except BaseException as error:
                self.error = error
                raise
        return len(piece)


def _pump(through: Callable[[Any, Any], object], pieces: Iterable[bytes], write: Write) -> None:
    """pyrage asks for 8 KiB at a time. The buffers answer that without running Python."""
    source, sink = Source(pieces), Sink(write)
    writer = io.BufferedWriter(sink, PIECE)
    try:
        through(io.BufferedReader(source, PIECE), writer)
        writer.flush()
    except Exception:
        if not (source.error or sink.error):
            raise
    finally:
        sink.close()
    if error := source.error or sink.error:
        raise error


def seal(pieces: Iterable[bytes], write: Write, recipients: Sequence[str]) -> None:
    """Compress, then encrypt. Each piece becomes a frame of zstd, so it should be large."""
    keys = recipients_of(recipients)
    with closing(_one_ahead(_compressed(pieces))) as frames:
        _pump(lambda source, sink: pyrage.encrypt_io(source, sink, keys), frames, write)


def _compressed(pieces: Iterable[bytes]) -> Iterator[bytes]:
    usual, quick = map(zstd.ZstdCompressor, (STREAM_LEVEL, QUICK_LEVEL))
    frame, quick_left = b"", 0
    for piece in pieces:
        frame = (quick if quick_left else usual).compress(piece, usual.FLUSH_FRAME)
        if quick_left:
            quick_left -= 1
        elif len(frame) > HOPELESS * len(piece):
            quick_left = QUICK_PIECES
        yield frame
    if not frame:
        yield usual.flush()


def _one_ahead(pieces: Iterator[bytes]) -> Generator[bytes]:
    """Another thread makes the next piece meanwhile."""
    with ThreadPoolExecutor(1) as pool:
        coming = pool.submit(next, pieces, None)
        while (piece := coming.result()) is not None:
            coming = pool.submit(next, pieces, None)
            yield piece


def decrypt(pieces: Iterable[bytes], write: Write, identities: Sequence[AgeIdentity]) -> None:
    """Raises NotOpened, perhaps after a part was written."""
    failures: list[Exception] = []

    def through(source: Any, sink: Any) -> None:
        try:
            pyrage.decrypt_io(source, sink, identities)
        except (pyrage.DecryptError, OSError) as error:
            failures.append(error)

    _pump(through, pieces, write)
    if failures and "no matching keys" in str(failures[0]).lower():
        raise WrongKey("it was encrypted for other keys")
    if failures:
        raise NotOpened(f"it was changed, or its end is missing (age: {failures[0]})")


def unseal(pieces: Iterable[bytes], write: Write, identities: Sequence[AgeIdentity]) -> None:
    """Decrypt, then decompress. Raises NotOpened, perhaps after a part was written."""
    decompressor = zstd.ZstdDecompressor()

    def decompress(piece: bytes) -> None:
        nonlocal decompressor
        while piece:
            if decompressor.eof:
                decompressor = zstd.ZstdDecompressor()
            write(decompressor.decompress(piece, PIECE))
            while not (decompressor.needs_input or decompressor.eof):
                write(decompressor.decompress(b"", PIECE))
            piece = decompressor.unused_data

    try:
        decrypt(pieces, decompress, identities)
    except zstd.ZstdError as error:
        raise NotOpened(f"its content is not in the format of zstd ({error})") from None
    if not decompressor.eof:
        raise NotOpened("the end of its content is missing")


def sealed(content: bytes, recipients: Sequence[str]) -> bytes:
    return pyrage.encrypt(zstd.compress(content), recipients_of(recipients))


def unsealed(content: bytes, identities: Sequence[AgeIdentity], most: int) -> bytes:
    """Raises NotOpened, also if there are more than `most` bytes in it."""
    opened = bytearray()

    def keep(piece: bytes) -> None:
        opened.extend(piece)
        if len(opened) > most:
            raise NotOpened(f"it contains more than {most} bytes")

    unseal([content], keep, identities)
    return bytes(opened)


# Files of age that a passphrase opens.
#
# age times a short run of scrypt to choose the work factor, and to decide which ones it accepts. On
# a busy machine that measurement can be far too low, so it is repeated.


def with_passphrase(content: bytes, passphrase: str) -> bytes:
    by_work: dict[int, bytes] = {}
    for _ in range(ENCRYPTIONS):
        encrypted = pyrage.passphrase.encrypt(content, passphrase)
        work = WORK.match(encrypted)
        by_work[int(work[1]) if work else ENOUGH_WORK] = encrypted
        if max(by_work) >= ENOUGH_WORK:
            break
    return by_work[max(by_work)]


def without_passphrase(encrypted: bytes, passphrase: str) -> bytes:
    """Raises NotOpened."""
    for _ in range(DECRYPTIONS):
        try:
            return pyrage.passphrase.decrypt(encrypted, passphrase)
        except (pyrage.DecryptError, OSError) as error:
            if "excessive work" not in str(error).lower():
                raise NotOpened("the passphrase is wrong, or the file was changed") from None
    raise NotOpened("it needs more work than age allows on this machine; use a faster one")
