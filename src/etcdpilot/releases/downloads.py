"""Downloads a file. It waits as long as there is progress, repeats requests that may succeed later,
and names the host that has failed."""

import http.client
import re
import socket
import ssl
import time
import urllib.error
import urllib.request
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from pathlib import Path
from typing import IO, Any
from urllib.parse import urlsplit
from urllib.request import Request, url2pathname

from etcdpilot.etcd.transport.outbound import open_url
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
BROKEN = (OSError, http.client.HTTPException)
PIECE = 1024 * 1024
NOT_FOUND = (404, 410)
PUT_OFF = (408, 429, *range(500, 600))
PROXY_STATUS = re.compile(r"Tunnel connection failed: (\d+)")  # http.client gives only this text
LOGIN = re.compile(r"\s*\w+://[^/]*(@|:(?!\d+/)[^/\]]*/.*@)")  # a password may have a slash


class MissingArchive(SpecError):
    """The server answers, but does not have the file."""


def fetch(address: str, to: Path, patience: Patience, what: str = "") -> None:
    """Copy a file from an address (http, https, file) or a path. `what` is the text that the user
    sees."""
    opener = Opener(address)
    try:
        stream = opener.open() if local_path(address) else open_remote(opener, patience)
        with stream, writing(to), to.open("wb") as file:
            copy(opener, stream, file, what)
    except (*BROKEN, ValueError) as error:
        raise not_fetched(address, error, opener.failed_part) from error


class Opener(urllib.request.HTTPRedirectHandler):
    """Opens an address, and notes where its redirects lead. Follows none from https to http."""

    def __init__(self, address: str) -> None:
        self.address = self.last = address
        self.was_redirected = False

    def open(self, start: int = 0) -> IO[bytes]:
        if "://" not in self.address:
            return Path(self.address).open("rb")
        self.last = self.address
        request = Request(self.address, headers={"Range": f"bytes={start}-"} if start else {})
        return open_url(request, SECONDS, self)

    def redirect_request(
        self, req: Request, fp: IO[bytes], code: int, msg: str, headers: Any, newurl: str
    ) -> Any:
        if req.full_url.startswith("https:") and not newurl.startswith("https:"):
            raise urllib.error.URLError(f"it redirects from https to {urlsplit(newurl).scheme}")
        if LOGIN.match(newurl):
            raise urllib.error.URLError("it redirects to a URL with credentials")
        self.last, self.was_redirected = newurl, True
        return super().redirect_request(req, fp, code, msg, headers, newurl)

    @property
    def failed_part(self) -> str:
        """Name the host that was asked last, and its proxy. Their URLs may hold secrets."""
        if local_path(self.address):
            return ""
        first, last = (urlsplit(each).hostname for each in (self.address, self.last))
        origin = f", to which {first} redirects" if last != first else ""
        proxy = proxy_for(self.last)
        return f"{last}{origin}{f', through the proxy {proxy}' if proxy else ''}"


def proxy_for(address: str) -> str:
    parts = urlsplit(address)
    proxy = urllib.request.getproxies().get(parts.scheme, "")
    if not proxy or urllib.request.proxy_bypass(parts.netloc):
        return ""
    # urlsplit takes a part of a password with `#`, `/` or `[` for the host.
    return re.sub(r"^.*(@|://)|(:\d+)?(/.*)?$", "", proxy)


def open_remote(opener: Opener, patience: Patience) -> IO[bytes]:
    """Without a network, the name fails at once. Once it resolves, the server may be a slow one."""
    patience.limit()
    if not proxy_for(opener.address):
        resolve(urlsplit(opener.address).hostname, patience)
    try:
        stream = open_with_retries(
            opener, Patience(max(patience.each, ONLINE_SECONDS), float("inf"))
        )
    except BROKEN as error:
        if opener.was_redirected or isinstance(error, urllib.error.HTTPError):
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


