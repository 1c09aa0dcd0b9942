"""Who may use the dashboard: login links that work once, and sessions of browsers.

Both are random words. Only their hashes are stored, as names of files in a private directory. So
another process can make a link for a server that runs, and a browser stays logged in after the
server was restarted.
"""

import hashlib
import re
import secrets
import socket
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.file_locks import open_handle, try_lock
from etcdpilot.files.permissions import make_private_directory, require_trusted
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.state.directory import state_home

LINK_SECONDS = 15 * 60
SESSION_SECONDS = 12 * 3600
LOOPBACK = re.compile(r"(127\.0\.0\.1|localhost|\[::1\])(:[0-9]{1,5})?")
WHAT = "The directory with the logins of the dashboard"


class Logins:
    """The links and sessions of the server on one port."""

    def __init__(self, port: int, home: Path | None = None) -> None:
        self.port = port
        self.folder = (home or state_home()) / "dashboard" / str(port)
        make_private_directory(self.folder, WHAT)
        require_trusted(self.folder, WHAT, there=True)

    @property
    def cookie(self) -> str:
        """Browsers send the cookies of one port to all others of the same machine."""
        return f"etcdpilot-{self.port}"

    def new_link(self) -> str:
        return f"http://127.0.0.1:{self.port}/login/{self._issue('link')}"

    def log_in(self, word: str, user: int | None = None) -> str | None:
        """The session for a link, which then no longer works; None if it does not. It is only for
        this user of the machine."""
        try:
            place = self._place("link", word)
            is_fresh = time.time() - place.stat().st_mtime < LINK_SECONDS
            place.unlink()  # one of two that use it at once fails here
        except FileNotFoundError:
            return None
        return self._issue("session", user) if is_fresh else None

    def is_logged_in(self, word: str, user: int | None = None) -> bool:
        """Browsers send the cookie to every port of this machine, where another user could read
        it."""
        try:
            place = self._place("session", word)
            is_fresh = time.time() - place.stat().st_mtime < SESSION_SECONDS
            return is_fresh and place.read_text() == str(user)
        except FileNotFoundError:
            return False

    def log_out(self, word: str) -> None:
        self._place("session", word).unlink(missing_ok=True)

    def _issue(self, kind: str, user: int | None = None) -> str:
        self._forget_old()
        word = secrets.token_urlsafe(32)
        write_private(self._place(kind, word), str(user).encode())
        return word

    def _place(self, kind: str, word: str) -> Path:
        return self.folder / f"{kind}-{hashlib.sha256(word.encode()).hexdigest()}"

    def _forget_old(self) -> None:
        for kind, seconds in (("link", LINK_SECONDS), ("session", SESSION_SECONDS)):
            for place in self.folder.glob(f"{kind}-*"):
                with suppress(FileNotFoundError):
                    if time.time() - place.stat().st_mtime > seconds:
                        place.unlink()

    @contextmanager
    def serving(self) -> Iterator[None]:
        """Mark the server as running while the block runs; Refused if another one is."""
        with open_handle(self.folder / "server") as file:
            if not try_lock(file):
                raise Refused(
                    f"A dashboard already runs on port {self.port}.",
                    remedy=Remedy(
                        "To open it in another browser:",
                        Command("dashboard --port {} --new-link", self.port, selects=False),
                        "To start a second one, choose another --port.",
                    ),
                    code="REF-016",
                )
            yield

    def is_served(self) -> bool:
        with open_handle(self.folder / "server") as file:
            return not try_lock(file)


def free_port() -> int:
    """Any free port, so that it differs each time. After a dashboard has ended, another user of
    this machine could serve pages at its port. For browsers, these would belong to the next
    dashboard at the same port, and could use it."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def running_server(port: int | None) -> Logins:
    """The logins of the dashboard that runs, on this port if there is one. SpecError if it is not
    clear which one is meant."""
    places = (state_home() / "dashboard").glob("[0-9]*")
    ports = [port] if port else [int(place.name) for place in places]
    found = [logins for logins in map(Logins, ports) if logins.is_served()]
    if len(found) == 1:
        return found[0]
    if found:
        raise SpecError(
            "Several dashboards are running.",
            remedy=f"Choose one: --port {' or '.join(str(each.port) for each in found)}.",
        )
    raise SpecError(
        f"No dashboard runs on port {port}." if port else "No dashboard runs.",
        remedy=Remedy("Start one:", Command("dashboard")),
    )


def refusal(method: str, headers: Mapping[str, str]) -> str:
    """Why a request is refused before its login is looked at; empty if it is not.

    The host name keeps away pages that point their own name to this machine (DNS rebinding).
    Its port may be another one, behind `ssh -L`. The origin keeps away pages of other sites, and of
    other ports of this machine, which browsers count as the same site.
    """
    host = headers.get("host", "")
    if LOOPBACK.fullmatch(host) is None:
        return "This server only answers at 127.0.0.1 and localhost."
    if headers.get("sec-fetch-site", "none") not in ("same-origin", "none"):
        is_link = method == "GET" and headers.get("sec-fetch-mode") == "navigate"
        if not is_link or headers.get("sec-fetch-dest", "document") != "document":
            return "Requests from other sites are refused."
    if method not in ("GET", "HEAD") and headers.get("origin") != f"http://{host}":
        return "Requests from other sites are refused."
    return ""
