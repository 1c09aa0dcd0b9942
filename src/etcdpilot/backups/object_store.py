"""Stores backups in an S3-compatible object store, with the library obstore (the extra `s3`).

Small files are written conditionally: S3 refuses to replace an existing one. Large files are
uploaded in parts, which cannot be conditional. Their names contain a part of their SHA-256, so two
uploads with the same name have the same content, and the manifest, written last, shows which one
was first.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from enum import Enum
from functools import cached_property
from pathlib import Path
from typing import Any, assert_never

from etcdpilot.backups.interface import (
    CHUNK,
    AlreadyThere,
    NoBucket,
    NotThere,
    StoredFile,
    StoreFailed,
    require_name,
)
from etcdpilot.files.pem_files import read_pem
from etcdpilot.model.errors import EtcdpilotError, MissingExtra, SpecError

# S3 allows 10,000 parts, so a file can have 80 GiB. Four parts at once need 32 MiB of memory.
PART_BYTES = 8 << 20
PARTS_AT_ONCE = 4
RETRIES = 3
CONNECT_WITHIN = timedelta(seconds=5)
ONE_REQUEST_WITHIN = timedelta(seconds=120)  # four parts at once over a line of 2.3 Mbit/s
# obstore does not tell how much of a part was sent. So on slower lines, the smallest parts that S3
# accepts are sent one at a time, and each that arrives counts as progress.
SLOW_PART_BYTES = 5 << 20
SLOW_PART_WITHIN = timedelta(minutes=10)  # 70 kbit/s
# A download has no limit as long as bytes arrive. obstore needs a number.
DOWNLOAD_WITHIN = timedelta(days=365)
RECONNECT_SECONDS = 20.0  # without a byte
STALLED_SECONDS = 60.0  # without a byte, over all connections
PAUSE_SECONDS = 0.5  # before the next connection


@dataclass(frozen=True, slots=True)
class ObjectStoreOptions:
    """How to reach a bucket. For empty fields, the usual variables `AWS_…` are used."""

    endpoint: str = ""  # empty: that of Amazon for the region
    region: str = ""
    access_key_id: str = ""
    secret_access_key: str = field(default="", repr=False)
    session_token: str = field(default="", repr=False)
    ca_file: Path | None = None


@dataclass(slots=True)
class Download:
    """How far a download is. `size` and `etag` are known once the store has answered."""

    name: str
    done: int = 0
    size: int | None = None
    etag: str | None = None
    problem: str = ""  # why the last connection ended
    last_progress: float = field(default_factory=time.monotonic)

    def note_progress(self, received: int) -> None:
        self.done += received
        self.last_progress = time.monotonic()

    @property
    def seconds_left(self) -> float:
        """Until it counts as stalled."""
        return self.last_progress + STALLED_SECONDS - time.monotonic()


class ObjectStore:
    """A bucket, or a prefix in it."""

    def __init__(
        self, bucket: str, prefix: str = "", options: ObjectStoreOptions | None = None
    ) -> None:
        """SpecError if obstore is not installed, or refuses the options. Does not connect yet."""
        self.bucket, self.prefix = bucket, prefix.strip("/")
        self._obstore = _obstore()
        self._options = options or ObjectStoreOptions()
        self._store = self._connect(ONE_REQUEST_WITHIN)

    @cached_property
    def _downloads(self) -> Any:
        return self._connect(DOWNLOAD_WITHIN)

    @property
    def url(self) -> str:
        return f"s3://{self.bucket}/{self.prefix}".rstrip("/")

    def drafts(self) -> Path | None:
        return None

    async def put(self, name: str, content: bytes) -> None:
        async with self._failures(f"write {require_name(name)}"):
            await self._obstore.put_async(self._store, name, content, mode="create")

    async def put_file(self, name: str, path: Path) -> None:
        async with self._failures(f"write {require_name(name)}"):
            if await self._is_there(name):
                raise AlreadyThere(
                    f"{name} already exists in {self.url}.",
                    why="Existing backups are never overwritten.",
                )
            try:
                await self._upload(self._store, name, path, PART_BYTES, PARTS_AT_ONCE)
            except (self._obstore.exceptions.BaseError, OSError) as error:
                if judge(error)[0] is not S3Trouble.TOO_SLOW:
                    raise
                # This also fails if the store has stopped answering, which ends the upload.
                if not await self._is_there(name):
                    slow = self._connect(SLOW_PART_WITHIN)
                    await self._upload(slow, name, path, SLOW_PART_BYTES, 1)

    async def _upload(self, store: Any, name: str, path: Path, part: int, at_once: int) -> None:
        await self._obstore.put_async(
            store, name, path, chunk_size=part, max_concurrency=at_once, use_multipart=True
        )

    async def replace(self, name: str, content: bytes) -> None:
        async with self._failures(f"write {require_name(name)}"):
            await self._obstore.put_async(self._store, name, content)

    async def get(self, name: str) -> AsyncIterator[bytes]:
        """Lasts as long as bytes arrive, and continues after a broken or silent connection."""
        download, waiting = Download(require_name(name)), bytearray()
        async with self._failures(f"read {name}"):
            while download.done != download.size:
                try:
                    async for piece in self._rest_of(download):
                        waiting += piece
                        if len(waiting) >= CHUNK:
                            yield bytes(waiting)
                            waiting.clear()
                        download.note_progress(len(piece))
                    download.problem = "The store ended the answer too early."
                except TimeoutError:
                    download.problem = "The store sent nothing."
                except (self._obstore.exceptions.BaseError, OSError) as error:
                    trouble, download.problem = judge(error)
                    if download.size is None or trouble not in PASSING:
                        raise
                if download.done != download.size:
                    await self._pause_or_give_up(download)
        if waiting:
            yield bytes(waiting)

    async def _rest_of(self, download: Download) -> AsyncIterator[Any]:
        """Over one connection. The ETag makes sure that all pieces are of the same file."""
        options: dict[str, Any] = {"if_match": download.etag} if download.etag else {}
        if download.done:
            options["range"] = {"offset": download.done}
        async with asyncio.timeout(download.seconds_left):
            answer = await self._obstore.get_async(self._downloads, download.name, options=options)
        download.size, download.etag = int(answer.meta["size"]), answer.meta["e_tag"]
        pieces = aiter(answer.stream(min_chunk_size=1))
        while True:
            async with asyncio.timeout(min(RECONNECT_SECONDS, download.seconds_left)):
                piece = await anext(pieces, None)
            if piece is None:
                return
            yield piece

    async def _pause_or_give_up(self, download: Download) -> None:
        if download.seconds_left > PAUSE_SECONDS:
            await asyncio.sleep(PAUSE_SECONDS)
            return
        where = f" after {download.done} of {download.size} bytes" if download.size else ""
        raise StoreFailed(
            self.url,
            f"The download of {download.name} from {self.url} stalled{where}.",
            why=f"No data arrived for {STALLED_SECONDS:.0f} s. {download.problem}",
            remedy=CONNECTION,
        )

    async def list(self, prefix: str = "") -> tuple[StoredFile, ...]:
        folder = prefix.rpartition("/")[0]
        found: list[StoredFile] = []
        async with self._failures("list the files"):
            async for batch in self._obstore.list(self._store, folder or None):
                found += [StoredFile(entry["path"], entry["size"]) for entry in batch]
        return tuple(
            sorted(
                (each for each in found if each.name.startswith(prefix)), key=lambda each: each.name
            )
        )

    async def delete(self, name: str) -> None:
        async with self._failures(f"delete {require_name(name)}"):
            # Deleting a missing file is not an error in S3.
            await self._obstore.head_async(self._store, name)
            await self._obstore.delete_async(self._store, name)

    async def require_usable(self) -> None:
        async with self._failures("list the files"):
            await self._look()

    async def _is_there(self, name: str) -> bool:
        try:
            await self._obstore.head_async(self._store, name)
        except FileNotFoundError:
            return False
        return True

    def _connect(self, limit: timedelta) -> Any:
        """`limit`: for each request. One that breaks is repeated, one that reaches it is not."""
        try:
            return self._obstore.store.S3Store(
                self.bucket,
                prefix=self.prefix or None,
                config=_config(self._options),
                client_options=_client_options(self._options, limit),
                retry_config={"max_retries": RETRIES, "retry_timeout": limit},
            )
        except (self._obstore.exceptions.BaseError, OSError, ValueError) as error:
            raise SpecError(
                f"The object store {self.url} cannot be used.", why=_first_line(error)
            ) from None

    @asynccontextmanager
    async def _failures(self, doing: str) -> AsyncIterator[None]:
        try:
            yield
        except (self._obstore.exceptions.BaseError, OSError) as error:
            trouble, reason = judge(error)
            if trouble is S3Trouble.REFUSED and await self._has_no_bucket():
                trouble = S3Trouble.NO_BUCKET
            raise self._failure(f"Could not {doing} in {self.url}.", trouble, reason) from None

    async def _has_no_bucket(self) -> bool:
        """Some servers deny access when the bucket does not exist."""
        try:
            await self._look()
        except self._obstore.exceptions.BaseError as error:
            return judge(error)[0] is S3Trouble.NO_BUCKET
        return False

    async def _look(self) -> None:
        async for _ in self._obstore.list(self._store, chunk_size=1):
            break

    def _failure(self, what: str, trouble: S3Trouble, reason: str) -> EtcdpilotError:
        match trouble:
            case S3Trouble.TAKEN:
                return AlreadyThere(
                    what,
                    why="The name is already used, and existing backups are never overwritten.",
                )
            case S3Trouble.REFUSED:
                return StoreFailed(
                    self.url, what, why=f"The store denies access: {reason}", remedy=CREDENTIALS
                )
            case S3Trouble.NO_BUCKET:
                remedy = f"Create the bucket {self.bucket}, or correct its name. etcdpilot does not create buckets."
                return NoBucket(
                    self.url, what, why=f"The bucket {self.bucket} does not exist.", remedy=remedy
                )
            case S3Trouble.NOT_THERE:
                return NotThere(self.url, what, why="The file does not exist.")
            case S3Trouble.CHANGED:
                why = "The file was replaced while it was read."
                return StoreFailed(self.url, what, why=why, remedy="Run this again.")
            case S3Trouble.TOO_SLOW:
                why = f"The store does not answer, or the transfer has stalled: {reason}"
                return StoreFailed(self.url, what, why=why, remedy=REACHABLE)
            case S3Trouble.OTHER:
                return StoreFailed(self.url, what, why=reason, remedy=REACHABLE)
            case _:
                assert_never(trouble)


CREDENTIALS = (
    "Check the access key and its secret. They need permission to read, write and list this bucket."
)
CONNECTION = "Check the store and the connection to it, then run this again."
REACHABLE = "Run this again when the store answers. Incomplete files do not count as backups."


def _config(options: ObjectStoreOptions) -> dict[str, str]:
    given = {
        "endpoint": options.endpoint,
        "region": options.region,
        "access_key_id": options.access_key_id,
        "secret_access_key": options.secret_access_key,
        "session_token": options.session_token,
    }
    return {name: value for name, value in given.items() if value}


def _client_options(options: ObjectStoreOptions, limit: timedelta) -> dict[str, Any]:
    client: dict[str, Any] = {"connect_timeout": CONNECT_WITHIN, "timeout": limit}
    if options.endpoint.startswith("http://"):
        client["allow_http"] = True
    if options.ca_file:
        client["root_certificate"] = read_pem(options.ca_file)
    return client


def _obstore() -> Any:
    try:
        import obstore
        import obstore.exceptions
        import obstore.store
    except ImportError:
        raise MissingExtra("Backups in an object store need additional libraries.", "s3") from None
    return obstore


def _first_line(error: Exception) -> str:
    return str(error).partition("\n")[0].strip()


class S3Trouble(Enum):
    """Why a request failed. obstore's classes do not tell enough (a denied listing is a
    GenericError), so the code in S3's answer decides."""

    REFUSED = "refused"
    NO_BUCKET = "no bucket"
    NOT_THERE = "not there"
    TAKEN = "taken"
    CHANGED = "changed"
    TOO_SLOW = "too slow"
    OTHER = "other"  # mostly: no connection


