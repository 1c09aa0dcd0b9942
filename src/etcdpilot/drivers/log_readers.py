"""Reads the log of a member: from the journal, from files, or from Kubernetes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from functools import partial
from itertools import takewhile
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct

from etcdpilot.kube.api_types import KubeNotFound, KubeRejected
from etcdpilot.libs.log_formats import parse_record, unwrap
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.containers import ENGINE_LOG, OWN_ENGINE
from etcdpilot.model.state.installed import LogSource

if TYPE_CHECKING:
    from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
    from etcdpilot.kube.api_client import KubeApi

PAUSE = 1.0  # seconds between two looks for new lines
AFTER_RESTART = 1000  # lines
DOING = "reading the log of etcd"
CURSOR = b"-- cursor: "

# The scripts print a place and an offset, each ended by a NUL, and then the lines.
# $1 how many lines, $2 the cursor of the last look, $3 the unit.
READ_JOURNAL = r"""
if [ -n "$2" ]; then set -- "--after-cursor=$2" "$3"; else set -- "--lines=$1" "$3"; fi
printf '\0\0'
journalctl -q --no-pager -a -o cat --show-cursor -u "$2" "$1"
"""

# With --since, older releases of systemd count --lines from the beginning, unless it is reversed.
RECENT_JOURNAL = 'journalctl -q --no-pager -a -o short-unix -r -S -1h -n "$1" -u "$2" | tac'
CHANGED_AT = 'date -u -r "$1" +%Y-%m-%dT%H:%M:%SZ 2>/dev/null || :'
RECENT_ENGINE = 'engine_log "$2" --since 1h --tail "$1" "$3"'
# $1 how many lines, $2 the time of the last line that was read, $3 the engine, $4 the container.
READ_ENGINE = r"""
[ -n "$2" ] && part=--since=$2 || part=--tail=$1
lines=$(engine_log "$3" "$part" "$4") || exit
printf '%s\0\0' "$(printf '%s\n' "$lines" | cut -d ' ' -f 1 | sort | tail -n 1)"
printf '%s\n' "$lines" | sed -n "/^$2 /!s/^[^ ]* //p"
"""

# $1 how many lines, $2 and $3 the place and offset of the last look, $4 a file, $5 a pattern of
# folders. There, each start of a container has a file of its own.
READ_FILES = r"""
files=$4 most=16777216
# shellcheck disable=SC2086 # a pattern
[ -z "$5" ] || files=$(IFS='' && ls -1dtr -- $5/*.log 2>/dev/null | tail -n 3)
newest=$(printf '%s\n' "$files" | tail -n 1)
[ -f "$newest" ] || exit 0
size=$(wc -c <"$newest") || exit 1
place=$(ls -Li -- "$newest") start=0
[ "$place" != "$2" ] || [ "$size" -lt "$3" ] || start=$3
[ $((size - start)) -le $most ] || start=$((size - most))
rest() { tail -c +$((start + 1)) -- "$newest" | head -c $((size - start)); }
printf '%s\0%s\0' "$place" $((size))
if [ -n "$2" ]; then
    [ "$size" -eq "$start" ] || rest
else
    {
        printf '%s\n' "$files" | sed '$d' | while IFS= read -r each; do tail -n "$1" -- "$each"; done
        [ "$size" -eq 0 ] || rest
    } | tail -n "$1"
fi
"""


class LogReader(Protocol):
    @property
    def source(self) -> str:
        """Where the log is, as part of a sentence."""

    async def tail(self, lines: int, *, previous: bool = False) -> str:
        """`previous`: of the container before this one. Other logs have their earlier runs."""

    async def recent(self, lines: int) -> str:
        """The last lines, with their times. It may leave out those before the last hour."""

    def follow(self, lines: int) -> AsyncIterator[str]:
        """The last lines and all further ones, in pieces of whole lines, also across restarts."""


class LogPiece(Struct, frozen=True):
    content: bytes = b""
    place: str = ""
    offset: str = "0"


class HostLog(Struct, frozen=True):
    run: RunScript
    log: LogSource
    host: str  # empty for this machine

    @property
    def source(self) -> str:
        return f"{self.log.place} on {self.host}" if self.host else self.log.place

    async def tail(self, lines: int, *, previous: bool = False) -> str:
        return (await self._read(lines, LogPiece())).content.decode(errors="replace")

    async def recent(self, lines: int) -> str:
        log = self.log
        if log.file:
            return await self._dated(await self.tail(lines))
        if log.pods or not (log.container or log.unit):
            return await self.tail(lines)
        script = RECENT_JOURNAL if log.unit else OWN_ENGINE + ENGINE_LOG + RECENT_ENGINE
        source = (log.unit,) if log.unit else log.container
        return (await self.run(DOING, script, str(lines), *source)).decode(errors="replace")

    async def follow(self, lines: int) -> AsyncIterator[str]:
        piece, begun = LogPiece(), b""
        while True:
            piece = await self._read(lines, piece)
            whole, _, begun = (begun + piece.content).rpartition(b"\n")
            if whole:
                yield whole.decode(errors="replace")
            await asyncio.sleep(PAUSE)

    async def _dated(self, text: str) -> str:
        """Give the last lines the time of the file if they have none, as after a wrong flag."""
        lines = text.splitlines()
        undated = len([*takewhile(lambda x: not parse_record(unwrap(x)).time, reversed(lines))])
        if not undated:
            return text
        time = (await self.run(DOING, CHANGED_AT, self.log.file)).decode(errors="replace").strip()
        lines[-undated:] = (f"{time} {each}" if time else each for each in lines[-undated:])
        return "\n".join(lines)

    async def _read(self, lines: int, last: LogPiece) -> LogPiece:
        log = self.log
        if log.file or log.pods:
            pods = "" if log.file else log.pods
            words = [READ_FILES, str(lines), last.place, last.offset, log.file, pods]
        elif log.container and not log.unit:
            words = [OWN_ENGINE + ENGINE_LOG + READ_ENGINE, str(lines), last.place, *log.container]
        elif log.unit:
            words = [READ_JOURNAL, str(lines), last.place, log.unit]
        else:
            raise HostFailed(self.host, "The log location of this etcd is unknown.")
        place, _, rest = (await self.run(DOING, *words)).partition(b"\0")
        offset, _, content = rest.partition(b"\0")
        before, _, last_line = content.removesuffix(b"\n").rpartition(b"\n")
        if not offset and last_line.startswith(CURSOR):
            place, content = last_line.removeprefix(CURSOR), before and before + b"\n"
        found = place.decode(errors="replace") or last.place
        return LogPiece(content, found, offset.decode(errors="replace") or last.offset)


class ContainerLog(Struct, frozen=True):
    api: KubeApi
    namespace: str
    pod: str
    container: str

    @property
    def source(self) -> str:
        return f"the pod {self.namespace}/{self.pod}"

    async def tail(self, lines: int, *, previous: bool = False) -> str:
        return await self.api.logs(
            self.namespace, self.pod, container=self.container, lines=lines, previous=previous
        )

    async def recent(self, lines: int) -> str:
        place, texts = (self.namespace, self.pod), []
        read = partial(self.api.logs, *place, container=self.container, lines=lines, seconds=3600)
        for previous in (True, False):
            with suppress(KubeRejected):  # there is no such container
                texts.append(await read(previous=previous))
        return "\n".join(dict.fromkeys(texts))  # between two starts, both are the same

    async def follow(self, lines: int) -> AsyncIterator[str]:
        """Kubernetes ends the stream with the container. Until the next one starts, it refuses, or
        sends the same lines again."""
        shown = ""
        async for shown in self._stream(lines):
            yield shown
        while True:
            await asyncio.sleep(PAUSE)
            try:
                known = (await self.tail(AFTER_RESTART)).splitlines()
                is_new = shown not in known
                async for line in self._stream(AFTER_RESTART):
                    if is_new:
                        yield (shown := line)
                    is_new = is_new or line == shown
            except KubeNotFound, KubeRejected:
                continue

    async def _stream(self, lines: int) -> AsyncIterator[str]:
        place = (self.namespace, self.pod)
        async for line in self.api.follow_logs(*place, container=self.container, lines=lines):
            if line.strip():
                yield line.rstrip("\n")
