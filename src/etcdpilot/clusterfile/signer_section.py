"""The section `tls.signer`."""

import re
from typing import Annotated

from pydantic import AfterValidator, BeforeValidator, Field

from etcdpilot.clusterfile import fields
from etcdpilot.clusterfile.sections import Duration, LocalPath, Section, absolute_path, optional
from etcdpilot.model.spec.issuers import Signer, SigningCommand

SECONDS = 30.0
PLACEHOLDERS = re.compile(r"\{(seconds|days|purpose)\}")


def as_words(value: object) -> object:
    if isinstance(value, str):
        raise ValueError(
            "must be a list of words, because no shell runs it; write [PROGRAM, ARGUMENT, …]"
        )
    return value


def command_word(text: str) -> str:
    plain = PLACEHOLDERS.sub("", fields.printable(text))
    if not text or not all(each.isalnum() or each in fields.LOCAL_PATH_MARKS for each in plain):
        raise ValueError(
            f"{fields.shown(text)} is not a plain word; put anything else into a script, and name that"
        )
    return text


def with_program(words: list[str]) -> list[str]:
    if not words or not words[0].strip():
        raise ValueError("must begin with a program; write [PROGRAM, ARGUMENT, …]")
    return words


Words = Annotated[
    list[Annotated[str, AfterValidator(command_word)]],
    BeforeValidator(as_words),
    AfterValidator(with_program),
]


class PeerSignerSection(Section):
    """Another CA, for peer certificates. A cluster that was built with separate CAs needs it."""

    cert: LocalPath = Field(description="Its certificate, followed by its chain.")
    key: LocalPath | None = optional("Its key. It may have a passphrase.")
    command: Words | None = optional(
        "In place of `key`: a program of this machine and its arguments. It gets a certificate request on its "
        "standard input, and prints the certificate. {seconds} and {days} are replaced by the lifetime, and "
        "{purpose} by server, peer or client."
    )
    timeout: Duration | None = optional("How long `command` may take. Default: 30s.")


class SignerSection(PeerSignerSection):
    """Your own authority, often an intermediate one. Its key is on this machine and never leaves
    it, or only a command has it."""

    peers: PeerSignerSection | None = None


def fill_signer(section: PeerSignerSection | None, folder: str) -> Signer | None:
    if section is None:
        return None
    seconds = section.timeout.total_seconds() if section.timeout else SECONDS
    words = tuple(section.command or ())
    peers = section.peers if isinstance(section, SignerSection) else None
    return Signer(
        certificate=absolute_path(folder, section.cert),
        key=absolute_path(folder, section.key),
        command=SigningCommand(words, folder, seconds) if words else None,
        peers=fill_signer(peers, folder),
    )
