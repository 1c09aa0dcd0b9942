"""Logs in over SSH with the settings of the cluster file, ~/.ssh/config and the agent.

It never asks on the terminal. An encrypted key needs the agent or $ETCDPILOT_SSH_PASSPHRASE.
"""

import asyncio
import os
import socket
import subprocess
import threading
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from copy import copy, replace
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import asyncssh
from asyncssh.encryption import get_encryption_algs
from asyncssh.kex import get_kex_algs
from asyncssh.mac import get_mac_algs
from asyncssh.public_key import get_certificate_algs, get_public_key_algs
from msgspec import Struct

from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.files.environment import user_command_environment
from etcdpilot.files.file_locks import open_handle
from etcdpilot.files.permissions import require_trusted
from etcdpilot.hosts.connection.ssh_config import (
    SshSettings,
    UnreadableSshConfig,
    settings_for,
)
from etcdpilot.libs.durable_files import make_directory, sync
from etcdpilot.model.spec.cluster_spec import HostKeys, Ssh

DEFAULT_FILE = Path("~/.ssh/known_hosts")
SYSTEM_FILE = Path("/etc/ssh/ssh_known_hosts")

CONNECT_SECONDS = 15
# A host that does not answer three messages, five seconds apart, counts as disconnected. This
# overrides ServerAliveInterval: a command must notice in time that it cannot renew its lock.
KEEPALIVE_SECONDS, KEEPALIVE_QUESTIONS = 5, 3
SSH_PORT = 22
# Preferred, because they are fast: 68 MB take 80 ms of processor time, and 150 ms with chacha20.
QUICK_CIPHERS = ("aes128-gcm@openssh.com", "aes256-gcm@openssh.com")
FAMILIES = {"inet": socket.AF_INET, "inet6": socket.AF_INET6}

PASSPHRASE = "ETCDPILOT_SSH_PASSPHRASE"
USUAL_FILES = ("id_rsa", "id_ecdsa", "id_ed25519")
UNUSABLE = (OSError, ValueError, asyncssh.Error)


# Accepts host keys that are in known_hosts and, if the cluster file allows it, those of new hosts.
# If the cluster file says nothing about that, ~/.ssh/config decides.


class KeyChanged(Exception):
    """The key of the host differs from the one that `file` has for `name`."""

    def __init__(self, name: str, file: Path) -> None:
        super().__init__(name, file)
        self.name, self.file = name, file


class OnlyKnownKeys(asyncssh.HostKeyNotVerifiable):
    """`ssh` would accept the key of this new host, but the cluster file forbids that."""


class Trust(asyncssh.SSHClient):
    """Decides about a key that is not in known_hosts. A key that has changed is never accepted.

    `StrictHostKeyChecking no` and `UserKnownHostsFile none` are ignored: they are often set for all
    hosts, and these hosts get the keys of a cluster.
    """

    def __init__(self, keys: HostKeys, settings: SshSettings) -> None:
        users = settings.paths("userknownhostsfile") or [DEFAULT_FILE.expanduser()]
        systems = settings.paths("globalknownhostsfile") or [SYSTEM_FILE]
        alias = settings.get("hostkeyalias")
        host, port = alias or settings.host, None if alias or settings.port == 22 else settings.port
        self.name, self.file = f"[{host}]:{port}" if port else host, users[0]
        self.known_keys = known_hosts([*users, *systems]).match(host, "", port)
        self.changed = self.has_answered = False
        ssh_accepts = settings.get("stricthostkeychecking") == "accept-new"
        self.overrides_config = ssh_accepts and keys is HostKeys.STRICT
        self._accepts_new = keys is HostKeys.ACCEPT_NEW or (
            ssh_accepts and not self.overrides_config
        )

    @property
    def has_authority(self) -> bool:
        return bool(self.known_keys[1])

    @property
    def algorithms(self) -> list[str]:
        """To ask for first: a host has several keys, and only some may be known."""
        own = (each for key in self.known_keys[0] for each in key.sig_algorithms)
        signed = get_certificate_algs() if self.has_authority else ()
        return [each.decode() for each in (*signed, *own)]

    def begin_auth(self, username: str) -> None:
        self.has_answered = True

    def validate_host_public_key(
        self, host: str, addr: str, port: int, key: asyncssh.SSHKey
    ) -> bool:
        self.changed = bool(self.known_keys[0])
        if self.changed or not self._accepts_new:
            return False
        write_down(self.file, self.name, key)
        return True


