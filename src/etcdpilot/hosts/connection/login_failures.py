"""Explains why a login that sshd has accepted does not lead to a root shell."""

import re
from textwrap import shorten

from etcdpilot.model.advice import Advice, Command, Remedy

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
