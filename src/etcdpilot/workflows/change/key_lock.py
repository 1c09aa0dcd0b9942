"""Locks a cluster whose hosts cannot be reached, by a key with a lease in the cluster itself.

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
from etcdpilot.etcd.api.leases import KeptLease
from etcdpilot.etcd.api.txn import Aspect, If, Put
from etcdpilot.etcd.call_errors import Denied, OutOfSpace, Rejected, Unavailable, UnknownOutcome
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.files.file_locks import try_lock
from etcdpilot.files.permissions import make_private_directory
from etcdpilot.hosts.lock_on_host import STALE_SECONDS
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.errors import ClusterFailed, LockLost
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.state.locks import CONTINUE, STOPPED, UNCONFIRMED, Holder, Progress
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
    """Holds the cluster lock as a key with a lease in etcd.

    It has a client of its own, whose calls wait for no lock.
    """

    def __init__(self, client: CoreClient, lease: KeptLease, owner: str) -> None:
        self._client, self._lease, self._owner = client, lease, owner

    async def acquire(self, clock: Clock) -> None:
        """Create the lock key. Raises Refused if another command holds it."""
        is_free = (If(KEY, Aspect.VERSION, "=", 0),)
        result = await self._client.kv.txn(is_free, (self._key(""),), timeout=ANSWER_SECONDS)
        if not result.succeeded:
            refuse_if_held(await self._client.kv.get(KEY, timeout=ANSWER_SECONDS), clock)
            await self.confirm()  # it was released in this moment, and is not ours

    async def confirm(self) -> None:
        """Raise LockLost unless the lock key still exists, and is ours."""
        try:
            key = await self._client.kv.get(KEY, timeout=ANSWER_SECONDS)
        except ClusterFailed as error:
            raise LockLost(
                UNCONFIRMED,
                why=error.why or error.what,
                remedy="Run the same command again when the cluster answers: it continues from the current state.",
            ) from None
        if key is None or key.lease != self._lease.id or self._lease.lost.is_set():
            why = (
                "etcd did not hear from it in time, for example because this machine was suspended."
            )
            if key is not None and key.lease != self._lease.id:
                why = f"Another etcdpilot has taken over: {holder_of(key.value).owner}."
            raise LockLost(STOPPED, why=why, remedy=CONTINUE)

    async def begin(self, progress: Progress, *, first_start: bool = False) -> None:
        """Confirm the lock before a step, and write the step into the key for others to read."""
        await self.confirm()
        with suppress(ClusterFailed):  # what others read is a convenience
            ours = (If(KEY, Aspect.LEASE, "=", self._lease.id),)
            await self._client.kv.txn(ours, (self._key(progress.line),), timeout=ANSWER_SECONDS)

    def _key(self, step: str) -> Put:
        """Build the put of the lock key, with its owner and current step, under our lease."""
        return Put(KEY, json.dumps({"owner": self._owner, "step": step}), self._lease.id)


class NoLock(HeldLock):
    """Stands in for a lock that etcd could not give.

    The plan tells why nothing can be changed. If it does not, the first change ends with `error`.
    """

    def __init__(self, error: ClusterFailed) -> None:
        self._error = error

    async def confirm(self) -> None:
        """Raise the error with which taking the lock has failed."""
        raise self._error


@asynccontextmanager
async def locked_cluster(
    connection: ClusterConnection,
    owner: str,
    clock: Clock,
    file: Path,
    tell: Callable[[str], None],
) -> AsyncIterator[HeldLock]:
    """Hold the lock key in etcd while the block runs.

    Raises Refused if another command holds it, or if the endpoints belong to several clusters.
    During NOSPACE or CORRUPT, the local `file` is locked instead, and `tell` gets a notice of that.
    If etcd is unavailable, it yields a `NoLock`, which fails at the first change.
    """
    observed = await ask(connection)
    refuse_several_clusters(observed)
    # The lease would expire while its renewal waits for a member that accepts and never answers.
    answering = {
        name: endpoint
        for name, endpoint in connection.endpoints.items()
        if name in observed.answers
    }
    async with AsyncExitStack() as stack:
        lock_connection = ClusterConnection(
            answering if len(answering) > 1 else connection.endpoints,
            connection.credentials,
            user=connection.user,
            password=connection.password,
        )
        stack.push_async_callback(lock_connection.close)
        client = lock_connection.client()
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
            refuse_if_held(await existing_lock_key(client), clock)
            stack.enter_context(locked_file(file, owner, clock))
            tell(ONLY_HERE)
            held = HeldLock()
        yield held


def refuse_several_clusters(observed: EtcdObservation) -> None:
    """Raise Refused if the endpoints answer with different cluster IDs."""
    ids = {name: status.cluster_id for name, status in observed.answers.items()}
    if len(set(ids.values())) > 1:
        raise Refusal(
            "These endpoints belong to different clusters. Nothing was changed.",
            ", ".join(f"{name}: cluster {as_hex(each)}" for name, each in ids.items()) + ".",
            "Pass only the endpoints of the cluster that you want to change.",
            "I1",
        ).error


async def existing_lock_key(client: CoreClient) -> KeyValue | None:
    """Read the lock key. Return None if there is none, or if it cannot be read.

    A command that took the lock before the database was full still has it.
    """
    with suppress(ClusterFailed):
        return await client.kv.get(KEY, timeout=ANSWER_SECONDS)
    return None


def refuse_if_held(key: KeyValue | None, clock: Clock) -> None:
    """Raise an error that names the lock's holder, if the lock key exists."""
    if key is not None:
        raise held_by_another(holder_of(key.value), "the cluster", clock, expires=True)


def holder_of(value: bytes) -> Holder:
    """Parse the value of the lock key into its holder. A foreign value is shown as it is."""
    try:
        fields = json.loads(value)
        return Holder.parse("", str(fields["owner"]), str(fields["step"]))
    except ValueError, KeyError, TypeError:
        return Holder.parse("", value.decode(errors="replace"), "")


@contextmanager
def locked_file(path: Path, owner: str, clock: Clock) -> Iterator[None]:
    """Hold a lock on this local file while the block runs. If it is taken, raise an error."""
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
