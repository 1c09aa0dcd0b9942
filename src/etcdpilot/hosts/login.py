"""Logs in over SSH with the settings of the cluster file, ~/.ssh/config and the agent.

It never asks on the terminal. An encrypted key needs the agent or $ETCDPILOT_SSH_PASSPHRASE.
"""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import asyncssh

from etcdpilot.files.permissions import require_trusted
from etcdpilot.hosts.host_keys import DEFAULT_FILE, SYSTEM_FILE, KeyChanged, Trust, known_hosts
from etcdpilot.model.spec.cluster import HostKeys, Ssh

CONNECT_SECONDS = 15
# A host that does not answer three messages, five seconds apart, counts as disconnected.
KEEPALIVE_SECONDS, KEEPALIVE_QUESTIONS = 5, 3
PASSPHRASE = "ETCDPILOT_SSH_PASSPHRASE"
CONFIGS = (
    Path("~/.ssh/config"),
    Path("/etc/ssh/ssh_config"),
)  # the first value of a setting counts
SSH_PORT = 22
# Preferred, because they are fast: 68 MB take 80 ms of processor time, and 150 ms with chacha20.
QUICK_CIPHERS = "^aes128-gcm@openssh.com,aes256-gcm@openssh.com"


@dataclass(frozen=True, slots=True)
class SshLogin:
    """Where and how to log in. For an empty user, identity or jump host, and for port 22, the
    setting in ~/.ssh/config is used."""

    host: str
    user: str = ""
    port: int = SSH_PORT
    identity: str = ""
    keys: HostKeys = HostKeys.STRICT
    jump: str = ""
    has_file: bool = True  # False: the settings come from the command line

    @classmethod
    def of(cls, host: str, ssh: Ssh) -> SshLogin:
        return cls(host, ssh.user, ssh.port, ssh.identity, ssh.host_keys, ssh.jump)

    def through(self, jump: str) -> SshLogin:
        """The login for a jump host `[user@]host[:port]`, with the same identity and host keys."""
        user, _, place = jump.rpartition("@")
        host, port = place, ""
        if place.startswith("["):
            host, _, port = place[1:].partition("]")
        elif place.count(":") == 1:
            host, _, port = place.partition(":")
        return replace(self, host=host, user=user, port=int(port.lstrip(":") or SSH_PORT), jump="")


async def log_in(login: SshLogin) -> asyncssh.SSHClientConnection:
    """Connect, through jump hosts if needed. Raises errors of asyncssh and of sockets."""
    config = await said_in_config(login)
    tunnel = None
    for jump in await jumps_of(login):
        tunnel = await through(tunnel, login.through(jump))
    return await through(tunnel, login, config)


async def jumps_of(login: SshLogin) -> list[str]:
    """The jump hosts from the cluster file, or else from ~/.ssh/config."""
    jumps = login.jump or str((await said_in_config(login)).get("ProxyJump") or "")
    return [each.strip() for each in jumps.split(",") if each.strip() not in ("", "none")]


async def through(
    tunnel: asyncssh.SSHClientConnection | None,
    login: SshLogin,
    config: asyncssh.config.SSHConfig | None = None,
) -> asyncssh.SSHClientConnection:
    """Connect through `tunnel`, which is closed if this fails, or when the new connection ends."""
    config = config or await said_in_config(login)
    files = known_files(config)
    known = known_hosts(files)
    trust = Trust(login.keys, known, files[0], str(config.get("HostKeyAlias") or ""))
    try:
        connection = await asyncssh.connect(
            login.host,
            login.port if login.port not in (0, SSH_PORT) else (),
            tunnel=tunnel,
            known_hosts=known,
            client_factory=lambda: trust,
            **identity(login),
            **({} if config.get("Ciphers") else {"encryption_algs": QUICK_CIPHERS}),
            **CONNECTION_OPTIONS,
        )
    except BaseException as error:
        if tunnel is not None:
            tunnel.close()
        if trust.changed:
            raise KeyChanged(str(files[0])) from error
        raise
    if tunnel is not None:
        connection.set_tunnel(tunnel)
    return connection


CONNECTION_OPTIONS: dict[str, Any] = {
    "connect_timeout": CONNECT_SECONDS,
    "login_timeout": CONNECT_SECONDS,
    "keepalive_interval": KEEPALIVE_SECONDS,
    "keepalive_count_max": KEEPALIVE_QUESTIONS,
    "password_auth": False,
    "kbdint_auth": False,
}


def identity(login: SshLogin) -> dict[str, Any]:
    """The user and the keys: the given one, or those of ~/.ssh/config and of the agent."""
    chosen: dict[str, Any] = {"config": configs(), "ignore_encrypted": PASSPHRASE not in os.environ}
    if login.user:
        chosen["username"] = login.user
    if login.identity:
        chosen["client_keys"] = [Path(login.identity).expanduser()]
    if PASSPHRASE in os.environ:
        chosen["passphrase"] = os.environ[PASSPHRASE]
    return chosen


def configs() -> list[Path]:
    """Refused, as by OpenSSH, if other users can change one: it may contain commands to run."""
    found = [path for each in CONFIGS if os.access(path := each.expanduser(), os.R_OK)]
    for path in found:
        require_trusted(path, "The SSH configuration", there=True)
    return found


async def said_in_config(login: SshLogin) -> asyncssh.config.SSHConfig:
    """The settings of ~/.ssh/config for this host, without reading keys."""
    port = login.port if login.port not in (0, SSH_PORT) else ()
    user = {"username": login.user} if login.user else {}
    options = await asyncssh.SSHClientConnectionOptions.construct(
        None,
        config=configs(),
        host=login.host,
        port=port,
        client_keys=None,
        agent_path=None,
        **user,
    )
    config: asyncssh.config.SSHConfig = options.config
    return config


def known_files(config: asyncssh.config.SSHConfig) -> list[Path]:
    """The known_hosts files. New keys are written to the first. `none` in ~/.ssh/config is ignored,
    because any host would then be accepted."""
    users, systems = config.get("UserKnownHostsFile"), config.get("GlobalKnownHostsFile")
    users = users if isinstance(users, list) and users else [DEFAULT_FILE]
    systems = systems if isinstance(systems, list) else [SYSTEM_FILE]
    return [Path(str(path)).expanduser() for path in (*users, *systems)]
