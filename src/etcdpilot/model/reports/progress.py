"""Progress of long operations, such as downloads, for the command line."""

from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar

from etcdpilot.libs.values import dataclass


@dataclass(frozen=True, slots=True)
class DownloadProgress:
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


def reported(pieces: Iterable[bytes], progress: DownloadProgress) -> Iterator[bytes]:
    """The same pieces; each is reported when the next one is asked for."""
    done = 0
    for piece in pieces:
        report(DownloadProgress(progress.what, done, progress.total, progress.part))
        yield piece
        done += len(piece)
    report(DownloadProgress(progress.what, done, progress.total, progress.part))
