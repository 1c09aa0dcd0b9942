"""HTTP to the API server: TLS, proxy and login, and the cause of each failure as our own error."""

import asyncio
import json
import os
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from copy import replace
from datetime import datetime
from typing import Any
from urllib.parse import urlsplit

import httpx2
import yaml

from etcdpilot.etcd.transport.tls_context import client_context
from etcdpilot.files.environment import user_command_environment
from etcdpilot.files.user_files import read_secret
from etcdpilot.kube import api_types
from etcdpilot.kube.api_types import ANSWER_SECONDS, PASSING, KubeUnauthorized
from etcdpilot.kube.kubeconfig import KubeAccess, KubeCredentials, LoginProgram, first_document
from etcdpilot.libs.request_log import traced
from etcdpilot.model.errors import SpecError

TOKEN_FILE_SECONDS = 60.0  # the kubelet replaces the token long before it expires
PROGRAM_SECONDS = 300.0  # a person may have to log in with a browser
EARLY_SECONDS = 10.0

CONNECT_SECONDS = 10.0
# Before each repetition. All begin within REPEAT_SECONDS, for which a confirmed lock still holds.
PAUSES = (0.0, 0.25, 0.5, 1.0, 2.0, 4.0)
REPEAT_SECONDS = 10.0
BY_STATUS = {
    401: api_types.KubeUnauthorized,
    403: api_types.KubeForbidden,
    404: api_types.KubeNotFound,
    409: api_types.KubeConflict,
    410: api_types.KubeExpired,
    429: api_types.KubeTooBusy,
}
BROKEN = (httpx2.ReadError, httpx2.WriteError, httpx2.RemoteProtocolError)
NOT_CONNECTED = (httpx2.ConnectError, httpx2.ConnectTimeout, httpx2.ProxyError)


# The credentials for the next request. Token files and exec plugins give new ones over time.


class KubeLogin:
    def __init__(self, access: KubeAccess) -> None:
        self._access = access
        self._current, self._until = access.credentials, 0.0
        self._renewal: asyncio.Future[None] | None = None

    @property
    def is_renewable(self) -> bool:
        return bool(self._access.token_file or self._access.program)

    def forget(self, refused: KubeCredentials) -> None:
        if refused is self._current:
            self._until = 0.0

    async def credentials(self) -> KubeCredentials:
        """All waiting requests share one run of the plugin, which outlasts their time limits."""
        if self.is_renewable and time.time() >= self._until:
            if self._renewal is None or self._renewal.done():
                self._renewal = asyncio.ensure_future(self._renew())
            await asyncio.shield(self._renewal)
        return self._current

    async def _renew(self) -> None:
        access = self._access
        if access.token_file:
            token = read_secret(access.token_file).decode("ascii", "ignore").strip()
            self._current = replace(access.credentials, authorization=f"Bearer {token}")
            self._until = time.time() + TOKEN_FILE_SECONDS
        elif access.program:
            self._current, self._until = self._parsed(await self._run(access.program))

    def _failure(self, why: str, remedy: str = "") -> KubeUnauthorized:
        access = self._access
        name = access.program.command[0] if access.program else ""
        return KubeUnauthorized(
            access.server,
            f"The credential plugin {name} of {access.source} gave no credentials.",
            why=why,
            remedy=remedy or "Log in as you do for kubectl, then run this again.",
        )

    async def _run(self, program: LoginProgram) -> bytes:
        asks = program.may_ask and all(x and x.isatty() for x in (sys.stdin, sys.stderr))
        request = {**program.request, "spec": {**program.request["spec"], "interactive": asks}}
        told = {"KUBERNETES_EXEC_INFO": json.dumps(request, default=str)}
        try:
            process = await asyncio.create_subprocess_exec(
                *program.command,
                env={**user_command_environment(), **program.environment, **told},
                stdin=None if asks else subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=None if asks else subprocess.PIPE,
            )
        except (OSError, ValueError) as error:
            why = f"It cannot be started: {getattr(error, 'strerror', error)}."
            raise self._failure(why, program.install_hint or "Install it.") from None
        try:
            assert process.stdout is not None
            ending = asyncio.gather(process.stdout.read(), show(process.stderr), process.wait())
            printed, said, _ = await asyncio.wait_for(ending, PROGRAM_SECONDS)
        except TimeoutError:
            with suppress(ProcessLookupError):
                process.kill()
            raise self._failure(f"It did not finish within {PROGRAM_SECONDS:.0f} s.") from None
        if process.returncode:
            raise self._failure(f"It exited with code {process.returncode}. {said}".strip())
        return printed

    def _parsed(self, printed: bytes) -> tuple[KubeCredentials, float]:
        try:
            status = first_document(printed.decode())["status"]
            token, end = status.get("token") or "", str(status.get("expirationTimestamp") or "")
            certificate = (status.get("clientCertificateData") or "").encode()
            key = (status.get("clientKeyData") or "").encode()
            until = datetime.fromisoformat(end).timestamp() - EARLY_SECONDS if end else float("inf")
            authorization = f"Bearer {token.strip()}" if token else ""
        except ValueError, KeyError, TypeError, AttributeError, yaml.YAMLError:
            raise self._failure("What it printed is not an ExecCredential.") from None
        if not token and not (certificate and key):
            raise self._failure("It printed neither a token nor a certificate with its key.")
        return KubeCredentials(authorization, certificate, key), until


