"""Stores backups with S3, Google Cloud Storage or Azure, through obstore (the extra `s3`).

Small files are written conditionally if the store can do that: it then refuses to replace an
existing one. Large files are uploaded in parts, which cannot be conditional. Their names contain a
part of their SHA-256, so two uploads with the same name have the same content, and the manifest,
written last, shows which one was first.
"""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import cached_property
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.providers import (
    AMAZON,
    CredentialSource,
    ObjectStoreOptions,
    Provider,
    StoreAccess,
    checked_access,
)
from etcdpilot.backups.store_failures import (
    BUSY,
    OF_ALL_REQUESTS,
    OF_ONE_FILE,
    PASSING,
    VAGUE,
    StoreTrouble,
    judge,
)
from etcdpilot.backups.store_interface import (
    CHUNK,
    REHYDRATE,
    AlreadyThere,
    FileArchived,
    FileLocked,
    FileUnreadable,
    NoBucket,
    NotThere,
    Protection,
    SnapshotStore,
    StoredFile,
    StoreFailed,
    require_name,
)
from etcdpilot.files.user_files import read_pem
from etcdpilot.model.errors import EtcdpilotError, MissingExtra, SpecError
from etcdpilot.state.store_patience import BusyWait

# S3 allows 10,000 parts, so a file can have 80 GiB. Four parts at once need 32 MiB of memory.
PART_BYTES = 8 << 20
PARTS_AT_ONCE = 4
RETRIES = 3  # by obstore, within half a second; `BusyWait` decides on later ones
PART_PAUSE = timedelta(seconds=2)  # between the attempts of a request of an upload
SIGNED_FOR = timedelta(minutes=5)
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
# A metadata service answers at once. Users who have only forgotten their keys wait this long.
MACHINE_ROLE_WITHIN = timedelta(seconds=3)
NAMED_ROLE_WITHIN = timedelta(seconds=20)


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


