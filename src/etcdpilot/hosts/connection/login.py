"""Logs in over SSH with the settings of the cluster file, ~/.ssh/config and the agent.

It never asks on the terminal. An encrypted key needs the agent or $ETCDPILOT_SSH_PASSPHRASE.
"""

from __future__ import annotations

import socket
import subprocess
import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from copy import replace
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
from etcdpilot.hosts.connection.host_keys import KeyChanged, OnlyKnownKeys, Trust
from etcdpilot.hosts.connection.identities import certificates_in, offered_keys
from etcdpilot.hosts.connection.ssh_config import (
    SshSettings,
    UnreadableSshConfig,
    settings_for,
)
from etcdpilot.model.spec.cluster import HostKeys, Ssh

CONNECT_SECONDS = 15
# A host that does not answer three messages, five seconds apart, counts as disconnected. This
# overrides ServerAliveInterval: a command must notice in time that it cannot renew its lock.
KEEPALIVE_SECONDS, KEEPALIVE_QUESTIONS = 5, 3
SSH_PORT = 22
# Preferred, because they are fast: 68 MB take 80 ms of processor time, and 150 ms with chacha20.
QUICK_CIPHERS = ("aes128-gcm@openssh.com", "aes256-gcm@openssh.com")
FAMILIES = {"inet": socket.AF_INET, "inet6": socket.AF_INET6}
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
