"""A file that is being received. Readers wait for the part that they need.

So the pages of a snapshot are verified while it is received, on another processor. This takes about
a second for each gigabyte."""

import threading

from etcdpilot.libs.snapshot.trailer import Trailer

NOTHING = Trailer(0, b"", b"", b"")


class Arrival:
    """How much of the file was received. The receiver updates it, and threads that read the file
    wait for it."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._total: int | None = None
        self._there = 0
        self._ended = False
        self._trailer = NOTHING
        self.read = 0  # bytes that the verification has taken

    def expect(self, total: int) -> None:
        """The size of the whole file, as soon as it is known."""
        with self._changed:
            self._total = total
            self._changed.notify_all()

    def came(self, there: int) -> None:
        """Record how many bytes are in the file."""
        with self._changed:
            self._there = there
            self._changed.notify_all()

    def end(self, trailer: Trailer = NOTHING) -> None:
        """Record that nothing more will be received. Without a trailer, the file is incomplete.
        Only the first call counts."""
        with self._changed:
            self._trailer = self._trailer if self._ended else trailer
            self._ended = True
            self._changed.notify_all()

    def total(self) -> int | None:
        """The size of the whole file; waits until it is known. None if the transfer ended
        before."""
        with self._changed:
            self._changed.wait_for(lambda: self._ended or self._total is not None)
            return self._total

    def wait_for(self, end: int) -> None:
        """Wait until the first `end` bytes were received, or the transfer has ended."""
        if self._there < end and not self._ended:
            with self._changed:
                self._changed.wait_for(lambda: self._ended or self._there >= end)

    def trailer(self) -> Trailer:
        """The checksums that were computed during the transfer. Waits for its end."""
        with self._changed:
            self._changed.wait_for(lambda: self._ended)
            return self._trailer
