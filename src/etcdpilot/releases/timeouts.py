"""Waits for networks and programs, with limits for those that do not answer."""

import math
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from etcdpilot.files.environment import child_environment
from etcdpilot.model.addresses import PROXIES
from etcdpilot.model.reports.progress import DownloadProgress, report

EACH_SECONDS = 3.0
ALL_SECONDS = 6.0
ONLINE_SECONDS = 30.0
SHORTEST = 0.5
TICK = 0.1
LOOKING = "Looking for a release of etcd"


@dataclass(slots=True)
class Patience:
    """How long to wait for a first answer. `each` is the limit for one attempt, `left` the
    remaining time for all attempts together."""

    each: float = EACH_SECONDS
    left: float = ALL_SECONDS

    def limit(self) -> float:
        """Seconds for the next attempt. Raises TimeoutError if there is no time left."""
        if self.left < SHORTEST:
            raise TimeoutError("not tried, because nothing on the network has answered")
        return min(self.each, self.left)

    def spent(self, seconds: float) -> TimeoutError:
        """Subtract the time of an attempt that got no answer. Returns the error to raise."""
        self.left -= seconds
        return TimeoutError(f"no answer within {seconds:.0f} s")

    def answered(self) -> None:
        """There is a network, so the short limits no longer apply: it may be a slow one."""
        self.each, self.left = max(self.each, ONLINE_SECONDS), math.inf


def patient() -> Patience:
    """The limits for a source that the user has chosen."""
    return Patience(60, math.inf)


class Call[Result](threading.Thread):
    """A call that can be abandoned, such as a query to a name server that does not answer."""

    def __init__(self, call: Callable[[], Result]) -> None:
        super().__init__(daemon=True)
        self.call = call
        self.result: list[Result] = []
        self.error: Exception | None = None

    def run(self) -> None:
        try:
            self.result.append(self.call())
        except Exception as error:
            self.error = error


def first_answer[Result](call: Callable[[], Result], patience: Patience) -> Result:
    """The result of the call, or its error. Raises TimeoutError if it takes too long. The call gets
    more time if it tells `patience` meanwhile that something has answered."""
    limit, running, begun = patience.limit(), Call(call), time.monotonic()
    running.start()
    while running.is_alive() and time.monotonic() - begun < (limit := patience.limit()):
        report(DownloadProgress(LOOKING))
        running.join(TICK)
    report(None)
    if running.is_alive():
        raise patience.spent(limit)
    if running.error is not None:
        raise running.error
    return running.result[0]


def run_program(
    words: list[str],
    directory: Path,
    *,
    timeout: float,
    patience: Patience | None = None,
    received: Callable[[], int] = lambda: 0,
    what: str = "",
    environment: dict[str, str] | None = None,
) -> subprocess.CompletedProcess[str]:
    """Run a program that downloads or builds something, and report how much it has `received`.

    Raises TimeoutError after `timeout` seconds in which it has received nothing more. With
    `patience`, the first bytes must arrive in that time. The program never continues after this
    returns or raises.
    """
    limit = patience.limit() if patience else timeout
    begun = last_progress = time.monotonic()
    before = 0
    with tempfile.TemporaryFile("w+") as out, tempfile.TemporaryFile("w+") as err:
        running = subprocess.Popen(
            words,
            cwd=directory,
            env=environment or child_environment(needed=PROXIES),
            stdin=subprocess.DEVNULL,
            stdout=out,
            stderr=err,
        )
        try:
            while running.poll() is None:
                waited, done = time.monotonic() - begun, received()
                if patience and not done and waited > limit:
                    raise patience.spent(limit)
                if done != before:
                    before, last_progress = done, time.monotonic()
                if time.monotonic() - last_progress > timeout:
                    how = "received nothing more for" if done else "did not finish within"
                    raise TimeoutError(f"`{words[0]}` {how} {timeout:.0f} s")
                if what:
                    report(DownloadProgress(what if done or not patience else LOOKING, done))
                time.sleep(TICK)
        finally:
            running.kill()
            running.wait()
            if what:
                report(None)
        if patience and received():
            patience.answered()
        out.seek(0)
        err.seek(0)
        return subprocess.CompletedProcess(words, running.returncode, out.read(), err.read())


def size_of(folder: Path, pattern: str = "*") -> int:
    """Bytes in the files of a folder that another program writes."""
    total = 0
    for path in folder.rglob(pattern):
        try:
            total += path.stat().st_size if path.is_file() else 0
        except OSError:
            continue  # renamed or removed in this moment
    return total
