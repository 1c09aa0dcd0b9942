"""Gets the password for sudo, and keeps a wrong one from locking an account.

Hosts that have not accepted it yet try it one after the other. After one has rejected it, no
further host gets it. For a file, a mark in the cache says so to later commands, such as the next
runs of a timer, until the file changes.
"""

import asyncio
import getpass
import hashlib
import os
import sys
import threading
from collections.abc import AsyncIterator
from concurrent.futures import Future
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.environment import IS_TIMER, SUDO_PASSWORD, SUDO_PASSWORD_FILE
from etcdpilot.files.permissions import make_directory, require_private
from etcdpilot.files.user_files import is_stream, read_secret
from etcdpilot.hosts.connection import login_failures
from etcdpilot.hosts.connection.login_failures import NoRootShell
from etcdpilot.hosts.connection.ssh_login import SshLogin
from etcdpilot.libs.prompts import begin_shared_question
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.reports.progress import report
from etcdpilot.releases.local_binaries import cache_root

TURN_PAUSE = 0.01


class SudoPassword:
    """One password, with the verdicts of the hosts. All threads of the process share it."""

    def __init__(self, secret: bytes, origin: str, correction: Advice) -> None:
        """`origin` completes "the password …". `correction` is the advice for a wrong one."""
        if not secret or any(each in secret for each in b"\r\n\0"):
            problem = "has more than one line" if secret else "is empty"
            raise NoRootShell(f"The password {origin} {problem}.", correction)
        self.secret, self._origin, self._correction = secret, origin, correction
        self._accepted: set[str] = set()
        self._rejected_on, self._verdict = "", "has rejected"
        self._cause: NoRootShell | None = None  # why it may be right all the same
        self._first_try = threading.Lock()

    @asynccontextmanager
    async def turn_of(self, account: str) -> AsyncIterator[None]:
        """Wait until this account may get the password. Raises NoRootShell if it may not."""
        if account in self._accepted:
            yield
            return
        while not self._first_try.acquire(blocking=False):
            await asyncio.sleep(TURN_PAUSE)
        try:
            if self._rejected_on:
                raise self._not_tried_again()
            yield
        finally:
            self._first_try.release()

    def _not_tried_again(self) -> NoRootShell:
        """Repeat the cause. The first try may have been for a shell that nobody has waited for."""
        why = f"sudo on {self._rejected_on} {self._verdict} the password {self._origin}."
        ending = "It is not tried again, so that no account gets locked."
        if self._cause is None:
            return NoRootShell(f"{why} {ending}", self._correction)
        remedy = Remedy(self._cause.remedy, self._correction)
        return NoRootShell(f"{why} {self._cause.why} {ending}", remedy)

    def note_accepted(self, account: str, *, was_asked: bool) -> None:
        if was_asked:
            self._accepted.add(account)

    def note_doubt(self, host: str) -> None:
        """Remember that sudo has got the password, and has failed without saying that it is wrong.

        Unless a host has accepted it, this command tries it nowhere else.
        """
        if not self._accepted:
            self._rejected_on, self._verdict = host, "has not accepted"

    def note_rejected(
        self, account: str, user: str, host: str, of_sudo: str, cause: NoRootShell | None = None
    ) -> NoRootShell:
        """Remember that sudo has rejected the password, and return the error.

        `cause` says why the password may be right all the same.
        """
        self._accepted.discard(account)
        self._rejected_on = host
        if cause:
            self._verdict, self._cause = "has not accepted", cause
            why = f"sudo on {host} has not accepted the password {self._origin}. {cause.why}"
            remedy = Remedy(cause.remedy, self._correction)
            return NoRootShell(login_failures.with_output(why, of_sudo), remedy)
        why = f"sudo on {host} has rejected the password of {user} {self._origin}."
        return NoRootShell(login_failures.with_output(why, of_sudo), self._correction)


class PasswordFile(SudoPassword):
    """A password from a file. Its rejection outlasts the process."""

    def __init__(self, path: Path, stamp: str) -> None:
        correction = Remedy(
            "Correct the file. If it is right, and the host has been corrected, allow another try:",
            Command.shell("touch {}", path),
        )
        super().__init__(read_secret(path), f"in {path}", correction)
        require_private(path, "the password for sudo")
        name = hashlib.sha256(os.fsencode(path)).hexdigest()[:32]
        self._stamp, self._mark = stamp, cache_root() / "rejected-passwords" / name
        with suppress(OSError):
            marked, _, host = self._mark.read_text(errors="replace").partition("\n")
            self._rejected_on = host.strip() if marked == stamp else ""

    def note_rejected(
        self, account: str, user: str, host: str, of_sudo: str, cause: NoRootShell | None = None
    ) -> NoRootShell:
        with suppress(OSError):  # a timer's unit has a cache to which it can write
            make_directory(self._mark.parent)
            write_private(self._mark, f"{self._stamp}\n{host}\n".encode())
        return super().note_rejected(account, user, host, of_sudo, cause)


