"""Progress of long operations, such as downloads, for the command line."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar

from etcdpilot.libs.values import dataclass


@dataclass(frozen=True, slots=True)
class Progress:
    """`done` and `total`: in bytes, or 0 if unknown. Parts of one download are added up."""

    what: str
    done: int = 0
    total: int = 0
    part: str = ""


Listener = Callable[[Progress | None], None]  # None: everything has finished


def ignore(progress: Progress | None) -> None:
    return


listener: ContextVar[Listener] = ContextVar("listener", default=ignore)


def report(progress: Progress | None) -> None:
    listener.get()(progress)


def reported(pieces: Iterable[bytes], progress: Progress) -> Iterator[bytes]:
    """The same pieces; each is reported when the next one is asked for."""
    done = 0
    for piece in pieces:
        report(Progress(progress.what, done, progress.total, progress.part))
        yield piece
        done += len(piece)
    report(Progress(progress.what, done, progress.total, progress.part))