async def show(stderr: asyncio.StreamReader | None) -> str:
    """Pass on at once what a plugin says, such as a device code. Return its last words."""
    said = ""
    while stderr and (text := (await stderr.read(4096)).decode(errors="replace")):
        print(text, end="", file=sys.stderr, flush=True)
        said = (said + text)[-1000:]
    return said.strip()


class KubeTransport:
    """Belongs to one event loop. `doing` completes "Cannot …", such as `list pods in default`."""

    def __init__(self, access: KubeAccess) -> None:
        self._access, self._login = access, KubeLogin(access)
        self._pools: dict[bytes, httpx2.AsyncHTTPTransport] = {}
        self._has_answered = False

    async def log_in(self) -> None:
        await self._login.credentials()

    async def send(
        self,
        doing: str,
        method: str,
        path: str,
        query: Mapping[str, Any],
        *,
        body: Any = None,
        headers: Mapping[str, str] | None = None,
        patience: float | None = ANSWER_SECONDS,
        repeats: tuple[int, ...] = (429, *PASSING),
    ) -> httpx2.Response:
        """A successful response, whose body is still to be read. `repeats`: after these answers it
        is sent again, as after a broken connection. That is harmless: each request says what an
        object shall be, or has a precondition, or creates a name that can exist only once."""
        renewed, pauses = False, iter(PAUSES)
        await self.log_in()
        deadline = time.monotonic() + REPEAT_SECONDS

        async def may_repeat(at_least: float = 0.0) -> bool:
            pause = max(next(pauses, REPEAT_SECONDS), at_least)
            if time.monotonic() + pause >= deadline:
                return False
            await asyncio.sleep(pause)
            return True

        while True:
            credentials = await self._login.credentials()
            request = self._request(method, path, query, body, headers or {}, patience)
            if credentials.authorization:
                request.headers["Authorization"] = credentials.authorization
            with self.translated(doing):
                try:
                    with traced("k8s", method, path):
                        response = await self._pool(credentials).handle_async_request(request)
                except (*BROKEN, *NOT_CONNECTED):
                    # A wrong address or certificate is reported at once.
                    if self._has_answered and await may_repeat():
                        continue
                    raise
                self._has_answered, status = True, response.status_code
                if status < 300:
                    return response
                said = await self.body_of(doing, response)
            wait = response.headers.get("Retry-After", "")
            if status == 401 and self._login.is_renewable and not renewed:
                self._login.forget(credentials)
                renewed = True
            elif status not in repeats or not await may_repeat(
                min(int(wait), 5) if wait.isdecimal() else 0
            ):
                raise self.refusal(doing, status, message_in(said))

    async def body_of(self, doing: str, response: httpx2.Response) -> bytes:
        with self.translated(doing):
            try:
                return await response.aread()
            finally:
                await response.aclose()

    def _request(
        self,
        method: str,
        path: str,
        query: Mapping[str, Any],
        body: Any,
        headers: Mapping[str, str],
        patience: float | None,
    ) -> httpx2.Request:
        access = self._access
        usual = {"Accept": "application/json, */*", "User-Agent": "etcdpilot"}
        if body is not None:
            usual["Content-Type"] = "application/json"
        lines = [*(usual | dict(headers)).items(), *access.headers]
        limits = {"connect": CONNECT_SECONDS, "read": patience, "write": ANSWER_SECONDS}
        return httpx2.Request(
            method,
            access.server + path,
            params={name: value for name, value in query.items() if value != ""},
            headers=[(name.encode(), value.encode()) for name, value in lines],
            content=None if body is None else json.dumps(body).encode(),
            extensions={"timeout": limits, "sni_hostname": access.server_name or None},
        )

    def _pool(self, credentials: KubeCredentials) -> httpx2.AsyncHTTPTransport:
        if credentials.certificate not in self._pools:
            access = self._access
            try:
                self._pools[credentials.certificate] = httpx2.AsyncHTTPTransport(
                    verify=self._tls(credentials),
                    proxy=access.proxy or None,
                    limits=httpx2.Limits(max_connections=None, max_keepalive_connections=8),
                    socket_options=[(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)],
                )
            except ValueError, httpx2.InvalidURL:
                raise SpecError(
                    f"The proxy for {access.server} cannot be used.",
                    why="`proxy-url` or $HTTPS_PROXY must be a URL with http, https or socks5.",
                ) from None
        return self._pools[credentials.certificate]

    def _tls(self, credentials: KubeCredentials) -> ssl.SSLContext:
        access = self._access
        try:
            context = client_context(access.ca, credentials.certificate, credentials.key)
        except OSError, ValueError:
            raise SpecError(
                f"The client certificate of {access.source} cannot be used.",
                why="The key is encrypted, or belongs to another certificate.",
            ) from None
        if not access.verifies:
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        return context

    @contextmanager
    def translated(self, doing: str) -> Iterator[None]:
        try:
            yield
        except (httpx2.TransportError, OSError) as error:
            raise self.unreachable(doing, cause_of(error)) from None

    def unreachable(self, doing: str, cause: str) -> api_types.KubeUnreachable:
        access = self._access
        way = f" through the proxy {urlsplit(access.proxy).hostname}" if access.proxy else ""
        return api_types.KubeUnreachable(
            access.server,
            f"Cannot {doing}: Kubernetes at {access.server} is unreachable from here{way}.",
            why=cause,
            remedy=f"Check the network, and that {access.source} is the right one.",
        )

    def refusal(self, doing: str, status: int, message: str) -> api_types.KubeFailed:
        access = self._access
        usual = api_types.KubeRejected if 400 <= status < 500 else api_types.KubeUnreachable
        what, remedy = f"Cannot {doing}.", ""
        if status == 401:
            what = f"Cannot {doing}: Kubernetes does not accept the login of {access.source}."
            message = "Its token or certificate has expired, or is that of another cluster."
            remedy = "Log in as you do for kubectl, then run this again."
        elif status == 403:
            what = f"Cannot {doing}: Kubernetes forbids it."
            remedy = f"The login is that of {access.source}."
            if " quota: " in message:
                remedy = "Raise that ResourceQuota, or free what uses it, such as claims that were set aside."
        elif status in PASSING:
            remedy = "If the error was temporary, run the same command again."
        why = message or f"{access.server} answers with HTTP status {status}."
        error = BY_STATUS.get(status, usual)(access.server, what, why=why, remedy=remedy)
        error.answer = message
        return error


def message_in(body: bytes) -> str:
    try:
        return str(json.loads(body)["message"])
    except ValueError, KeyError, TypeError:
        text = body.decode(errors="replace").strip()
        return "" if text.startswith("<") else text[:300]  # a proxy's page says nothing more


def cause_of(error: BaseException) -> str:
    if isinstance(error, httpx2.TimeoutException):
        return "It did not answer in time."
    if isinstance(error, httpx2.ProxyError):
        return f"The proxy answers: {error}."
    for _ in range(10):
        if isinstance(error, ssl.SSLCertVerificationError):
            return f"Its certificate is not trusted: {error.verify_message.rstrip('.')}."
        if isinstance(error, ssl.SSLError) and getattr(error, "reason", None):
            return f"The TLS handshake fails: {error.reason.lower().replace('_', ' ')}."
        if isinstance(error, socket.gaierror):
            return "Its name cannot be resolved."
        if isinstance(error, OSError) and error.errno and not isinstance(error, ssl.SSLError):
            return f"{os.strerror(error.errno)}."
        inner = error.exceptions[0] if isinstance(error, BaseExceptionGroup) else None
        error = inner or error.__cause__ or error.__context__ or error
    return "The connection was closed."
