"""Progress of long operations, such as downloads, for the command line."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from msgspec import Struct

REPORT_EVERY = 16 << 20  # bytes


class DownloadProgress(Struct, frozen=True):
    """`done` and `total`: in bytes, or 0 if unknown. Parts of one download are added up."""

    what: str
    done: int = 0
    total: int = 0
    part: str = ""


Listener = Callable[[DownloadProgress | None], None]  # None: everything has finished


def ignore(progress: DownloadProgress | None) -> None:
    return


listener: ContextVar[Listener] = ContextVar("listener", default=ignore)
# Gets a line about the route to members.
route_listener: ContextVar[Callable[[str], None]] = ContextVar("routes", default=lambda _: None)


def report(progress: DownloadProgress | None) -> None:
    listener.get()(progress)


class Meter:
    """Counts the bytes of passes over a database. Those of a small one are never reported."""

    def __init__(self, subject: str) -> None:
        self.subject, self.has_reported = subject, False

    def begin(self, verb: str, total: int = 0) -> Callable[[int], None]:
        """End the pass before, and return what counts the bytes of the next one."""
        self.end()
        what, done, due = f"{verb} {self.subject}", 0, REPORT_EVERY

        def count(size: int) -> None:
            nonlocal done, due
            done += size
            if done >= due:
                due, self.has_reported = done + REPORT_EVERY, True
                report(DownloadProgress(what, min(done, total or done), total))

        return count

    def end(self) -> None:
        if self.has_reported:
            self.has_reported = False
            report(None)


@contextmanager
def metering(subject: str) -> Iterator[Meter]:
    """Yield a meter for passes over `subject`, and remove its display afterwards."""
    meter = Meter(subject)
    try:
        yield meter
    finally:
        meter.end()


def reported(pieces: Iterable[bytes], progress: DownloadProgress) -> Iterator[bytes]:
    """The same pieces; each is reported when the next one is asked for."""
    done = 0
    for piece in pieces:
        report(DownloadProgress(progress.what, done, progress.total, progress.part))
        yield piece
        done += len(piece)
    report(DownloadProgress(progress.what, done, progress.total, progress.part))
