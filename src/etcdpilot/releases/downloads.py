"""Downloads a file. It waits as long as there is progress, repeats requests that may succeed later,
and names the host that has failed."""

import re
import shutil
import socket
import ssl
import time
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from pathlib import Path
from typing import IO
from urllib.parse import unquote, urlsplit

from etcdpilot.etcd.transport.outbound import (
    BrokenAnswer,
    ErrorStatus,
    ProxyRefusal,
    WebAnswer,
    open_url,
    proxy_for,
)
from etcdpilot.files.atomic_writes import writing
from etcdpilot.model.errors import SpecError
from etcdpilot.model.reports.progress import DownloadProgress, report
from etcdpilot.releases.timeouts import ONLINE_SECONDS, Patience, first_answer

SECONDS = 60  # without a byte
RESOLVING_SECONDS = 12.0  # each dead name server costs 5 s, see resolv.conf(5)
RECONNECTS = 2  # in a row that bring nothing new
RETRIES = 4  # of a request that a server has put off
PAUSE_SECONDS = 0.5  # doubles with each retry
LONGEST_PAUSE = 120.0  # that a server may ask for
PIECE = 1024 * 1024
REDIRECTS = range(300, 400)
NOT_FOUND = (404, 410)
PUT_OFF = (408, 429, *range(500, 600))
LOGIN = re.compile(r"\s*\w+://[^/]*(@|:(?!\d+/)[^/\]]*/.*@)")  # a password may have a slash


class MissingArchive(SpecError):
    """The server answers, but does not have the file."""


def fetch(address: str, to: Path, patience: Patience, what: str = "") -> None:
    """Copy a file from an address (http, https, file) or a path. `what` is the text that the user
    sees."""
    opener = Opener(address)
    try:
        if path := local_path(address):
            with path.open("rb") as source, writing(to), to.open("wb") as file:
                shutil.copyfileobj(source, file, PIECE)
            return
        with open_remote(opener, patience) as stream, writing(to), to.open("wb") as file:
            copy(opener, stream, file, what)
    except (OSError, ValueError) as error:
        raise not_fetched(address, error, opener.failed_part) from error


class Opener:
    """Opens an address, and notes where its redirects lead. Follows none from https to http."""

    def __init__(self, address: str) -> None:
        self.address = self.last = address
        self.was_redirected = False

    def open(self, start: int = 0) -> WebAnswer:
        self.last = self.address
        headers = {"Range": f"bytes={start}-"} if start else {}
        answer = open_url(self.address, SECONDS, headers=headers, before_redirect=self.follow)
        return answer.successful()

    def follow(self, url: str, target: str) -> None:
        if urlsplit(url).scheme == "https" and urlsplit(target).scheme != "https":
            raise OSError(f"it redirects from https to {urlsplit(target).scheme}")
        if LOGIN.match(target):
            raise OSError("it redirects to a URL with credentials")
        self.last, self.was_redirected = target, True

    @property
    def failed_part(self) -> str:
        """Name the host that was asked last, and its proxy. Their URLs may hold secrets."""
        if local_path(self.address):
            return ""
        first, last = (urlsplit(each).hostname for each in (self.address, self.last))
        origin = f", to which {first} redirects" if last != first else ""
        proxy = proxy_host(self.last)
        return f"{last}{origin}{f', through the proxy {proxy}' if proxy else ''}"


def proxy_host(address: str) -> str:
    try:
        proxy = proxy_for(address)
    except ValueError:  # the address has no valid port
        return ""
    # urlsplit takes a part of a password with `#`, `/` or `[` for the host.
    return re.sub(r"^.*(@|://)|(:\d+)?(/.*)?$", "", proxy)


def open_remote(opener: Opener, patience: Patience) -> WebAnswer:
    """Without a network, the name fails at once. Once it resolves, the server may be a slow one."""
    patience.limit()
    if not proxy_host(opener.address):
        resolve(urlsplit(opener.address).hostname, patience)
    try:
        stream = open_with_retries(
            opener, Patience(max(patience.each, ONLINE_SECONDS), float("inf"))
        )
    except OSError as error:
        if opener.was_redirected or isinstance(error, ErrorStatus):
            patience.answered()  # although there is no archive
        raise
    patience.answered()
    return stream


def resolve(host: str | None, patience: Patience) -> None:
    limit = max(patience.each, RESOLVING_SECONDS)
    try:
        first_answer(lambda: socket.getaddrinfo(host, None), Patience(limit, limit))
    except TimeoutError:
        patience.spent(patience.each)
        raise TimeoutError(f"its name was not resolved within {limit:.0f} s") from None


def open_with_retries(opener: Opener, patience: Patience, start: int = 0) -> WebAnswer:
    for retry in range(RETRIES):
        try:
            return first_answer(lambda: opener.open(start), patience)
        except OSError as error:
            pause = max(PAUSE_SECONDS * 2**retry, requested_pause(error))
            if not may_pass(error, is_resuming=start > 0) or pause > LONGEST_PAUSE:
                raise
            report(
                DownloadProgress(
                    f"{opener.failed_part}: {reason_of(error)}. Retrying in {pause:.0f} s"
                )
            )
            time.sleep(pause)
    return first_answer(lambda: opener.open(start), patience)


