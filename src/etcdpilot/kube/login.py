"""The credentials for the next request. Token files and exec plugins give new ones over time."""

import asyncio
import json
import subprocess
import sys
import time
from contextlib import suppress
from copy import replace
from datetime import datetime

import yaml

from etcdpilot.files.environment import user_command_environment
from etcdpilot.files.user_files import read_secret
from etcdpilot.kube.errors import KubeUnauthorized
from etcdpilot.kube.kubeconfig import KubeAccess, KubeCredentials, LoginProgram, first_document

TOKEN_FILE_SECONDS = 60.0  # the kubelet replaces the token long before it expires
PROGRAM_SECONDS = 300.0  # a person may have to log in with a browser
EARLY_SECONDS = 10.0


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
