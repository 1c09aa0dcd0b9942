"""A shared state in an object store. Its callers are not asynchronous, so these requests block."""

import asyncio
import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import timedelta
from typing import Any

from etcdpilot.backups.object_store import ObjectStore
from etcdpilot.backups.providers import AMAZON, CredentialSource
from etcdpilot.backups.store_failures import BUSY, PASSING, StoreTrouble, judge
from etcdpilot.libs.request_log import traced
from etcdpilot.model.store_errors import StoreBusy, StoreSilent, WriteConflict
from etcdpilot.state.shelf import LARGEST, ShelfFile

# Well below the life of the locks, which are not renewed while a request blocks.
ANSWER_WITHIN = timedelta(seconds=10)
HURRIED_WITHIN = timedelta(seconds=3)  # there is a last copy to go on with
PAUSES = (1.0, 1.5, 2.5)  # seconds, after a write that was throttled
OUTDATED = (StoreTrouble.CHANGED, StoreTrouble.TAKEN, StoreTrouble.NOT_THERE)


class BucketShelf(ObjectStore):
    """A tag is the ETag, with the generation that Google's conditions need."""

    @classmethod
    def below(cls, store: ObjectStore, folder: str) -> BucketShelf:
        return cls(store.bucket, f"{store.prefix}/{folder}", store._options, store.provider)

    def fetch(self, name: str, *, in_a_hurry: bool = False) -> ShelfFile | None:
        with self._request(f"read {name}", in_a_hurry=in_a_hurry) as store:
            try:
                answer = self._obstore.get(store, name)
            except FileNotFoundError as error:
                if judge(error)[0] is StoreTrouble.NO_BUCKET:
                    raise
                return None
            tag, size = tag_in(answer.meta), answer.meta["size"]
            return ShelfFile(bytes(answer.bytes()) if size <= LARGEST else b"", tag)

    def swap(self, name: str, content: bytes, tag: str | None, attempt: int = 0) -> str:
        mode = "create" if tag is None else json.loads(tag)
        with self._request(f"write {name}") as store:
            try:
                return tag_in(
                    self._obstore.put(store, name, content, mode=mode, use_multipart=False)
                )
            except self._errors as error:
                trouble = judge(error)[0]
                if trouble in OUTDATED:
                    what = f"{name} in {self.url} was changed meanwhile."
                    raise WriteConflict(self.url, what) from None
                if trouble is StoreTrouble.THROTTLED and attempt < len(PAUSES):
                    time.sleep(PAUSES[attempt])
                    return self.swap(name, content, tag, attempt + 1)
                can_add = self.provider is AMAZON and not self._sends_checksums
                if trouble is not StoreTrouble.NEEDS_CHECKSUM or not can_add:
                    raise
        self._sends_checksums = True
        return self.swap(name, content, tag)

    def names(self, folder: str) -> list[str]:
        with self._request("list the files") as store:
            found = self._obstore.list(store, folder).collect()
        return sorted(each["path"].removeprefix(f"{folder}/") for each in found)

    def discard(self, name: str) -> None:
        with self._request(f"delete {name}") as store, suppress(FileNotFoundError):
            self._obstore.delete(store, name)

    def prepare(self) -> None:
        """etcdpilot creates no buckets."""

    @contextmanager
    def _request(self, doing: str, *, in_a_hurry: bool = False) -> Iterator[Any]:
        if self.access.source is not CredentialSource.KEYS and not self._has_credentials:
            with ThreadPoolExecutor(1) as thread:  # this one may have an event loop
                thread.submit(asyncio.run, self.require_credentials()).result()
        try:
            with traced(self.provider.scheme, self.url, doing):
                yield self._connect(HURRIED_WITHIN if in_a_hurry else ANSWER_WITHIN, retries=1)
        except self._errors as error:
            trouble, reason = judge(error)
            what = f"Could not {doing} in {self.url}."
            if trouble in PASSING:
                remedy = "Run this again when the store answers."
                failure = StoreBusy if trouble in BUSY else StoreSilent
                raise failure(self.url, what, why=reason, remedy=remedy) from None
            raise self._failure(what, trouble, reason) from None


def tag_in(answer: dict[str, Any]) -> str:
    return json.dumps({name: answer[name] for name in ("e_tag", "version") if answer.get(name)})