def known_hosts(paths: Iterable[Path]) -> asyncssh.SSHKnownHosts:
    """The keys in all of these files that exist. Refused if other users can change one. Damaged
    lines are skipped, as by `ssh`."""
    known = asyncssh.SSHKnownHosts()
    for path in filter(Path.is_file, paths):
        require_trusted(path, "The list of known hosts", there=True)
        for line in path.read_text(errors="replace").splitlines():
            with suppress(ValueError):
                known.load(line)
    return known


def write_down(file: Path, name: str, key: asyncssh.SSHKey) -> None:
    """Add a line to known_hosts."""
    make_directory(file.parent)
    kind, data = key.export_public_key("openssh").decode().split()[:2]
    with open_handle(file, os.O_RDWR | os.O_APPEND | os.O_CREAT) as handle:
        size = os.fstat(handle).st_size
        # A file that was edited by hand may end without a newline.
        torn = size > 0 and os.pread(handle, 1, size - 1) != b"\n"
        os.write(handle, f"{chr(10) if torn else ''}{name} {kind} {data}\n".encode())
    sync(file)
    sync(file.parent)


LAST_LOGINS: dict[tuple[str, int], Trust] = {}  # by host and port


class NoAnswerInTime(TimeoutError):
    """str() is the number of seconds."""


class SshLogin(Struct, frozen=True):
    """Where and how to log in. For an empty user, identity or jump host, and for port 22, the
    setting in ~/.ssh/config is used."""

    host: str
    user: str = ""
    port: int = SSH_PORT
    identity: str = ""
    keys: HostKeys = HostKeys.AS_CONFIGURED
    jump: str = ""
    has_file: bool = True  # False: the settings come from the command line
    sudo_password_file: str = ""

    @classmethod
    def of(cls, host: str, ssh: Ssh) -> SshLogin:
        login = cls(host, ssh.user, ssh.port, ssh.identity, ssh.host_keys, ssh.jump)
        return replace(login, sudo_password_file=ssh.sudo_password_file)

    def through(self, jump: str) -> SshLogin:
        """The login for a jump host `[ssh://][user@]host[:port]`, with the same identity and host
        keys."""
        if jump.startswith("ssh://"):
            jump = unquote(jump.removeprefix("ssh://").rstrip("/"))
        user, _, place = jump.rpartition("@")
        host, port = place, ""
        if place.startswith("["):
            host, _, port = place[1:].partition("]")
        elif place.count(":") == 1:
            host, _, port = place.partition(":")
        if not (number := port.lstrip(":") or str(SSH_PORT)).isdecimal():
            raise UnreadableSshConfig(f"the jump host {jump} is not [USER@]HOST[:PORT]")
        return replace(self, host=host, user=user, port=int(number), jump="")

    async def settings(self) -> SshSettings:
        return await settings_for(self.host, self.user, 0 if self.port == SSH_PORT else self.port)


async def log_in(login: SshLogin, behind: Sequence[str] = ()) -> asyncssh.SSHClientConnection:
    """Connect, through jump hosts if needed. Raises errors of asyncssh and of sockets.

    As with `ssh`, only the first jump host is reached through jump hosts of its own. `behind`: the
    hosts for which this one is such a first one.
    """
    settings, tunnel = await login.settings(), None
    jumps = [login.through(each) for each in jumps_of(login, settings)]
    if jumps and not (behind and jumps[0].host in (login.host, *behind)):
        tunnel = await log_in(jumps[0], (*behind, login.host))
        for jump in jumps[1:]:
            tunnel = await through(tunnel, jump)
    return await through(tunnel, login, settings)


def jumps_of(login: SshLogin, settings: SshSettings) -> list[str]:
    """The jump hosts from the cluster file, or else from ~/.ssh/config."""
    jumps = login.jump or settings.expanded(settings.get("proxyjump"))
    return [each.strip() for each in jumps.split(",") if each.strip() not in ("", "none")]


async def through(
    tunnel: asyncssh.SSHClientConnection | None,
    login: SshLogin,
    settings: SshSettings | None = None,
) -> asyncssh.SSHClientConnection:
    """Connect through `tunnel`, which is closed if this fails, or when the new connection ends."""
    try:
        settings = settings or await login.settings()
        command = "" if tunnel else settings.expanded(settings.get("proxycommand"))
        with socket_to_proxy(command) as wire:
            connection = await connected(login, settings, tunnel=tunnel, sock=wire)
    except BaseException:
        if tunnel is not None:
            tunnel.close()
        raise
    if tunnel is not None:
        connection.set_tunnel(tunnel)
    return connection


