"""The three ways to run: once, at intervals, and at every change."""

import asyncio
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from etcdpilot.etcd.call_errors import Compacted
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.features.confd.confd_log import ConfdLog
from etcdpilot.features.confd.confd_settings import ConfdSettings, Resource
from etcdpilot.features.confd.resource_file import read_resource
from etcdpilot.features.confd.resource_update import Processor, ResourceOutcome
from etcdpilot.features.confd.templates.world import TemplateEnvironment
from etcdpilot.files.permissions import require_trusted
from etcdpilot.files.user_files import read_text
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.errors import EtcdpilotError, SpecError
from etcdpilot.model.etcd.answers import EventType
from etcdpilot.model.inputs import CONFD_TOML

_WRONG = (ResourceOutcome.FAILED, ResourceOutcome.RELOAD_OWED)
FIRST_PAUSE, LONGEST_PAUSE = 0.1, 10.0
BACKEND_PAUSE = 2.0


# Where keys come from: a state of some paths at one revision, and every change after it.


class State(Struct, frozen=True):
    """Keys and values at or below the paths asked for, as they were at one revision."""

    entries: Mapping[bytes, bytes]
    revision: int


class KeyUpdate(Struct, frozen=True):
    """One key's new value, or None when it was deleted."""

    key: bytes
    value: bytes | None


class HistoryLost(Exception):
    """The changes since that revision are not to be had any more (compacted): take a new state."""


class KeySource(Protocol):
    """A path covers its own key and everything below it: /foo covers /foo/a and not /foobar; "/"
    covers all."""

    async def state(self, paths: Sequence[str]) -> State:
        """Raises EtcdpilotError when it cannot be had."""

    def changes(self, path: str, after: int) -> AsyncGenerator[KeyUpdate]:
        """Every change after a revision, none left out or doubled, for as long as it is listened
        to; HistoryLost."""


def covers(path: str, key: bytes) -> bool:
    own = path.encode()
    return path == "/" or key == own or key.startswith(own + b"/")


def outermost(paths: Sequence[str]) -> tuple[str, ...]:
    """The paths that no other of them covers."""
    kept: list[str] = []
    for path in sorted(set(paths)):
        if not any(covers(outer, path.encode()) for outer in kept):
            kept.append(path)
    return tuple(kept)


# So many ranges are asked for at once; etcd answers them from one revision all the same.
_AT_ONCE = 32


class EtcdSource:
    """The keys of a real etcd."""

    def __init__(self, client: CoreClient) -> None:
        self._client = client

    async def state(self, paths: Sequence[str]) -> State:
        """One revision for all: that of the first answer."""
        outer = outermost(paths)
        if not outer:
            return State({}, 0)
        first = await self._client.kv.range(_prefix(outer[0]), prefix=True)
        revision = first.header.revision
        gate = asyncio.Semaphore(_AT_ONCE)

        async def read(path: str) -> Sequence[KeyValue]:
            async with gate:
                answer = await self._client.kv.range(_prefix(path), prefix=True, revision=revision)
            return answer.kvs

        answers = zip(outer, [first.kvs, *await asyncio.gather(*map(read, outer[1:]))], strict=True)
        entries = {kv.key: kv.value for path, kvs in answers for kv in kvs if covers(path, kv.key)}
        return State(entries, revision)

    async def changes(self, path: str, after: int) -> AsyncGenerator[KeyUpdate]:
        try:
            async with self._client.watch(
                _prefix(path), prefix=True, start_revision=after + 1
            ) as events:
                async for event in events:
                    if covers(path, event.kv.key):
                        value = event.kv.value if event.type is EventType.PUT else None
                        yield KeyUpdate(event.kv.key, value)
        except Compacted as compacted:
            raise HistoryLost(str(compacted)) from None


def _prefix(path: str) -> str:
    return "" if path == "/" else path


@dataclass(slots=True)
class Confd:
    settings: ConfdSettings
    source: KeySource
    world: TemplateEnvironment
    log: ConfdLog
    last_failure: str = ""  # of the last time that all were made

    async def once(self) -> bool:
        """Every resource one time; whether all went well. Raises EtcdpilotError when etcd cannot be
        read."""
        resources, unread = find_resources(self.settings, self.log)
        paths = [path for resource in resources for path in resource.paths]
        state = await self.source.state(paths)
        self.last_failure = ""
        for resource in resources:
            processor = Processor(resource, self.settings, self.world, self.log)
            if await processor.process(below(resource, state.entries)) in _WRONG:
                self.last_failure = processor.reason
        return not self.last_failure and not unread

    async def at_intervals(self) -> None:
        """Never returns. What failed is tried again before the interval is over, unless
        `compat`."""
        pause = FIRST_PAUSE
        while True:
            try:
                is_done = await self.once()
            except EtcdpilotError as error:
                self.log.error(one_line(error))
                is_done = False
            if is_done or self.settings.compat:
                pause = FIRST_PAUSE
                await asyncio.sleep(self.settings.interval)
            else:
                await asyncio.sleep(min(self.settings.interval, pause))
                pause = min(pause * 2, LONGEST_PAUSE)

    async def on_change(self) -> None:
        """Never returns. Processes each resource, in its own task, whenever one of its keys
        changes."""
        resources, unread = find_resources(self.settings, self.log)
        if resources:
            await WatchedKeys(self, resources).run()
        elif unread:
            raise SpecError("No resource could be read.")


def below(resource: Resource, entries: Mapping[bytes, bytes]) -> dict[bytes, bytes]:
    return {
        key: value
        for key, value in entries.items()
        if any(covers(path, key) for path in resource.paths)
    }


