"""Explains errors of asyncssh and of sockets: why a host cannot be reached, and what to do."""

import os
import socket

import asyncssh

from etcdpilot.hosts.connection.host_keys import KeyChanged, OnlyKnownKeys
from etcdpilot.hosts.connection.identities import PASSPHRASE
from etcdpilot.hosts.connection.login import CONNECT_SECONDS, NoAnswerInTime, SshLogin
from etcdpilot.hosts.connection.ssh_config import UnreadableSshConfig
from etcdpilot.model.advice import Advice, Command, Remedy, mention
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.state.locks import printable

REACHING = (OSError, TimeoutError, asyncssh.Error, asyncssh.KeyImportError, KeyChanged, ValueError)


def unreachable(name: str, login: SshLogin, error: BaseException) -> HostFailed:
    why, remedy = reason(login, error)
    who = f"{name} ({place(login)})" if login.has_file else place(login)
    return HostFailed(name, f"{who} could not be reached over SSH.", why=why, remedy=remedy)


def place(login: SshLogin) -> str:
    user = f"{login.user}@" if login.user else ""
    return (
        f"{user}{login.host}" if login.port in (0, 22) else f"{user}{login.host} port {login.port}"
    )


def reason(login: SshLogin, error: BaseException) -> tuple[str, Advice]:
    by_hand = "To find out more: " + ssh_line(login)
    match error:
        case KeyChanged():
            return (
                f"Its host key differs from the one in {error.file}. It was reinstalled, or someone intercepts the connection.",
                "If it was reinstalled: "
                + Command.shell("ssh-keygen -R {} -f {}", error.name, error.file),
            )
        case OnlyKnownKeys():
            return (
                "Its host key is not in known_hosts. `host-keys: strict` overrides `StrictHostKeyChecking "
                "accept-new` of your SSH configuration.",
                Remedy(
                    "Log in once by hand, which records the key:",
                    ssh_line(login),
                    "Or let the SSH configuration decide: remove `host-keys: strict` from the cluster file.",
                ),
            )
        case asyncssh.HostKeyNotVerifiable():
            how = "pass --accept-new-host-keys"
            if login.has_file:
                init = mention("init --accept-new-host-keys")
                how = f"write `host-keys: accept-new` below hosts.ssh in the cluster file, as {init} does"
            return "Its host key is not in known_hosts.", Remedy(
                "Log in once by hand, compare the key and accept it:",
                ssh_line(login),
                f"Or accept the keys of new hosts without a check: {how}.",
            )
        case asyncssh.PermissionDenied():
            how = "Name the private key with --identity PATH, and the login as USER@HOST."
            if login.has_file:
                how = (
                    "Name the private key: write `identity: PATH` below hosts.ssh in the cluster file, as "
                    f"{mention('init --identity PATH')} does. If the login name is wrong, correct hosts.ssh.user."
                )
            agent = f"A key with a passphrase is used through the agent (ssh-add), or with ${PASSPHRASE}."
            remedy = Remedy(how, agent, by_hand)
            return "It accepted none of the SSH keys that were offered.", remedy
        case asyncssh.KeyImportError() | asyncssh.KeyEncryptionError():
            return (
                f"A key cannot be used: {error}.",
                f"Add it to the agent (ssh-add), or set ${PASSPHRASE}.",
            )
        case UnreadableSshConfig():
            return f"The SSH configuration cannot be read: {error}.", "Correct that file."
        case socket.gaierror(errno=socket.EAI_AGAIN) if login.has_file:
            return (
                f"No DNS server answered for {login.host}.",
                "Check /etc/resolv.conf, or write the IP address into the cluster file.",
            )
        case socket.gaierror():
            how = "it in the cluster file, or write" if login.has_file else "it, or use"
            return f"The name {login.host} cannot be resolved.", f"Correct {how} the IP address."
        case TimeoutError():
            seconds = error if isinstance(error, NoAnswerInTime) else CONNECT_SECONDS
            return (
                f"It did not answer within {seconds} s.",
                "Check that the host runs, and that its SSH port is open. " + by_hand,
            )
        case _:
            return failure_of_connection(error), by_hand


def failure_of_connection(error: BaseException) -> str:
    match error:
        case asyncssh.ConnectionLost(reason="Connection lost"):
            # If sshd closes right after its list of algorithms, asyncssh may notice the end first.
            return (
                "It closed the connection before the login. Usual causes: no encryption or key "
                "exchange algorithm in common, too many waiting logins (MaxStartups), or a proxy "
                "that has ended."
            )
        case asyncssh.Error():
            # Anybody on the way can answer this text. With line breaks, it could look like advice.
            return f"{printable(error.reason or str(error))}."
        case OSError():
            # asyncio's own text contains only the address.
            text = os.strerror(error.errno) if error.errno else str(error)
            return f"{text}{f': {error.filename}' if error.filename else ''}."
        case _:
            return f"{error}."


def ssh_line(login: SshLogin) -> Command:
    ssh = Command.shell("ssh").option("-p", None if login.port in (0, 22) else login.port)
    ssh = ssh.option("-i", login.identity).option("-J", login.jump)
    return ssh.plus("{} true", f"{login.user}@{login.host}" if login.user else login.host)
