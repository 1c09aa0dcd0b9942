"""The keys that a login offers, chosen and ordered as by `ssh`: those of the agent that the
configuration names, the agent's others, then the files. A file that cannot be used is skipped."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from copy import copy
from pathlib import Path

import asyncssh

from etcdpilot.hosts.connection.ssh_config import SshSettings

PASSPHRASE = "ETCDPILOT_SSH_PASSPHRASE"
USUAL_FILES = ("id_rsa", "id_ecdsa", "id_ed25519")
UNUSABLE = (OSError, ValueError, asyncssh.Error)


@asynccontextmanager
async def offered_keys(
    settings: SshSettings, identity: str
) -> AsyncIterator[list[asyncssh.SSHKeyPair]]:
    """The agent stays connected within the block. `identity` takes the place of `IdentityFile`, and
    it is an error if that file does not exist."""
    files = settings.paths("identityfile") or [Path.home() / ".ssh" / x for x in USUAL_FILES]
    if identity:
        files = [Path(identity).expanduser()]
        files[0].stat()
    named = {data for path in files for data in public_data(path)}
    beside = (Path(f"{str(path).removesuffix('.pub')}-cert.pub") for path in files)
    certificates = certificates_in([*settings.paths("certificatefile"), *files, *beside])
    named |= {data for each in certificates for data in (each.public_data, each.key.public_data)}
    async with keys_of_agent(agent_path(settings)) as held:
        first = [key for key in held if key.key_public_data in named]
        others = [] if settings.is_on("identitiesonly") else [x for x in held if x not in first]
        opened = await asyncio.to_thread(private_keys, files, strict=bool(identity and not first))
        tried = {key.public_data for key in first}
        own = [key for key in opened if key.public_data not in tried]
        keys = [*first, *own, *others] if identity else [*first, *others, *own]
        yield with_certificates(keys, certificates)


def certificates_in(files: list[Path]) -> list[asyncssh.SSHCertificate]:
    certificates = []
    for path in files:
        with suppress(*UNUSABLE):
            certificates.append(asyncssh.read_certificate(path))
    return [each for each in certificates if not each.is_x509]


def with_certificates(
    keys: list[asyncssh.SSHKeyPair], certificates: list[asyncssh.SSHCertificate]
) -> list[asyncssh.SSHKeyPair]:
    """Offer each key with its certificates, and then alone. Nothing twice: sshd counts tries."""
    offers: dict[bytes, asyncssh.SSHKeyPair] = {}
    for key in keys:
        for certificate in certificates:
            if certificate.key.public_data == key.public_data:
                certified = copy(key)
                certified.set_certificate(certificate)
                offers.setdefault(certified.public_data, certified)
        offers.setdefault(key.public_data, key)
    return list(offers.values())


def agent_path(settings: SshSettings) -> str:
    value = next(iter(settings.values.get("identityagent", ())), "SSH_AUTH_SOCK")
    if value == "SSH_AUTH_SOCK" or (value.startswith("$") and value[1:].isidentifier()):
        return os.environ.get(value.removeprefix("$"), "")
    return next(map(str, settings.paths("identityagent")), "")


@asynccontextmanager
async def keys_of_agent(path: str) -> AsyncIterator[list[asyncssh.SSHKeyPair]]:
    """None if it does not answer, as after the end of the session that has started it."""
    agent, keys = asyncssh.SSHAgentClient(path), []
    try:
        with suppress(*UNUSABLE):
            keys = list(await agent.get_keys()) if path else []
        yield keys
    finally:
        agent.close()
        await agent.wait_closed()


def public_data(path: Path) -> list[bytes]:
    """The file may be a public key, or an encrypted key whose public part is readable."""
    for each in (path, Path(f"{path}.pub")):
        with suppress(*UNUSABLE):
            return [asyncssh.read_public_key(each).public_data]
    return []


def private_keys(files: list[Path], *, strict: bool) -> list[asyncssh.SSHKeyPair]:
    """With their certificates. `strict`: raises if one cannot be read."""
    passphrase, keys = os.environ.get(PASSPHRASE), list[asyncssh.SSHKeyPair]()
    for path in files:
        try:
            keys += asyncssh.load_keypairs([path], passphrase, ignore_encrypted=not passphrase)
        except UNUSABLE:
            if strict:
                raise
    return keys