def one_line(error: Exception) -> str:
    parts = [part.strip() for part in str(error).split("\n") if part.strip()]
    return "".join(
        f"{each} " if each.endswith((".", ":")) else f"{each}; " for each in parts
    ).rstrip("; ")


class WatchedKeys:
    """Holds every key that some resource looks at, brings it up to date, and tells the resources
    that it concerns."""

    def __init__(self, confd: Confd, resources: list[Resource]) -> None:
        self.confd = confd
        self.workers = [ResourceWorker(confd, resource) for resource in resources]
        self.by_path: dict[bytes, list[ResourceWorker]] = {}
        for worker in self.workers:
            for path in outermost(worker.resource.paths):
                self.by_path.setdefault(path.encode(), []).append(worker)
        self.paths = outermost([path for resource in resources for path in resource.paths])

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            for worker in self.workers:
                tasks.create_task(worker.run())
            tasks.create_task(self.follow())

    async def follow(self) -> None:
        """A state, then its changes; a new state whenever the changes were lost."""
        while True:
            try:
                state = await self.confd.source.state(self.paths)
                for worker in self.workers:
                    worker.begin(below(worker.resource, state.entries))
                await self.changes_after(state.revision)
            except* HistoryLost:
                self.confd.log.warning(
                    "Some changes were compacted before they were received: all keys are read again"
                )
            except* EtcdpilotError as group:
                self.confd.log.error("; ".join(one_line(error) for error in group.exceptions))
                await asyncio.sleep(BACKEND_PAUSE)

    async def changes_after(self, revision: int) -> None:
        """One watch for each path; ends only with an error."""
        if not self.paths:
            await asyncio.Event().wait()
        async with asyncio.TaskGroup() as tasks:
            for path in self.paths:
                tasks.create_task(self.listen(path, revision))

    async def listen(self, path: str, revision: int) -> None:
        async with aclosing(self.confd.source.changes(path, revision)) as changes:
            async for change in changes:
                for worker in self.concerned(change.key):
                    worker.take(change)

    def concerned(self, key: bytes) -> list[ResourceWorker]:
        """Who looks at this key: by each of the folders above it, so that the cost is its depth and
        not our number."""
        found = [*self.by_path.get(key, ()), *self.by_path.get(b"/", ())]
        place = key.rfind(b"/")
        while place > 0:
            found += self.by_path.get(key[:place], ())
            place = key.rfind(b"/", 0, place)
        return found


class ResourceWorker:
    """One resource's own task: its keys, whether they changed since the last rendering, and what is
    to be tried again."""

    def __init__(self, confd: Confd, resource: Resource) -> None:
        self.confd, self.resource = confd, resource
        self.processor = Processor(resource, confd.settings, confd.world, confd.log)
        self.entries: dict[bytes, bytes] = {}
        self.changed = asyncio.Event()
        self.last_write = float("-inf")

    def begin(self, entries: dict[bytes, bytes]) -> None:
        self.entries = entries
        self.changed.set()

    def take(self, change: KeyUpdate) -> None:
        if change.value is None:
            self.entries.pop(change.key, None)
        else:
            self.entries[change.key] = change.value
        self.changed.set()

    async def run(self) -> None:
        pause = FIRST_PAUSE
        await self.changed.wait()
        while True:
            await self.settle()
            # Whatever changes from here on sets it again: the last state is always rendered.
            self.changed.clear()
            outcome = await self.processor.process(self.entries)
            if outcome is ResourceOutcome.WRITTEN:
                self.last_write = asyncio.get_running_loop().time()
            if outcome in _WRONG and not self.confd.settings.compat:
                await self.changed_within(pause)
                pause = min(pause * 2, LONGEST_PAUSE)
            else:
                pause = FIRST_PAUSE
                await self.changed.wait()

    async def settle(self) -> None:
        """`debounce`: until no change came for so long. `min_reload_interval`: no sooner after the
        last write."""
        while self.resource.debounce:
            self.changed.clear()
            if not await self.changed_within(self.resource.debounce):
                break
        early = (
            self.last_write + self.resource.min_reload_interval - asyncio.get_running_loop().time()
        )
        if early > 0:
            await asyncio.sleep(early)

    async def changed_within(self, seconds: float) -> bool:
        try:
            async with asyncio.timeout(seconds):
                await self.changed.wait()
        except TimeoutError:
            return False
        return True


def find_resources(settings: ConfdSettings, log: ConfdLog) -> tuple[list[Resource], int]:
    """Every `*toml` below `conf.d`, in order, and the number of those that could not be read.
    These are logged. With `compat` one bad file stops all, as in confd: SpecError.

    Refused, except with `compat`, where other users can change a resource or a template: they name
    commands to run.
    """
    folder = Path(settings.confdir)
    if not folder.is_dir():
        log.warning(f"Cannot load template resources: confdir '{folder}' does not exist")
        return [], 0
    files = sorted(path for path in (folder / "conf.d").rglob("*toml") if path.is_file())
    if not files:
        log.warning("Found no templates")
    resources, failed = [], 0
    for path in files:
        log.debug(f"Loading template resource from {path}")
        if not settings.compat:
            require_trusted(path, "The confd file")
        try:
            text = read_text(path, CONFD_TOML)
            resource = read_resource(
                text, str(path), prefix=settings.prefix, compat=settings.compat
            )
        except SpecError as error:
            if settings.compat:
                raise
            log.error(" ".join(str(error).split("\n")))
            failed += 1
            continue
        if not settings.compat:
            require_trusted(folder / "templates" / resource.src, "The confd file")
        resources.append(resource)
    return resources, failed
