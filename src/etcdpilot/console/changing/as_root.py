"""Runs a command again with `sudo` if only root can carry it out."""

import os
import shutil
import sys

import click

from etcdpilot.console.changing.dialog import ask
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.workflows.timers.store_access import STORE_VARIABLES

CHOICE = ("ETCDPILOT_FILE", "ETCDPILOT_STATE")  # variables that select the cluster


def continue_as_root(instead: Advice = "", *, yes: bool = False) -> None:
    """Return if this process is root. Otherwise ask whether sudo may run the same command, which
    then replaces this process. Raises Refused if not. `instead`: another possibility for the
    message."""
    if os.geteuid() == 0:
        return
    what, command = "Only root can install and remove systemd timers.", own_call()
    if shutil.which("sudo"):
        command = [*with_sudo(), *command]
        if sys.stdin.isatty():
            click.echo(what, err=True)
            if yes or ask("Run this command with sudo?"):
                os.execvp("sudo", command)
    else:  # as sudo would tell root who has typed the command
        command = ["env", f"SUDO_UID={os.getuid()}", f"SUDO_GID={os.getgid()}", *command]
    raise Refused(
        what,
        remedy=Remedy("Run this as root:", Command.shell("{}", command), instead),
        code="REF-048",
    )


def own_call() -> list[str]:
    """This command, with the path of etcdpilot: root has another PATH."""
    from etcdpilot.workflows.timers.systemd_timer import own_command

    return [own_command(), *sys.argv[1:]]


def with_sudo() -> list[str]:
    """sudo drops most variables. It keeps those that are named."""
    from etcdpilot.workflows.timers.systemd_timer import SETTINGS

    names = [name for name in (*CHOICE, *SETTINGS, *STORE_VARIABLES) if os.environ.get(name)]
    return ["sudo", f"--preserve-env={','.join(names)}"] if names else ["sudo"]
