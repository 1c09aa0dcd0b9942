"""A Lease of Kubernetes as the lock on a cluster, shared by all command lines and the operator.
A shared state keeps one as a file in its store.

Why no two holders exist at the same time:

- Each holder has a new identity, and each write names the version that it has read. So a renewal
  succeeds only if nobody has taken the Lease in between, however long the holder was suspended.
- Another command takes it only after it has seen the same version for `LIFE_SECONDS`, by its own
  clock. The times in the Lease come from other clocks, and are only shown to people.
- So after a renewal was sent, nobody takes over for `LIFE_SECONDS`. A change may begin in the first
  half of that time.

There is one shortcut. The holder also holds a lock of the kernel in its local folder, and notes its
identity there. Whoever gets that lock, and finds this identity in the Lease, knows that it is dead.
"""

import secrets
import socket
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Protocol

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.kube.api_types import KubeNotFound
from etcdpilot.model.errors import Busy, HostFailed, LockLost
from etcdpilot.model.spec.pod_spec import GROUP
from etcdpilot.model.state.locks import CONTINUE, STOPPED, UNCONFIRMED, Holder, Progress, printable
from etcdpilot.model.store_errors import StoreSilent, WriteConflict
from etcdpilot.state.store import busy

LIFE_SECONDS = 30
FRESH_SECONDS = LIFE_SECONDS / 2
RENEW_SECONDS = 2.0  # also how long another command needs to see that the holder is alive
LOOK_SECONDS = 0.25
ATTEMPTS = 5
OWNER, STEP, OUT_OF_SERVICE = f"{GROUP}/owner", f"{GROUP}/step", f"{GROUP}/stopped"
NOTED = "lease"  # in the local folder

LeaseObject = dict[str, Any]


class LeasePlace(Protocol):
    """Its writes raise WriteConflict unless the object is still `before`."""

    @property
    def keeper(self) -> str:
        """Who has to answer, such as `Kubernetes`."""

    def get(self) -> LeaseObject | None: ...

    def put(
        self, before: LeaseObject | None, content: LeaseObject, annotations: Mapping[str, str]
    ) -> LeaseObject: ...

    def delete(self, before: LeaseObject) -> None: ...


class LeaseClock:
    """It also runs while the machine sleeps."""

    def seconds(self) -> float:
        return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)


CLOCK = LeaseClock()