class ObjectStore(SnapshotStore):
    """A bucket, or a prefix in it."""

    def __init__(
        self,
        bucket: str,
        prefix: str = "",
        options: ObjectStoreOptions | None = None,
        provider: Provider = AMAZON,
    ) -> None:
        """SpecError if obstore is not installed. Does not connect yet."""
        self.bucket, self.prefix, self.provider = bucket, prefix.strip("/"), provider
        self.keyring = Keyring()
        self._obstore = _obstore()
        self._errors = (self._obstore.exceptions.BaseError, OSError)
        self._options = options or ObjectStoreOptions()
        self._connections: dict[tuple[timedelta, int, bool], Any] = {}
        self._has_credentials = self._has_answered = False
        # Learnt from refusals, because some stores reject the headers that others demand.
        self._sends_checksums = False
        self.writes_conditionally = True

    @cached_property
    def access(self) -> StoreAccess:
        return checked_access(self.provider, self.bucket, self._options, os.environ)

    @property
    def _store(self) -> Any:
        return self._connect(ONE_REQUEST_WITHIN, RETRIES)

    @property
    def url(self) -> str:
        return f"{self.provider.scheme}://{self.bucket}/{self.prefix}".rstrip("/")

    def drafts(self) -> Path | None:
        return None

    async def put(self, name: str, content: bytes) -> None:
        """Without conditional writes, both of two writers at the same moment may succeed."""
        await self.guard.require_present(self, writes=True)
        async with self._failures(f"write {require_name(name)}"):
            await self._require_new(name)  # some stores ignore the condition
            if self.writes_conditionally:
                try:
                    return await self._put(name, content, "create")
                except self._errors as error:
                    if judge(error)[0] is not StoreTrouble.NOT_IMPLEMENTED:
                        raise
                self.writes_conditionally = False
                await self._require_new(name)
            await self._put(name, content, "overwrite")

    async def put_file(self, name: str, path: Path) -> None:
        await self.guard.require_present(self, writes=True)
        async with self._failures(f"write {require_name(name)}"):
            await self._require_new(name)
            try:
                await self._upload(ONE_REQUEST_WITHIN, name, path, PART_BYTES, PARTS_AT_ONCE)
            except self._errors as error:
                trouble = judge(error)[0]
                if trouble is StoreTrouble.BAD_REQUEST:
                    # Azure discards our blocks when another upload of this name is completed.
                    await self._require_new(name)
                if trouble is not StoreTrouble.TOO_SLOW:
                    raise
                # This also fails if the store has stopped answering, which ends the upload.
                if not await self._is_there(name):
                    await self._upload(SLOW_PART_WITHIN, name, path, SLOW_PART_BYTES, 1)

    async def replace(self, name: str, content: bytes) -> None:
        await self.guard.require_present(self, writes=True)
        async with self._failures(f"write {require_name(name)}"):
            await self._put(name, content, "overwrite")

    async def _require_new(self, name: str) -> None:
        if await self._is_there(name):
            raise AlreadyThere(
                f"{name} already exists in {self.url}.",
                why="Existing backups are never overwritten.",
            )

    async def _put(self, name: str, content: bytes, mode: str) -> None:
        def attempt() -> Any:
            return self._obstore.put_async(self._store, name, content, mode=mode)

        await self._write(lambda: self._patiently(attempt))

    async def _upload(
        self, limit: timedelta, name: str, path: Path, part: int, at_once: int
    ) -> None:
        """Let obstore wait for a busy store: it can repeat one part, and we only the whole file."""
        wait = self._busy_wait()
        retries = max(RETRIES, round(wait.seconds / PART_PAUSE.total_seconds()))
        how = {"chunk_size": part, "max_concurrency": at_once, "use_multipart": True}

        def attempt() -> Any:
            return self._obstore.put_async(self._connect(limit, retries), name, path, **how)

        try:
            await self._write(attempt)
        except self._errors as error:
            if judge(error)[0] in BUSY:
                wait.give_up()
            raise

    def _busy_wait(self) -> BusyWait:
        return BusyWait(self.url, self.access.endpoint)

    async def _patiently[Answer](self, attempt: Callable[[], Awaitable[Answer]]) -> Answer:
        """Repeat a request while the store is busy."""
        wait = self._busy_wait()
        while True:
            try:
                answer = await attempt()
            except self._errors as error:
                trouble = judge(error)[0]
                self._has_answered |= trouble in (*BUSY, StoreTrouble.NOT_THERE)
                # One that has never answered is off or lost, and the second store should take over.
                restarts = trouble is StoreTrouble.NOT_LISTENING and self._has_answered
                pause = wait.next_pause() if trouble in BUSY or restarts else None
                if pause is None:
                    raise
                await asyncio.sleep(pause)
            else:
                self._has_answered = True
                return answer

    async def _head(self, name: str) -> Any:
        return await self._patiently(lambda: self._obstore.head_async(self._store, name))

    async def _write(self, attempt: Callable[[], Awaitable[object]]) -> None:
        had_checksums = self._sends_checksums
        try:
            await attempt()
        except self._errors as error:
            if had_checksums or judge(error)[0] is not StoreTrouble.NEEDS_CHECKSUM:
                raise
            self._sends_checksums = self.provider is AMAZON
            await attempt()

    async def get(self, name: str) -> AsyncIterator[bytes]:
        """Lasts as long as bytes arrive, and continues after a broken or silent connection."""
        download, waiting = Download(require_name(name)), bytearray()
        async with self._failures(f"read {name}", reads_file=True):
            while download.done != download.size:
                try:
                    async for piece in self._rest_of(download):
                        waiting += piece
                        if len(waiting) >= CHUNK:
                            yield bytes(waiting)
                            waiting.clear()
                        download.note_progress(len(piece))
                    download.problem = "The store's response was truncated."
                except TimeoutError:
                    download.problem = "The store sent nothing."
                except self._errors as error:
                    trouble, download.problem = judge(error)
                    if download.size is None or trouble not in PASSING:
                        raise
                if download.done != download.size:
                    await self._pause_or_give_up(download)
        if waiting:
            yield bytes(waiting)

    async def is_archived(self, name: str) -> bool:
        """Ask for one byte, because obstore's listings and heads do not name the tier."""
        try:
            await self._obstore.get_range_async(self._store, name, start=0, length=1)
        except self._errors as error:
            return judge(error)[0] is StoreTrouble.ARCHIVED
        return False

    async def _rest_of(self, download: Download) -> AsyncIterator[Any]:
        """Over one connection. The ETag makes sure that all pieces are of the same file."""
        options: dict[str, Any] = {"if_match": download.etag} if download.etag else {}
        if download.done:
            options["range"] = {"offset": download.done}

        async def request() -> Any:
            async with asyncio.timeout(download.seconds_left):
                store = self._connect(DOWNLOAD_WITHIN, RETRIES)
                return await self._obstore.get_async(store, download.name, options=options)

        async def first_request() -> Any:
            download.note_progress(0)  # waiting for a busy store is not a stall
            return await request()

        answer = await (self._patiently(first_request) if download.size is None else request())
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

        async def listing() -> tuple[StoredFile, ...]:
            files = []
            async for batch in self._obstore.list(self._store, folder or None):
                files += [StoredFile(entry["path"], entry["size"]) for entry in batch]
            return tuple(files)

        async with self._failures("list the files"):
            found = await self._patiently(listing)
        matching = (each for each in found if each.name.startswith(prefix))
        return tuple(sorted(matching, key=lambda each: each.name))

    async def delete(self, name: str) -> None:
        await self.guard.require_present(self, writes=True)
        async with self._failures(f"delete {require_name(name)}"):
            # Deleting a missing file is not an error in S3.
            await self._head(name)
            with suppress(FileNotFoundError):  # an attempt whose answer was lost has deleted it
                await self._patiently(lambda: self._obstore.delete_async(self._store, name))

    async def protection(self, name: str) -> Protection:
        """Google and Azure do not say it in advance, but refuse the deletion."""
        if self.provider is not AMAZON:
            return Protection()
        from etcdpilot.backups.object_lock import lock_of

        async with self._failures(f"read {require_name(name)}"):
            if (await self._head(name))["version"] in (None, "null"):
                return Protection()  # Object Lock needs versions
            signed = await self._obstore.sign_async(self._store, "HEAD", name, SIGNED_FOR)
            lock = await self._patiently(
                lambda: asyncio.to_thread(lock_of, signed, self._authorities, datetime.now(UTC))
            )
        return Protection(lock, keeps_versions=True)

    async def abort_uploads(self, folder: str, before: datetime) -> None:
        """Azure discards such parts by itself, and Google's need a lifecycle rule."""
        if self.provider is not AMAZON:
            return
        from etcdpilot.backups.stale_uploads import abort_uploads

        await self.guard.require_present(self, writes=True)
        key = f"{self.prefix}/{folder}/".lstrip("/")
        with suppress(*self._errors):  # it takes permissions that a backup does not need
            await asyncio.to_thread(abort_uploads, key, before, self._signed, self._authorities)

    def _signed(self, method: str, target: str) -> str:
        """Sign a request for a path and a query below the bucket, with keys or with a role.

        obstore signs only the names of files, which it appends to the endpoint. So the whole URL
        is given as the endpoint, and the name falls into its fragment.
        """
        of_file = self._obstore.sign(self._store, "HEAD", "any", SIGNED_FOR).partition("?")[0]
        bucket = of_file.rsplit("/", len(Path(self.prefix, "any").parts))[0]
        where = {"aws_endpoint_url_s3": f"{bucket}{target}#", "virtual_hosted_style_request": True}
        store = self._new_connection(ONE_REQUEST_WITHIN, RETRIES, where)
        return str(self._obstore.sign(store, method, "any", SIGNED_FOR).partition("#")[0])

    async def require_usable(self) -> None:
        await self.guard.require_present(self, writes=True)
        async with self._failures("list the files"):
            await self._patiently(lambda: self._look(self._store))
        await self.guard.remember(self)

    async def require_credentials(self) -> None:
        """SpecError if there are no keys, and no role gives any."""
        source = self.access.source
        if source is CredentialSource.NONE:
            raise self._no_credentials(self.access.lacking)
        if source is not CredentialSource.KEYS and not self._has_credentials:
            if reason := await self._why_no_role():
                raise self._no_credentials(self._role_failed(reason))
            self._has_credentials = True

    async def _why_no_role(self) -> str:
        is_named = self.access.source is CredentialSource.NAMED_ROLE
        limit = NAMED_ROLE_WITHIN if is_named else MACHINE_ROLE_WITHIN
        try:
            if self.provider is AMAZON:  # signing needs credentials, but not the store
                async with asyncio.timeout(limit.total_seconds()):
                    await self._obstore.sign_async(self._store, "HEAD", "any", limit)
            else:
                await self._look(self._connect(limit, retries=0))
        except TimeoutError:
            return f"no answer within {limit.total_seconds():.0f} s."
        except self._errors as error:
            trouble, reason = judge(error)
            return reason if self.provider is AMAZON or trouble is StoreTrouble.NO_TOKEN else ""
        return ""

    def _role_failed(self, reason: str) -> str:
        if self.access.source is CredentialSource.MACHINE_ROLE:
            return f"No keys are set, and the metadata service gives this machine no role: {reason}"
        return f"The role or account that the environment names gives no token: {reason}"

    def _no_credentials(self, why: str) -> SpecError:
        return SpecError(
            f"There are no credentials for {self.url}.", why=why, remedy=self.provider.how_to_log_in
        )

    async def size_and_etag(self, name: str) -> tuple[int, str]:
        """The ETag is empty if the store has none. NotThere if the file does not exist."""
        async with self._failures(f"read {require_name(name)}"):
            head = await self._head(name)
        return int(head["size"]), head["e_tag"] or ""

    async def _is_there(self, name: str) -> bool:
        try:
            await self._head(name)
        except FileNotFoundError:
            return False
        return True

    @cached_property
    def _authorities(self) -> bytes | None:
        file = self._options.ca_file or self.access.ca_file
        return read_pem(file) if file else None

    def _connect(self, limit: timedelta, retries: int) -> Any:
        """`limit`: for each request. One that breaks is repeated, one that reaches it is not."""
        key = (limit, retries, self._sends_checksums)
        if key not in self._connections:
            checksums = {"checksum_algorithm": "SHA256"} if self._sends_checksums else {}
            self._connections[key] = self._new_connection(limit, retries, checksums)
        return self._connections[key]

    def _new_connection(self, limit: timedelta, retries: int, config: dict[str, Any]) -> Any:
        client: dict[str, Any] = {"connect_timeout": CONNECT_WITHIN, "timeout": limit}
        if self.access.endpoint.lower().startswith("http://"):
            client["allow_http"] = True
        if self._authorities:
            client["root_certificate"] = self._authorities
        retrying: dict[str, Any] = {"max_retries": retries, "retry_timeout": limit}
        if retries > RETRIES:  # of an upload
            retrying["backoff"] = {"init_backoff": PART_PAUSE, "max_backoff": PART_PAUSE, "base": 2}
        _require_web_address(self.access.endpoint, self.url)
        try:
            return getattr(self._obstore.store, self.provider.store_class)(
                self.bucket,
                prefix=self.prefix or None,
                config=self.access.config | config,
                client_options=client,
                retry_config=retrying,
                **self.access.arguments,
            )
        except (*self._errors, ValueError) as error:
            what, why = f"The object store {self.url} cannot be used.", str(error).split("\n")[0]
            remedy = self.provider.how_to_log_in if "Credential" in str(error) else ""
            raise SpecError(what, why=why, remedy=remedy) from None

    @asynccontextmanager
    async def _failures(self, doing: str, *, reads_file: bool = False) -> AsyncIterator[None]:
        await self.require_credentials()
        try:
            yield
        except self._errors as error:
            trouble, reason = judge(error)
            if trouble in VAGUE:
                trouble, reason = await self._cause_by_listing() or (trouble, reason)
            what = f"Could not {doing} in {self.url}."
            if reads_file and trouble in OF_ONE_FILE:
                why, remedy = f"The store denies access: {reason}", self._how_to_get_access()
                raise FileUnreadable(self.url, what, why=why, remedy=remedy) from None
            raise self._failure(what, trouble, reason) from None

    def _how_to_get_access(self) -> str:
        login = KEYS if self.access.source is CredentialSource.KEYS else ROLE
        return f"{login} {PERMISSIONS} the {self.provider.bucket_word} {self.bucket}."

    async def _cause_by_listing(self) -> tuple[StoreTrouble, str] | None:
        """Ask for a listing, whose refusal has a code, and return it if it explains others."""
        try:
            await self._look(self._store)
        except self._errors as error:
            trouble, reason = judge(error)
            if trouble in OF_ALL_REQUESTS:
                return trouble, reason
        return None

    async def _look(self, store: Any) -> None:
        async for _ in self._obstore.list(store, chunk_size=1):
            break

    def _failure(self, what: str, trouble: StoreTrouble, reason: str) -> EtcdpilotError:
        bucket = f"{self.provider.bucket_word} {self.bucket}"
        match trouble:
            case StoreTrouble.TAKEN:
                why = "The name is already used, and existing backups are never overwritten."
                return AlreadyThere(what, why=why)
            case StoreTrouble.NO_TOKEN:
                return self._no_credentials(self._role_failed(reason))
            case StoreTrouble.NO_BUCKET:
                remedy = f"Create the {bucket}, or correct its name. etcdpilot does not create one."
                return NoBucket(self.url, what, why=f"The {bucket} does not exist.", remedy=remedy)
            case StoreTrouble.NOT_THERE:
                return NotThere(self.url, what, why="The file does not exist.")
            case StoreTrouble.LOCKED:
                return FileLocked(self.url, what, why=f"The store protects the file: {reason}")
            case StoreTrouble.ARCHIVED:
                why = f"The file is archived: {reason}"
                return FileArchived(self.url, what, why=why, remedy=REHYDRATE)
            case StoreTrouble.REFUSED:
                reason, remedy = f"The store denies access: {reason}", self._how_to_get_access()
            case StoreTrouble.OTHER_REGION:
                reason, remedy = f"The {bucket} is in another region: {reason}", REGION
            case StoreTrouble.CHANGED:
                reason, remedy = "The file was replaced while it was read.", "Run this again."
            case _:
                lead, remedy = EXPLANATIONS.get(trouble, ("", REACHABLE))
                reason = lead + reason
        return StoreFailed(self.url, what, why=reason, remedy=remedy)