def open_with_retries(opener: Opener, patience: Patience, start: int = 0) -> IO[bytes]:
    for retry in range(RETRIES):
        try:
            return first_answer(lambda: opener.open(start), patience)
        except BROKEN as error:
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
    if isinstance(error, urllib.error.HTTPError):
        return error.code in PUT_OFF
    reason = error.reason if isinstance(error, urllib.error.URLError) else error
    if of_proxy := PROXY_STATUS.match(str(reason)):
        return int(of_proxy[1]) in PUT_OFF
    if isinstance(reason, ConnectionRefusedError):
        return is_resuming  # the server was there a moment ago, so it may be restarting
    return isinstance(reason, ConnectionResetError | ssl.SSLEOFError | http.client.HTTPException)


def requested_pause(error: Exception) -> float:
    """Return the seconds of `Retry-After`, which is a number or a date."""
    value = header(error, "Retry-After").strip()
    try:
        if value.isdecimal():
            return float(value)
        return (parsedate_to_datetime(value) - datetime.now(UTC)).total_seconds()
    except TypeError, ValueError:
        return 0.0


def copy(opener: Opener, stream: IO[bytes], file: IO[bytes], what: str) -> None:
    """Lasts as long as bytes arrive. After a broken or silent connection, it asks for the rest."""
    total = int(header(stream, "Content-Length").partition(",")[0] or 0)  # proxies may repeat it
    furthest = fruitless = 0
    try:
        problem = receive(stream, file, DownloadProgress(what, 0, total))
        while problem:
            fruitless = 0 if file.tell() > furthest else fruitless + 1
            furthest = max(furthest, file.tell())
            if fruitless >= RECONNECTS or local_path(opener.address):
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
    except BROKEN as error:
        return reason_of(error)
    with stream:
        if not header(stream, "Content-Range").startswith(f"bytes {file.tell()}-"):
            file.seek(0)  # the server sends the whole file
            file.truncate()
        return receive(stream, file, progress)


def receive(stream: Any, file: IO[bytes], progress: DownloadProgress) -> str:
    """Append the stream to the file. Returns why it ended too early; empty if it did not."""
    while True:
        try:
            piece = stream.read1(PIECE)
        except BROKEN as error:
            return reason_of(error)
        if not piece:
            return "the connection ended" if file.tell() < progress.total else ""
        file.write(piece)
        if progress.what:
            report(DownloadProgress(progress.what, file.tell(), progress.total))


def reason_of(error: Exception) -> str:
    """Describe the error. urllib's own texts about addresses quote them, with their secrets."""
    if isinstance(error, ValueError | http.client.InvalidURL):
        return "the address, a header of the answer or the proxy's URL is malformed"
    if isinstance(error, urllib.error.HTTPError):
        if error.code < http.HTTPStatus.BAD_REQUEST:
            return f"it answers {error.code}, and redirects in a loop or to no usable address"
        pause = requested_pause(error)
        wait = f", and asks to wait {pause:.0f} s" if pause > LONGEST_PAUSE else ""
        return f"it answers {error.code} {error.reason}{wait}"
    reason = error.reason if isinstance(error, urllib.error.URLError) else error
    if isinstance(reason, TimeoutError) and str(reason).endswith("timed out"):  # of the socket
        return f"no data arrived for {SECONDS} s"
    return str(getattr(reason, "strerror", None) or reason)


def header(answer: object, name: str) -> str:
    """Empty if there is none, as with a file of this machine."""
    return str((getattr(answer, "headers", None) or {}).get(name) or "")


def not_fetched(address: str, error: Exception, host: str = "") -> SpecError:
    reason = error.reason if isinstance(error, urllib.error.URLError) else error
    missing = isinstance(reason, FileNotFoundError) or (
        isinstance(error, urllib.error.HTTPError) and error.code in NOT_FOUND
    )
    return (MissingArchive if missing else SpecError)(
        f"{without_query(address)} could not be downloaded.",
        why=f"{host and f'{host}: '}{reason_of(error)}.",
        remedy="Correct etcd.source.archive. If this machine has no internet access, download the archive elsewhere and "
        "write its path there, or the path of a directory with etcd, etcdctl and etcdutl as etcd.source.directory.",
    )


def require_usable_address(address: str) -> None:
    """Refuse a malformed URL, and a login: urllib would send it to DNS as a part of the name."""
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
    return Path(url2pathname(urlsplit(address).path)) if address.startswith("file:") else None