def may_pass(error: Exception, *, is_resuming: bool) -> bool:
    """Tell whether the same request may succeed in a moment."""
    if isinstance(error, ErrorStatus | ProxyRefusal):
        return error.status in PUT_OFF
    if isinstance(error, ConnectionRefusedError):
        return is_resuming  # the server was there a moment ago, so it may be restarting
    return isinstance(error, ConnectionResetError | ssl.SSLEOFError | BrokenAnswer)


def requested_pause(error: Exception) -> float:
    """Return the seconds of `Retry-After`, which is a number or a date."""
    value = error.headers.get("Retry-After", "").strip() if isinstance(error, ErrorStatus) else ""
    try:
        if value.isdecimal():
            return float(value)
        return (parsedate_to_datetime(value) - datetime.now(UTC)).total_seconds()
    except TypeError, ValueError:
        return 0.0


def copy(opener: Opener, stream: WebAnswer, file: IO[bytes], what: str) -> None:
    """Lasts as long as bytes arrive. After a broken or silent connection, it asks for the rest."""
    total = int(stream.headers.get("Content-Length", 0))
    furthest = fruitless = 0
    try:
        problem = receive(stream, file, DownloadProgress(what, 0, total))
        while problem:
            fruitless = 0 if file.tell() > furthest else fruitless + 1
            furthest = max(furthest, file.tell())
            if fruitless >= RECONNECTS:
                of = f" of {total}" if total else ""
                raise OSError(f"the download stopped after {furthest}{of} bytes: {problem}")
            time.sleep(fruitless * PAUSE_SECONDS)
            problem = resume(opener, file, DownloadProgress(what, 0, total))
    finally:
        if what:
            report(None)


def resume(opener: Opener, file: IO[bytes], progress: DownloadProgress) -> str:
    """As `receive`, over a new connection. The digest shows later whether the pieces fit."""
    try:
        stream = open_with_retries(opener, Patience(SECONDS, float("inf")), file.tell())
    except OSError as error:
        return reason_of(error)
    with stream:
        if not stream.headers.get("Content-Range", "").startswith(f"bytes {file.tell()}-"):
            file.seek(0)  # the server sends the whole file
            file.truncate()
        return receive(stream, file, progress)


def receive(stream: WebAnswer, file: IO[bytes], progress: DownloadProgress) -> str:
    """Append the stream to the file. Returns why it ended too early; empty if it did not."""
    while True:
        try:
            piece = stream.next_piece()
        except OSError as error:
            return reason_of(error)
        if not piece:
            return "the connection ended" if file.tell() < progress.total else ""
        file.write(piece)
        if progress.what:
            report(DownloadProgress(progress.what, file.tell(), progress.total))


def reason_of(error: Exception) -> str:
    """Describe the error. The text of a ValueError may quote an address, with its secrets."""
    if not isinstance(error, OSError):
        return "the address, a header of the answer or the proxy's URL is malformed"
    if isinstance(error, ErrorStatus):
        if error.status in REDIRECTS:
            return f"it answers {error.status}, and redirects in a loop or to no usable address"
        pause = requested_pause(error)
        wait = f", and asks to wait {pause:.0f} s" if pause > LONGEST_PAUSE else ""
        return f"it answers {error.status} {error.reason}{wait}"
    if isinstance(error, TimeoutError) and str(error).endswith("timed out"):  # of the socket
        return f"no data arrived for {SECONDS} s"
    return str(error.strerror or error)


def not_fetched(address: str, error: Exception, host: str = "") -> SpecError:
    missing = isinstance(error, FileNotFoundError) or (
        isinstance(error, ErrorStatus) and error.status in NOT_FOUND
    )
    return (MissingArchive if missing else SpecError)(
        f"{without_query(address)} could not be downloaded.",
        why=f"{host and f'{host}: '}{reason_of(error)}.",
        remedy="Correct etcd.source.archive. If this machine has no internet access, download the archive elsewhere and "
        "write its path there, or the path of a directory with etcd, etcdctl and etcdutl as etcd.source.directory.",
    )


def require_usable_address(address: str) -> None:
    """Refuse a malformed URL, and a login, which messages and saved plans would show."""
    if LOGIN.match(address):
        raise SpecError(
            "The archive's URL contains credentials.",
            why="etcdpilot cannot log in to a mirror. Download the archive, and give its path.",
        )
    try:
        urlsplit(address)
    except ValueError:
        why = "Its host is malformed. Write an IPv6 address as in https://[fd00::1]/etcd.tar.gz."
        raise SpecError("The archive's address is not a URL.", why=why) from None


def without_query(address: str) -> str:
    """Return the address for messages. The query of a signed URL is a secret."""
    return address.partition("?")[0] if "://" in address else address


def local_path(address: str) -> Path | None:
    """The path of an archive on this machine, or None for one on the network."""
    if "://" not in address:
        return Path(address)
    return Path(unquote(urlsplit(address).path)) if address.startswith("file:") else None