KEYS = "Check the access key and its secret. They need"
ROLE = "No keys are set, so a role was used. It needs"
PERMISSIONS = "permission to list, read, write and delete files in"
REGION = "Set `region` beside `store` in the cluster file, or set AWS_REGION."
SETTINGS = "Check the URL of the store, its endpoint, its region and its credentials."
CONNECTION = "Check the store and the connection to it, then run this again."
REACHABLE = "Run this again when the store answers. Incomplete files do not count as backups."
NOT_ACCEPTED = "The store does not accept the request: "
# What stands before the store's own words, and the remedy.
EXPLANATIONS = {
    StoreTrouble.TOO_SLOW: ("The store does not answer, or the transfer has stalled: ", REACHABLE),
    StoreTrouble.THROTTLED: ("The store is busy: ", REACHABLE),
    StoreTrouble.UNAVAILABLE: ("The store is busy or unavailable: ", REACHABLE),
    StoreTrouble.NEEDS_CHECKSUM: (NOT_ACCEPTED, ""),
    StoreTrouble.NOT_IMPLEMENTED: (NOT_ACCEPTED, ""),
    StoreTrouble.BAD_REQUEST: (NOT_ACCEPTED, SETTINGS),
    StoreTrouble.WRONG_CLOCK: (
        "The clocks of this machine and the store differ: ",
        "Synchronize this machine's clock with NTP, or else that of the store.",
    ),
    StoreTrouble.EXPIRED: (
        "The temporary credentials have expired: ",
        "Renew them. A timer needs a role, or keys that do not expire.",
    ),
    StoreTrouble.FULL: ("The store is full: ", "Free space there, or raise its quota."),
}


def _require_web_address(endpoint: str, url: str) -> None:
    scheme, _, rest = endpoint.partition("://")
    if endpoint and (scheme.lower() not in ("http", "https") or not _is_address(rest)):
        raise SpecError(
            f"The endpoint of {url} is not a URL: {endpoint.rpartition('@')[2]!r}.",
            remedy="Write it as https://HOST:PORT, in the cluster file or in the variable that sets it.",
        )


def _is_address(text: str) -> bool:
    """Check what follows the scheme, because obstore crashes with an invalid URL."""
    try:
        parts = urlsplit(f"//{text}")
        has_host = bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False
    return has_host and text.isascii() and set(text).isdisjoint(' "<>\\^`{|}')


def _obstore() -> Any:
    try:
        import obstore
        import obstore.exceptions
        import obstore.store
    except ImportError:
        raise MissingExtra("Backups in an object store need additional libraries.", "s3") from None
    return obstore