KNOWN: dict[tuple[str, str], SudoPassword] = {}  # by the source, and what tells its contents apart
TYPED: dict[str, Future[SudoPassword]] = {}  # by user
ONE_AT_A_TIME = threading.Lock()  # for these two tables
ONE_QUESTION = threading.Lock()


async def password_for(login: SshLogin, user: str) -> SudoPassword:
    """Take it from the environment, else from the cluster file's key, else from the terminal.

    Raises NoRootShell if there is none, or it cannot be used.
    """
    with ONE_AT_A_TIME:
        if file := os.environ.get(SUDO_PASSWORD_FILE):
            return from_file(Path(file).expanduser().absolute())
        if os.environ.get(SUDO_PASSWORD) and not IS_TIMER.get():
            return from_variable(os.environ[SUDO_PASSWORD])
        if login.sudo_password_file and os.path.lexists(login.sudo_password_file):
            return from_file(Path(login.sudo_password_file))
        if not can_ask():
            raise no_password(login, user)
        if user not in TYPED:
            report(None)  # bars would paint over the question
            TYPED[user] = begin_shared_question(lambda: from_terminal(user, login))
    return await asyncio.shield(asyncio.wrap_future(TYPED[user]))


def can_ask() -> bool:
    return not IS_TIMER.get() and sys.stdin.isatty()


def needs_no_file() -> bool:
    """Tell whether this command can get the password without the file of the cluster file."""
    return can_ask() or bool(os.environ.get(SUDO_PASSWORD_FILE) or os.environ.get(SUDO_PASSWORD))


def from_variable(text: str) -> SudoPassword:
    key = (SUDO_PASSWORD, text)
    if key not in KNOWN:
        secret = os.fsencode(text).rstrip(b"\r\n")
        KNOWN[key] = SudoPassword(secret, f"in ${SUDO_PASSWORD}", "Correct that variable.")
    return KNOWN[key]


def from_file(path: Path) -> SudoPassword:
    """Read the file again only after it has changed. A pipe can be read only once."""
    key = (str(path), stamp_of(path))
    try:
        if key not in KNOWN and is_stream(path):
            KNOWN[key] = SudoPassword(read_secret(path), f"from {path}", "Correct its source.")
        elif key not in KNOWN:
            KNOWN[key] = PasswordFile(path, key[1])
    except SpecError as error:
        why = f"sudo needs a password. {error.what} {error.why}".strip()
        raise NoRootShell(why, error.advice) from None
    return KNOWN[key]


def stamp_of(path: Path) -> str:
    """Return a text that changes with the file, and says nothing about its content."""
    with suppress(OSError):
        if not is_stream(path):
            facts = path.stat()
            return f"{facts.st_ino} {facts.st_mtime_ns}"
    return ""


def from_terminal(user: str, login: SshLogin) -> SudoPassword:
    try:
        with ONE_QUESTION:
            typed = getpass.getpass(f"\r\x1b[K[sudo] password for {user} on the hosts: ")
    except EOFError:
        raise no_password(login, user) from None
    return SudoPassword(typed.encode(), "that you typed", "Run the same command again.")


def no_password(login: SshLogin, user: str) -> NoRootShell:
    why = f"{user} may not become root without a password."
    key = "`sudo-password-file: FILE` below hosts.ssh in the cluster file"
    if login.sudo_password_file:
        missing = "The file that `sudo-password-file` names in the cluster file does not exist."
        typed = "" if IS_TIMER.get() else " Or run this in a terminal, which asks for the password."
        return NoRootShell(f"{why} {missing}", f"Create it, with mode 0600.{typed}")
    if IS_TIMER.get():
        remedy = f"A timer takes it only from a file with mode 0600. Name that as {key}."
        return NoRootShell(why, remedy)
    name_it = f"name it as {key}, or" if login.has_file else "name it"
    return NoRootShell(
        why,
        f"Run this in a terminal, or set ${SUDO_PASSWORD}. Or write the password into a file with "
        f"mode 0600, and {name_it} in ${SUDO_PASSWORD_FILE}.",
    )