PASSING = (S3Trouble.TOO_SLOW, S3Trouble.OTHER)
TIMED_OUT = re.compile(r"\bTimedOut\b|\bkind: Timeout\b|<Code>RequestTimeout</Code>")

CODE = re.compile(r"<Code>(\w+)</Code>")
MESSAGE = re.compile(r"<Message>([^<]+)</Message>")
SYSTEM = re.compile(r'message: "([^"]+)"')  # from the operating system
STATUS = re.compile(r"non-2xx status code: (\d{3}[^:]*)")
TRIES = re.compile(r"after (\d+) retries")


def judge(error: Exception) -> tuple[S3Trouble, str]:
    """The kind of failure, and a sentence with the reason."""
    text = str(error)
    code = _first(CODE, text)
    kind = _kind(type(error).__name__, code)
    if kind is S3Trouble.OTHER and TIMED_OUT.search(text):
        return S3Trouble.TOO_SLOW, "a request timed out."
    return kind, _reason(text)


def _kind(name: str, code: str) -> S3Trouble:
    match name, code:
        case _, "NoSuchBucket":
            return S3Trouble.NO_BUCKET
        case (("PermissionDeniedError" | "UnauthenticatedError"), _):
            return S3Trouble.REFUSED
        case _, (
            "AccessDenied"
            | "SignatureDoesNotMatch"
            | "InvalidAccessKeyId"
            | "ExpiredToken"
            | "InvalidToken"
        ):
            return S3Trouble.REFUSED
        case "PreconditionError", _:
            return S3Trouble.CHANGED
        case "AlreadyExistsError", _:
            return S3Trouble.TAKEN
        case (("NotFoundError" | "FileNotFoundError"), _):
            return S3Trouble.NOT_THERE
        case _:
            return S3Trouble.OTHER


def _reason(text: str) -> str:
    reason = _first(MESSAGE, text) or _first(SYSTEM, text) or _first(STATUS, text)
    if not reason:
        reason = text.partition("\n")[0].rpartition(" - ")[2].strip()
    tries = _first(TRIES, text)
    return f"{reason.rstrip('.')} (after {tries} retries)." if tries else f"{reason.rstrip('.')}."


def _first(pattern: re.Pattern[str], text: str) -> str:
    found = pattern.search(text)
    return " ".join(found.group(1).split()) if found else ""
