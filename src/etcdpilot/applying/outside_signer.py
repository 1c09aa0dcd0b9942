"""Lets a command of the user sign certificate requests. The CA key stays wherever that has it."""

import math
import os
import shutil
import signal
import subprocess
import tempfile
import time
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import IO

from msgspec import Struct

from etcdpilot.files.environment import user_command_environment
from etcdpilot.files.permissions import require_trusted
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import PEM_FILE
from etcdpilot.model.spec.certificates import CertificateSpec
from etcdpilot.model.spec.issuers import SigningCommand
from etcdpilot.pki.authority import Issued, accepted, make_request
from etcdpilot.pki.certificate_parser import read_certificate

LAST_WORDS = 600  # characters of its standard error that a message shows
AGAIN = "then run the same command again."


class OutsideAuthority(Struct, frozen=True):
    """`certificates`: that of the CA, followed by its chain."""

    command: SigningCommand
    certificates: bytes

    def issue(self, spec: CertificateSpec) -> Issued:
        """The key is made here, and the command only sees the request. Raises SpecError."""
        request, key = make_request(spec)
        answer = run_signer(self.command, words_for(self.command, spec), request)
        try:
            issued = accepted(answer, spec, key, self.certificates, datetime.now(UTC))
        except ValueError as error:
            raise SpecError(
                f"The output of the signer {self.command.words[0]} for {title_of(spec)} was rejected.",
                why=str(error),
                remedy="The command must sign the request on its standard input as it is, with the CA in "
                f"tls.signer, and print the certificate. Correct it, {AGAIN}",
            ) from None
        early = read_certificate(issued.certificate_pem).not_before - datetime.now(UTC)
        if early.total_seconds() > 0:
            time.sleep(early.total_seconds())
        return issued


def title_of(spec: CertificateSpec) -> str:
    return f"the {spec.purpose.value} certificate of {spec.common_name or 'a client'}"


def words_for(command: SigningCommand, spec: CertificateSpec) -> list[str]:
    seconds = int(spec.lifetime_under_other_ca.total_seconds())
    values = {"seconds": seconds, "days": math.ceil(seconds / 86400), "purpose": spec.purpose.value}
    words = list(command.words)
    for name, value in values.items():
        words = [word.replace(f"{{{name}}}", str(value)) for word in words]
    return words


def program_of(command: SigningCommand) -> str:
    """Refused if other users can change it."""
    name = command.words[0]
    found = shutil.which(Path(command.folder, Path(name).expanduser()) if "/" in name else name)
    if found is None:
        raise SpecError(
            f"The signer {name} was not found, or is not executable.",
            why=f"A path is relative to {command.folder}. A name alone is looked for in $PATH.",
            remedy=f"Correct tls.signer.command in the cluster file, {AGAIN}",
        )
    require_trusted(Path(found), "The signer")
    return str(Path(found).absolute())


def run_signer(command: SigningCommand, words: list[str], request: bytes) -> bytes:
    """Its standard output. Files stand in for pipes: a child that it leaves behind, such as an
    agent, would keep these open."""
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        try:
            process = subprocess.Popen(
                [program_of(command), *words[1:]],
                cwd=command.folder,
                env=user_command_environment(),
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=errors,
                start_new_session=True,
            )
        except OSError as error:
            raise failed(command, "cannot be started", f"{error.strerror}.") from None
        try:
            process.communicate(request, timeout=command.seconds)
        except subprocess.TimeoutExpired:
            what = f"did not answer within {command.seconds:g} s (tls.signer.timeout)"
            raise failed(command, what, last_words(errors)) from None
        finally:
            if process.returncode is None:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        if process.returncode:
            raise failed(command, f"exited with code {process.returncode}", last_words(errors))
        output.seek(0)
        return output.read(PEM_FILE.largest)


def last_words(errors: IO[bytes]) -> str:
    errors.seek(max(errors.seek(0, os.SEEK_END) - LAST_WORDS, 0))
    return errors.read(LAST_WORDS).decode(errors="replace").strip()


def failed(command: SigningCommand, what: str, why: str) -> SpecError:
    return SpecError(
        f"The signer {command.words[0]} {what}.",
        why=why,
        remedy=f"Make it work without a terminal, for example with a valid login, {AGAIN}",
    )
