"""The lock on a cluster whose hosts cannot be reached: a key with a lease in the cluster itself.

The lease ends when its command does, or half a minute after its last renewal. Then the key is
gone, and another command can take the lock. Before each change the key is read again, through a
quorum.

While etcd refuses writes, because its database is full, there can be no such key. Then a file on
this machine is the lock.
"""

import json
import os
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, suppress
from pathlib import Path

from etcdpilot.applying.host_lock import HeldLock, held_by_another
from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.errors import Denied, OutOfSpace, Rejected, Unavailable, UnknownOutcome
from etcdpilot.etcd.keep_alive import KeptLease
from etcdpilot.etcd.txn import Aspect, If, Put
from etcdpilot.files.file_locks import try_lock
from etcdpilot.files.permissions import make_private_directory
from etcdpilot.hosts.lock import STALE_SECONDS
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.errors import ClusterFailed, LockLost
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.state.locks import LOOK_FIRST, STOPPED, Holder, Progress
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.observing.clock import Clock
from etcdpilot.observing.members.member_status import ask

KEY = "/etcdpilot/lock"
ANSWER_SECONDS = 10.0
CORRUPT = "corrupt cluster"  # etcd's words while the alarm CORRUPT is raised
NEEDS_ROOT = (
    "Changing a cluster needs a user with the role root. Pass it with --user, or a client certificate "
    "with its name as the common name."
)
ONLY_HERE = (
    "etcd refuses writes now, so the lock is a file on this machine. "
    "Do not change this cluster from another machine meanwhile."
)


class KeyLock(HeldLock):
    """The lock as one command holds it. `client` is its own: its calls wait for no lock."""

    def __init__(self, client: CoreClient, lease: KeptLease, owner: str) -> None:
        self._client, self._lease, self._owner = client, lease, owner

    async def acquire(self, clock: Clock) -> None:
        """Refused if another command has it."""
        free = (If(KEY, Aspect.VERSION, "=", 0),)
        took = await self._client.kv.txn(free, (self._key(""),), timeout=ANSWER_SECONDS)
        if not took.succeeded:
            refuse_if_there(await self._client.kv.get(KEY, timeout=ANSWER_SECONDS), clock)
            await self.confirm()  # it was released in this moment, and is not ours

    async def confirm(self) -> None:
        """LockLost unless the key is still there and ours."""
        try:
            found = await self._client.kv.get(KEY, timeout=ANSWER_SECONDS)
        except ClusterFailed as error:
            raise LockLost(
                "This command could not confirm its lock on the cluster and has stopped. Nothing was changed after that.",
                why=error.why or error.what,
                remedy="Run the same command again when the cluster answers: it continues from the current state.",
            ) from None
        if found is None or found.lease != self._lease.id or self._lease.lost.is_set():
            why = (
                "etcd did not hear from it in time, for example because this machine was suspended."
            )
            if found is not None and found.lease != self._lease.id:
                why = f"Another etcdpilot has taken over: {holder_of(found.value).owner}."
            raise LockLost(STOPPED, why=why, remedy=LOOK_FIRST)

    async def begin(self, progress: Progress, *, first_start: bool = False) -> None:
        """Confirm the lock before a step, which others can read in the key."""
        await self.confirm()
        with suppress(ClusterFailed):  # what others read is a convenience
            ours = (If(KEY, Aspect.LEASE, "=", self._lease.id),)
            await self._client.kv.txn(ours, (self._key(progress.line),), timeout=ANSWER_SECONDS)

    def _key(self, step: str) -> Put:
        return Put(KEY, json.dumps({"owner": self._owner, "step": step}), self._lease.id)


class NoLock(HeldLock):
    """In place of one that etcd could not give. The plan tells why nothing can be changed; if it
    does not, the first change ends with `error`."""

    def __init__(self, error: ClusterFailed) -> None:
        self._error = error

    async def confirm(self) -> None:
        raise self._error


@asynccontextmanager
async def locked_cluster(
    connection: ClusterConnection,
    owner: str,
    clock: Clock,
    file: Path,
    tell: Callable[[str], None],
) -> AsyncIterator[HeldLock]:
    """Hold the lock while the block runs. Refused names who holds it, or if the endpoints belong to
    several clusters. `file` is locked while etcd refuses writes, and `tell` is called with that."""
    observed = await ask(connection)
    refuse_several_clusters(observed)
    # The lease would expire while its renewal waits for a member that accepts and never answers.
    answering = {x: each for x, each in connection.endpoints.items() if x in observed.answers}
    async with AsyncExitStack() as stack:
        own = ClusterConnection(
            answering if len(answering) > 1 else connection.endpoints,
            connection.credentials,
            user=connection.user,
            password=connection.password,
        )
        stack.push_async_callback(own.close)
        client = own.client()
        held: HeldLock
        try:
            lease = await stack.enter_async_context(client.leases.keep(STALE_SECONDS))
            held = KeyLock(client, lease, owner)
            await held.acquire(clock)
        except Denied as error:
            if "permission denied" not in error.text:
                raise
            raise ClusterFailed(
                "This etcd user may not change the cluster.", why=error.why, remedy=NEEDS_ROOT
            ) from None
        except (Unavailable, UnknownOutcome) as error:
            held = NoLock(error)
        except Rejected as error:
            if not isinstance(error, OutOfSpace) and CORRUPT not in error.text:
                raise
            refuse_if_there(await key_there(client), clock)
            stack.enter_context(locked_file(file, owner, clock))
            tell(ONLY_HERE)
            held = HeldLock()
        yield held


def refuse_several_clusters(observed: EtcdObservation) -> None:
    ids = {name: status.cluster_id for name, status in observed.answers.items()}
    if len(set(ids.values())) > 1:
        raise Refusal(
            "These endpoints belong to different clusters. Nothing was changed.",
            ", ".join(f"{name}: cluster {as_hex(each)}" for name, each in ids.items()) + ".",
            "Pass only the endpoints of the cluster that you want to change.",
            "I1",
        ).error


async def key_there(client: CoreClient) -> KeyValue | None:
    """A command that took the lock before the database was full still has it."""
    with suppress(ClusterFailed):
        return await client.kv.get(KEY, timeout=ANSWER_SECONDS)
    return None


def refuse_if_there(key: KeyValue | None, clock: Clock) -> None:
    if key is not None:
        raise held_by_another(holder_of(key.value), "the cluster", clock, expires=True)


def holder_of(value: bytes) -> Holder:
    """Who wrote the key; a value that somebody else put there is shown as it is."""
    try:
        found = json.loads(value)
        return Holder.parse("", str(found["owner"]), str(found["step"]))
    except (ValueError, KeyError, TypeError):
        return Holder.parse("", value.decode(errors="replace"), "")


@contextmanager
def locked_file(path: Path, owner: str, clock: Clock) -> Iterator[None]:
    make_private_directory(path.parent, "The directory of locks")
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    with os.fdopen(descriptor, "r+") as file:
        if not try_lock(file.fileno()):
            holder = Holder.parse("", file.read(), "")
            raise held_by_another(holder, "this machine", clock, expires=False)
        file.truncate()
        file.write(owner)
        file.flush()
        yield
