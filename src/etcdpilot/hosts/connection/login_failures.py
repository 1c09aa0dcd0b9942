"""Explains why a host cannot be reached, or why a login that sshd has accepted does not lead to a
root shell, and what to do."""

import os
import re
import socket
from textwrap import shorten

import asyncssh

from etcdpilot.hosts.connection.ssh_config import UnreadableSshConfig
from etcdpilot.hosts.connection.ssh_login import (
    CONNECT_SECONDS,
    PASSPHRASE,
    KeyChanged,
    NoAnswerInTime,
    OnlyKnownKeys,
    SshLogin,
)
from etcdpilot.model.advice import Advice, Command, Remedy, mention
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.state.locks import printable

# The layer is known without these texts. They only refine the advice, and sudo prints them in the
# locale C.
NEEDS_TERMINAL = "must have a tty to run sudo"
NOT_ALLOWED = re.compile(
    r"is not in the sudoers file|is not allowed to (execute|run sudo)|I'm afraid I can't do that"
)
NEEDS_PASSWORD = re.compile(r"(password|terminal|authentication) is required", re.IGNORECASE)
WRONG_PASSWORD = re.compile(r"incorrect (password|authentication)")
EXPIRED_PASSWORD = re.compile(r"password has expired|Password change required|change your password")
NO_EXEC = "etcdpilot-can-run-no-program"  # a line of our own shell
LONGEST_LINE = 200  # sudo repeats the whole command that it refuses

REACHING = (OSError, TimeoutError, asyncssh.Error, asyncssh.KeyImportError, KeyChanged, ValueError)


class NoRootShell(Exception):
    """The login shell or sudo has not started a shell that etcdpilot can use."""

    def __init__(self, why: str, remedy: Advice) -> None:
        super().__init__(why)
        self.why, self.remedy = why, remedy


def quoted(output: str) -> str:
    """Lines of the host are marked, so that they do not look like advice of etcdpilot."""
    return "\n".join(f"> {line}" for line in output.splitlines()[-6:])


def with_output(sentence: str, output: str) -> str:
    lines = (shorten(line, LONGEST_LINE, placeholder=" …") for line in output.splitlines())
    shown = quoted("\n".join(filter(None, lines)))
    return f"{sentence}\n{shown}".strip()


def needs_password(of_sudo: str) -> bool:
    """Tell whether a password is worth trying after `sudo -n` has failed with this output."""
    return bool(NEEDS_PASSWORD.search(of_sudo))


def follows_right_password(of_sudo: str) -> bool:
    """Tell whether this failure can only happen after sudo has accepted the password."""
    return NO_EXEC in of_sudo.splitlines() or bool(NOT_ALLOWED.search(of_sudo))


def other_password(user: str, owner: str) -> NoRootShell:
    return NoRootShell(
        f"It asks for the password of {owner}, not of {user}, as with `targetpw` or `rootpw`.",
        f"Give etcdpilot the password of {owner}.",
    )


def second_question(user: str) -> NoRootShell:
    return NoRootShell(
        "It asks a second question, such as for a one-time code, which etcdpilot cannot answer.",
        sudoers_advice(f"{user} ALL=(ALL) NOPASSWD: ALL", "zz-etcdpilot"),
    )


def merged_outputs(user: str) -> NoRootShell:
    return NoRootShell(
        f"The login of {user} merges standard error into standard output, as session recorders "
        "such as tlog do.",
        "etcdpilot needs them apart, and a recording would contain private keys and etcd's data. "
        "Log in as a user whose sessions are not recorded. sudo's own log of commands is no obstacle.",
    )


def lost_errors(user: str) -> NoRootShell:
    return NoRootShell(
        f"The login of {user} does not pass standard error on.",
        "Log in as a user without such a wrapper. Check the login shell, `ForceCommand` in "
        "sshd_config, and `command=` in authorized_keys.",
    )


def of_login_shell(user: str, output: str, *, is_late: bool) -> NoRootShell:
    if EXPIRED_PASSWORD.search(output):
        return NoRootShell(
            with_output(f"The password of {user} has expired, which also blocks its key.", output),
            Remedy(
                "Log in with ssh, which asks for a new one. Or set one, as root on the host:",
                Command.shell("passwd {}", user),
            ),
        )
    ended = "did not run the command in time" if is_late else "ended without running the command"
    return NoRootShell(
        with_output(f"sshd accepted {user}, but the login shell {ended}.", output),
        "Log in as a user who may run any command. Check the login shell and its startup files, "
        "`ForceCommand` in sshd_config, and `command=` in authorized_keys.",
    )


def no_sudo(user: str) -> NoRootShell:
    return NoRootShell(
        f"{user} is not root, and the host has no sudo.", "Install sudo there, or log in as root."
    )


def of_sudo(user: str, output: str, *, is_late: bool) -> NoRootShell:
    if NEEDS_TERMINAL in output:
        why = "sudo on the host works only with a terminal (requiretty)."
        return NoRootShell(why, sudoers_advice(f"Defaults:{user} !requiretty", "etcdpilot-tty"))
    if NO_EXEC in output.splitlines():
        why = f"sudo does not let the root shell of {user} run programs (noexec)."
        allow = sudoers_advice(f"Defaults:{user} !noexec", "zz-etcdpilot-exec")
        return NoRootShell(why, Remedy(allow, "If its rule has the tag NOEXEC, remove that."))
    if NOT_ALLOWED.search(output):
        why = with_output(f"sudo does not let {user} run a shell as root.", output)
        return NoRootShell(why, sudoers_advice(f"{user} ALL=(ALL) ALL", "etcdpilot"))
    ended = "did not answer in time" if is_late else "failed"
    return NoRootShell(
        with_output(f"The login of {user} works, but sudo {ended}.", output),
        Remedy(
            f"Log in as root. Or make this work as {user} on the host:",
            Command.shell("sudo sh -c id"),
        ),
    )


def sudoers_advice(rule: str, file: str) -> Remedy:
    allow = Command.shell("echo {} > {}", rule, f"/etc/sudoers.d/{file}")
    return Remedy("Log in as root. Or allow it, as root on the host:", allow)


# Explains errors of asyncssh and of sockets: why a host cannot be reached, and what to do.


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