@contextmanager
def socket_to_proxy(command: str) -> Iterator[socket.socket | None]:
    """Starts a ProxyCommand, which ends with its input. asyncssh would run it without a shell, and
    take its messages for a part of the connection."""
    if not command:
        yield None
        return
    ours, theirs = socket.socketpair()
    with theirs:
        proxy = subprocess.Popen(
            ["/bin/sh", "-c", f"exec {command}"],
            stdin=theirs.fileno(),
            stdout=theirs.fileno(),
            env=user_command_environment(),
            start_new_session=True,  # after Ctrl-C, the lock must still be released
        )
    threading.Thread(target=proxy.wait, daemon=True).start()
    try:
        yield ours
    except BaseException:
        proxy.terminate()
        ours.close()
        raise


def has_answered(host: str, port: int) -> bool:
    """Tell whether sshd has shown its key to the last login. If that takes long, the host is up,
    and waits for something else, such as DNS or LDAP."""
    return (host, port) in LAST_LOGINS and LAST_LOGINS[host, port].has_answered


async def connected(
    login: SshLogin, settings: SshSettings, **way: Any
) -> asyncssh.SSHClientConnection:
    trust = LAST_LOGINS[login.host, login.port] = Trust(login.keys, settings)
    seconds = int(settings.get("connecttimeout") or 0) or round(scaled(CONNECT_SECONDS))
    async with offered_keys(settings, login.identity) as keys:
        provider = settings.get("pkcs11provider") or None
        try:
            return await asyncssh.connect(
                settings.host,
                settings.port,
                username=settings.user,
                known_hosts=trust.known_keys,
                client_factory=lambda: trust,
                client_keys=keys or ([] if provider else None),
                client_certs=certificates_in(settings.paths("certificatefile")) if provider else [],
                pkcs11_provider=provider,
                connect_timeout=seconds,
                login_timeout=seconds + CONNECT_SECONDS,
                **way,
                **route(settings),
                **algorithms(settings, trust),
                **CONNECTION_OPTIONS,
            )
        except TimeoutError as error:
            raise NoAnswerInTime(seconds) from error
        except asyncssh.HostKeyNotVerifiable as error:
            if trust.changed:
                raise KeyChanged(trust.name, trust.file) from error
            if trust.overrides_config:
                raise OnlyKnownKeys(error.reason) from error
            raise


CONNECTION_OPTIONS: dict[str, Any] = {
    "config": None,
    "agent_path": None,  # its keys are among `client_keys`
    "keepalive_interval": KEEPALIVE_SECONDS,
    "keepalive_count_max": KEEPALIVE_QUESTIONS,
    "password_auth": False,
    "kbdint_auth": False,
}


def route(settings: SshSettings) -> dict[str, Any]:
    source = settings.get("bindaddress")
    family = settings.get("addressfamily").lower().removeprefix("af_")
    return {
        "family": FAMILIES.get(family, socket.AF_UNSPEC),
        "local_addr": (source, 0) if source else None,
        "env": list(settings.values.get("setenv", ())),
    }


def algorithms(settings: SshSettings, trust: Trust) -> dict[str, Any]:
    """Those that the configuration allows, and asyncssh knows."""

    def allowed(name: str, known: Iterable[bytes], first: Sequence[str] = ()) -> list[str] | str:
        listed, usable = settings.get(name), [each.decode() for each in known]
        if listed.startswith(("+", "-", "^")):  # not evaluated by `ssh`
            return listed
        chosen = [each for each in listed.split(",") if each in usable]
        if listed and not chosen:
            raise UnreadableSshConfig(f"etcdpilot supports none of the {name} {listed}")
        return sorted(chosen, key=lambda each: each not in first) or f"^{','.join(first)}"

    # A certificate of the host is of no use without its CA, and would hide its key.
    kinds = [*(get_certificate_algs() if trust.has_authority else ()), *get_public_key_algs()]
    compressions = ["zlib@openssh.com", "zlib"] if settings.is_on("compression") else []
    chosen = {
        "encryption_algs": allowed("ciphers", get_encryption_algs(), QUICK_CIPHERS),
        "kex_algs": allowed("kexalgorithms", get_kex_algs()),
        "mac_algs": allowed("macs", get_mac_algs()),
        "compression_algs": [*compressions, "none"],
    }
    if settings.get("hostkeyalgorithms"):
        chosen["server_host_key_algs"] = allowed("hostkeyalgorithms", kinds, trust.algorithms)
    return {name: value for name, value in chosen.items() if value != "^"}


# The keys that a login offers, chosen and ordered as by `ssh`: those of the agent that the
# configuration names, the agent's others, then the files. A file that cannot be used is skipped.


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
