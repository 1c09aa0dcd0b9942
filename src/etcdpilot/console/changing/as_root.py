"""Runs a command again as another user: with `sudo`, or as the user who has typed `sudo`."""

import os
import pwd
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import click

from etcdpilot.console.changing.dialog import ask
from etcdpilot.files.environment import child_environment
from etcdpilot.files.sudo import existing_part
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.spec.shared_state_settings import KEYS_VARIABLE
from etcdpilot.workflows.timers.store_access import STORE_VARIABLES

CHOICE = ("ETCDPILOT_FILE", "ETCDPILOT_STATE")  # variables that select the cluster


def continue_as_root(
    instead: Advice = "", *, yes: bool = False, keeps: tuple[str, ...] = ()
) -> None:
    """Return if this process is root. Otherwise ask whether sudo may run the same command, which
    then replaces this process. Raises Refused if not. `instead`: another possibility for the
    message. `keeps`: further variables that the command needs."""
    if os.geteuid() == 0:
        return
    what, command = "Only root can install and remove systemd timers.", own_call()
    if shutil.which("sudo"):
        command = [*with_sudo(keeps), *command]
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


def with_sudo(keeps: tuple[str, ...] = ()) -> list[str]:
    """sudo drops most variables. It keeps those that are named."""
    from etcdpilot.workflows.timers.systemd_timer import SETTINGS

    known = (*CHOICE, *SETTINGS, *STORE_VARIABLES, KEYS_VARIABLE, *keeps)
    names = [name for name in known if os.environ.get(name)]
    return ["sudo", f"--preserve-env={','.join(names)}"] if names else ["sudo"]


def is_root_for_another(state: Path) -> bool:
    """Tell whether root runs this command with the state directory of another user."""
    return os.geteuid() == 0 and existing_part(state).stat().st_uid != 0


def run_as_owner(state: Path, option: str, *, captures: bool) -> str:
    """Run this command with one more option, as the owner of the state directory.

    Only that user has the SSH keys, and should own the files that are written. Returns the standard
    output if it `captures` that. If the command fails, this process exits with the same code.
    """
    status = existing_part(state).stat()
    environment = child_environment("SUDO_", "XDG_", needed=("",))
    group, groups = status.st_gid, []
    with suppress(KeyError):  # a user may have only a number
        account = pwd.getpwuid(status.st_uid)
        environment |= {"HOME": account.pw_dir, "USER": account.pw_name, "LOGNAME": account.pw_name}
        group, groups = account.pw_gid, os.getgrouplist(account.pw_name, account.pw_gid)
    done = subprocess.run(
        [*own_call(), option],
        user=status.st_uid,
        group=group,
        extra_groups=groups,
        env=environment,
        stdout=subprocess.PIPE if captures else None,
        text=True,
        check=False,
    )
    if done.returncode:
        click.echo(done.stdout or "", nl=False)
        sys.exit(done.returncode if done.returncode > 0 else 128 - done.returncode)
    return done.stdout or ""
