"""The one way to web servers: mirrors, heartbeat URLs, object stores and discovery services.

The TLS settings are ours. Python's default ones refuse many CAs of companies, and a Python with its
own OpenSSL does not know the CAs that an administrator has added to the system. The proxy comes
from the variables in `files.environment.NETWORK_SETTINGS`.

All errors are OSError, or ValueError for a malformed URL. None repeats a URL: it may be a secret.
"""

__lazy_modules__ = ["httpx2"]

import os
import ssl
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Self
from urllib.parse import urljoin, urlsplit

import httpx2

from etcdpilot import __version__
from etcdpilot.etcd.transport.tls_context import CA_PLACES, client_context
from etcdpilot.libs.proxies import proxy_url

MOST_REDIRECTS, MOST_REPEATS = 10, 4
HEADERS = {
    "User-Agent": f"etcdpilot/{__version__}",
    "Accept-Encoding": "identity",
    "Connection": "close",  # each request has a transport of its own
}


class BrokenAnswer(OSError):
    """The server has closed the connection too early, or does not speak HTTP."""


class ProxyRefusal(OSError):
    """The proxy opens no tunnel. `status` is that of its answer, or 0 for a SOCKS proxy."""

    def __init__(self, answer: str) -> None:
        super().__init__(f"Tunnel connection failed: {answer}")
        self.status = int(answer[:3]) if answer[:3].isdecimal() else 0


class ErrorStatus(OSError):
    """The server has answered, but not with success."""

    def __init__(self, answer: WebAnswer) -> None:
        super().__init__(f"HTTP Error {answer.status}: {answer.reason}")
        self.status, self.reason, self.headers = answer.status, answer.reason, answer.headers


class WebAnswer:
    """An answer whose body has not been read yet. Close it."""

    def __init__(self, response: httpx2.Response) -> None:
        self.status, self.reason = response.status_code, response.reason_phrase
        self.headers: Mapping[str, str] = response.headers
        self.is_success = response.is_success
        self.location = response.headers["Location"] if response.has_redirect_location else ""
        self._response, self._pieces = response, response.iter_raw()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._response.close()

    def successful(self) -> Self:
        """Return this answer, or close it and raise ErrorStatus."""
        if not self.is_success:
            self.close()
            raise ErrorStatus(self)
        return self

    def next_piece(self) -> bytes:
        """Wait for more of the body. Empty at its end."""
        with plain_errors(if_broken="the connection ended"):
            return next(self._pieces, b"")

    def beginning(self, size: int) -> bytes:
        """Read the body, but only up to `size` bytes."""
        body = b""
        while len(body) < size and (piece := self.next_piece()):
            body += piece
        return body[:size]


def outbound_context(ca: bytes | None = None) -> ssl.SSLContext:
    """Return a context that trusts `ca`, or else the CAs of this machine and of this Python.

    $SSL_CERT_FILE takes the place of their files. Raises ssl.SSLError if one has no certificate.
    """
    context = client_context(ca, None, None)
    if ca:
        return context
    context.set_default_verify_paths()  # adds $SSL_CERT_DIR
    if not os.environ.get("SSL_CERT_FILE"):
        loaded = os.path.realpath(ssl.get_default_verify_paths().cafile or "")
        for path in set(map(os.path.realpath, CA_PLACES)) - {loaded}:
            with suppress(OSError):
                context.load_verify_locations(path)
    return context


def open_url(
    url: str,
    seconds: float,
    *,
    method: str = "GET",
    headers: Mapping[str, str] | None = None,
    body: bytes = b"",
    context: ssl.SSLContext | None = None,
    before_redirect: Callable[[str, str], None] | None = None,
) -> WebAnswer:
    """Send a request, and return the answer with any status. `seconds` limits each wait.

    A login in a URL becomes basic authentication for that URL alone. Only GET and HEAD follow
    redirects. `before_redirect` gets the old and the new URL, and may raise an error.
    """
    context, visited = context or outbound_context(), []
    while True:
        visited.append(url)
        with plain_errors(if_broken="it closed the connection, or its answer is not HTTP"):
            request = httpx2.Request(
                method, url, headers={**HEADERS, **(headers or {})}, content=body
            )
            answer = WebAnswer(send(request, seconds, context))
        if not answer.location or method not in ("GET", "HEAD"):
            return answer
        answer.close()
        target = urljoin(str(request.url.copy_with(userinfo=b"")), answer.location)
        is_loop = len(visited) > MOST_REDIRECTS or visited.count(target) >= MOST_REPEATS
        if is_loop or urlsplit(target).scheme not in ("http", "https"):
            raise ErrorStatus(answer)
        if before_redirect:
            before_redirect(url, target)
        url = target


def send(request: httpx2.Request, seconds: float, context: ssl.SSLContext) -> httpx2.Response:
    url = request.url
    if url.userinfo:
        request = next(httpx2.BasicAuth(url.username, url.password).auth_flow(request))
    request.extensions = {"timeout": httpx2.Timeout(seconds).as_dict()}
    proxy = None
    if address := proxy_for(str(url)):
        proxy = httpx2.Proxy(address, ssl_context=context if address.startswith("https:") else None)
    return httpx2.HTTPTransport(verify=context, proxy=proxy).handle_request(request)


def proxy_for(url: str) -> str:
    """Return the URL of the proxy, or nothing. As with curl, a variable in lower case wins, and
    `.example.com` in $no_proxy also covers `example.com`."""

    def variable(name: str) -> str:
        return os.environ.get(name, os.environ.get(name.upper(), ""))

    exceptions = [each.strip().lstrip(".") for each in variable("no_proxy").split(",")]
    return proxy_url(url, variable(f"{urlsplit(url).scheme}_proxy"), exceptions)


@contextmanager
def plain_errors(if_broken: str) -> Iterator[None]:
    """Replace the errors of httpx2, whose texts may quote a URL or what the server has sent."""
    try:
        yield
    except httpx2.TimeoutException:
        raise TimeoutError("timed out") from None
    except httpx2.ProxyError as error:
        raise ProxyRefusal(str(error)) from None
    except httpx2.RemoteProtocolError:
        raise BrokenAnswer(if_broken) from None
    except httpx2.NetworkError as error:
        raise error_of_socket(error) from None
    except OSError:
        raise  # also the errors of certificates, which are ValueErrors too
    except httpx2.TransportError, httpx2.InvalidURL, ValueError:
        raise ValueError("the address or the proxy's URL is malformed") from None


def error_of_socket(error: Exception) -> OSError:
    cause: BaseException | None = error
    while cause is not None and not isinstance(cause, OSError):
        cause = cause.__cause__ or cause.__context__
    return cause or OSError(str(error))