class ClusterLease:
    """`tell` gets a line for the user if taking the Lease takes long."""

    def __init__(self, place: LeasePlace, tell: Callable[[str], None]) -> None:
        self.place, self._tell = place, tell
        self.identity = ""  # while it is held
        self.before: Holder | None = None  # who held it and had stopped
        self.progress: Progress | None = None
        self._owner = ""
        self._ours: LeaseObject = {}
        self._renewed = (0.0, 0.0)  # by CLOCK, and by the wall's
        self._lost: LockLost | None = None
        self._writing = threading.Lock()

    @contextmanager
    def held(self, owner: str, folder: Path) -> Iterator[None]:
        """Raises Busy if its holder is alive. The caller has locked `folder`.

        A thread renews it, because the command may wait for an answer, or compute for long.
        """
        noted, here = folder / NOTED, local_name(folder)
        dead = noted.read_text(errors="replace").split() if noted.exists() else []
        dead = [each for each in dead if each.startswith(here)][-ATTEMPTS:]
        self.identity, self._owner = f"{here}{secrets.token_hex(8)}", owner
        self.before, self.progress, self._lost = None, None, None
        write_private(noted, "\n".join((*dead, self.identity)).encode())
        ending = threading.Event()
        renewing = threading.Thread(target=self._renew_until, args=(ending,), daemon=True)
        try:
            self._take(dead)
        except Busy:
            noted.unlink()
            raise
        renewing.start()
        try:
            yield
        finally:
            ending.set()
            renewing.join()
            with suppress(HostFailed):  # it expires, or the next command here takes it at once
                self._release()
                noted.unlink(missing_ok=True)
            self.identity = ""

    def confirm(self) -> None:
        """Renew it now. Raises LockLost if it is not ours any more, or if that is not known."""
        deadline, why = CLOCK.seconds() + LIFE_SECONDS, "Its responses timed out."
        while CLOCK.seconds() < deadline:
            try:
                if self._renew() and self.is_fresh:
                    return
            except StoreSilent as error:
                why = f"{error.what} {error.why}".strip()
                CLOCK.sleep(1.0)
        raise LockLost(
            UNCONFIRMED,
            why=why,
            remedy=f"When {self.place.keeper} answers, run the same command again: it continues from the current state.",
        )

    @property
    def is_fresh(self) -> bool:
        """By the clock that has gone further: either of them may have stood still."""
        age = max(CLOCK.seconds() - self._renewed[0], time.time() - self._renewed[1])
        return self._lost is None and age < FRESH_SECONDS

    def holder(self) -> Holder | None:
        """Who seems to hold it, by the clock of that machine. Only for reports."""
        found = self.place.get()
        holder = holder_in(found) if found is not None and identity_in(found) else None
        return holder if holder is not None and holder.silent < LIFE_SECONDS else None

    def _take(self, dead: list[str]) -> None:
        for _ in range(ATTEMPTS):
            found = self.place.get()
            if found is not None and identity_in(found) == self.identity:  # the answer was lost
                self._ours = found
                return self.confirm()
            if found is not None and identity_in(found) not in ("", *dead):
                found = self._when_expired(found)
            with suppress(WriteConflict, *(() if found is None else (KubeNotFound,))):
                self._write(found)
                self.before = holder_in(found) if found and identity_in(found) else None
                return None
        raise Busy(
            "Other commands are changing this cluster.",
            why=f"They were first to take {self.place}.",
            remedy="Run this again.",
        )

    def _when_expired(self, found: LeaseObject) -> LeaseObject | None:
        """The same object, or None if it was released. Raises Busy at the first sign of life."""
        since, is_told = CLOCK.seconds(), False
        while (waited := CLOCK.seconds() - since) < LIFE_SECONDS:
            if waited > 2 * RENEW_SECONDS and not is_told:
                is_told = True
                self._tell(
                    f"The lock holder has stopped renewing it: {holder_in(found).owner}. "
                    f"Waiting {LIFE_SECONDS - waited:.0f} s until its lock expires."
                )
            CLOCK.sleep(LOOK_SECONDS if waited < 2 * RENEW_SECONDS else 1.0)
            now = self.place.get()
            if now is None or not identity_in(now):
                return now
            if now["spec"] != found["spec"]:
                raise busy(holder_in(now), str(self.place), datetime.now(UTC))
            found = now
        return found

    def _renew_until(self, ending: threading.Event) -> None:
        while not ending.wait(RENEW_SECONDS):
            try:
                self._renew()
            except HostFailed:
                continue  # `confirm` reports it before the next change
            except LockLost:
                return

    def _renew(self) -> bool:
        """False if it must be tried again: an earlier renewal has arrived without an answer."""
        with self._writing:
            if self._lost is not None:
                raise self._lost
            with suppress(WriteConflict, KubeNotFound):
                self._write(self._ours)
                return True
            found = self.place.get()
            if found is None or identity_in(found) != self.identity:
                self._lost = self._taken(found)
                raise self._lost
            self._ours = found
            return False

    def _taken(self, found: LeaseObject | None) -> LockLost:
        why = f"Somebody has deleted {self.place}, or another etcdpilot took over and finished."
        if found is not None and identity_in(found):
            why = f"Another etcdpilot has taken over: {holder_in(found).owner}."
        return LockLost(STOPPED, why=why, remedy=CONTINUE)

    def _write(self, before: LeaseObject | None) -> None:
        sent = (CLOCK.seconds(), time.time())
        spec = renewed_spec(self.identity)
        spec["acquireTime"] = spec["renewTime"]
        if before is not None and identity_in(before) == self.identity:
            spec["acquireTime"] = before["spec"].get("acquireTime")
        notes = {OWNER: self._owner, STEP: self.progress.line if self.progress else ""}
        notes[OUT_OF_SERVICE] = " ".join(self.progress.stopped if self.progress else ())
        self._ours = self.place.put(before, {"spec": spec}, notes)
        self._renewed = sent

    def _release(self) -> None:
        """It is left alone if another command has it."""
        with suppress(WriteConflict):
            self.place.delete(self._ours)
            return
        found = self.place.get()
        if found is not None and identity_in(found) == self.identity:
            self.place.delete(found)


def local_name(folder: Path) -> str:
    """Differs for a copy of the folder, whose lock of the kernel says nothing about the holder."""
    status = folder.stat()
    return f"{socket.gethostname()}/{status.st_dev:x}.{status.st_ino:x}/"


def renewed_spec(identity: str) -> dict[str, Any]:
    """Return the `spec` of a Lease that this holder takes or renews now."""
    return {
        "holderIdentity": identity,
        "leaseDurationSeconds": LIFE_SECONDS,
        "renewTime": f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%fZ}",
    }


def identity_in(lease: LeaseObject) -> str:
    return lease.get("spec", {}).get("holderIdentity") or ""


def holder_in(lease: LeaseObject) -> Holder:
    notes, silent = lease["metadata"].get("annotations") or {}, 0.0
    with suppress(KeyError, TypeError, ValueError):
        renewed = datetime.fromisoformat(lease["spec"]["renewTime"])
        silent = (datetime.now(UTC) - renewed).total_seconds()
    owner = printable(notes.get(OWNER) or identity_in(lease))
    progress = Progress.parse(notes.get(STEP, ""), notes.get(OUT_OF_SERVICE, ""))
    return Holder(owner, max(0, int(silent)), progress)
