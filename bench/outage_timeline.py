"""Records what clients and the operator see while a command ends an outage."""

from __future__ import annotations

import re
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path

from bench.harness import PATIENCE, Words, plain_environment, wait_for

MEMBERS = range(3)
SECONDS_TO_NOTICE = 6  # between a fault and its cure
WIDTH = 30  # of a bar


@dataclass
class Timeline:
    """All times are seconds since the start of the command."""

    began: float = field(default_factory=time.monotonic)
    lines: list[tuple[float, str]] = field(default_factory=list)
    first_write: float = PATIENCE
    ended: float = 0.0
    healthy: float = 0.0
    code: int = 0
    megabytes: float = 0.0  # the peak of the command's own process

    def now(self) -> float:
        return time.monotonic() - self.began

    @property
    def longest_silence(self) -> float:
        moments = (0.0, *(at for at, text in self.lines if text), self.ended)
        return max(later - earlier for earlier, later in pairwise(moments))

    def drawn(self) -> str:
        """Give each line a bar for the time since the line before."""
        marks = [(self.ended, f"[exit {self.code}]")]
        if self.healthy:
            marks += [(self.first_write, "[first write]"), (self.healthy, "[healthy]")]
        events = sorted([(0.0, ""), *(x for x in self.lines if x[1]), *marks], key=lambda x: x[0])
        rows = []
        for (before, _), (at, text) in pairwise(events):
            start, end = (round(each * WIDTH / events[-1][0]) for each in (before, at))
            rows.append(f"{at:7.2f} |{' ' * start + '#' * (end - start):{WIDTH}}| {text}")
        return "\n".join(rows)

    def follow(self, words: Words, **how: object) -> Timeline:
        """Run a command, and note its lines and its memory."""
        pipes = {
            "stdin": subprocess.DEVNULL,
            "stdout": subprocess.PIPE,
            "stderr": subprocess.STDOUT,
        }
        with subprocess.Popen(words, text=True, **pipes, **how) as process:
            threading.Thread(target=self.watch_memory, args=(process,), daemon=True).start()
            self.lines += ((self.now(), line.rstrip()) for line in process.stdout)
        self.ended, self.code = self.now(), process.returncode
        return self

    def watch_memory(self, process: subprocess.Popen[str]) -> None:
        while process.returncode is None and self.now() < PATIENCE:
            with suppress(OSError):
                status = Path(f"/proc/{process.pid}/status").read_text()
                for kibibytes in re.findall(r"VmHWM:\s*(\d+)", status):
                    self.megabytes = int(kibibytes) * 1024 / 1e6
            time.sleep(0.1)
        process.kill()


def follow_successful(words: Words, *, draws: bool, **how: object) -> Timeline:
    """Follow a command, which must succeed. `draws` prints its timeline."""
    timeline = Timeline().follow(words, **{"env": plain_environment(), **how})
    if timeline.code:
        raise ChildProcessError(timeline.drawn())
    if draws:
        print(timeline.drawn())
    return timeline


def until_healthy(
    words: Words,
    writes: Callable[[int], bool],
    members: Sequence[int],
    codes: Sequence[int],
    **how: object,
) -> Timeline:
    """Follow a command until it has exited with one of `codes`, and each of the members has
    acknowledged a write."""
    timeline, has_written = Timeline(), threading.Event()

    def client(member: int) -> None:
        while not has_written.is_set():
            if writes(member):
                timeline.first_write = min(timeline.first_write, timeline.now())
                has_written.set()
            has_written.wait(0.05)

    with ThreadPoolExecutor() as clients:
        clients.map(client, members)
        try:
            if timeline.follow(words, **how).code not in codes:
                raise ChildProcessError(timeline.drawn())
            what = f"a write through each member, after:\n{timeline.drawn()}"
            wait_for(lambda: all(map(writes, members)), what)
            timeline.healthy = timeline.now()
        finally:
            has_written.set()
    timeline.first_write = min(timeline.first_write, timeline.healthy)
    return timeline
