"""Installs a systemd timer on this machine, after checking everything that could keep it from
running."""

import os
import pwd
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from copy import replace
from pathlib import Path
from subprocess import CompletedProcess

from msgspec import Struct

from etcdpilot import __version__
from etcdpilot.applying.client_files import make_directory_for
from etcdpilot.files.atomic_writes import find_owner, write_private
from etcdpilot.files.environment import (
    NETWORK_SETTINGS,
    OWN_PASSPHRASES,
    SUDO_PASSWORD_FILE,
    child_environment,
)
from etcdpilot.files.permissions import is_trusted, user_name
from etcdpilot.files.sudo import existing_part
from etcdpilot.libs.durable_files import make_directory, sync
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed, SpecError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.releases.local_binaries import programs_on_path
from etcdpilot.rendering.messenger import COMMAND_VARIABLE, messenger_units
from etcdpilot.rendering.schedule import Job, messenger_of, service_text, timer_text
from etcdpilot.rendering.unit import env_quoted
from etcdpilot.state.schedules import BOOTED
from etcdpilot.workflows.context.timer_folders import prometheus_folder
from etcdpilot.workflows.timers.store_access import store_variables

HERE = "this machine"
UNITS = Path("/etc/systemd/system")
SECRETS = Path("/etc/etcdpilot")
RUNTIME, RUNTIME_UNITS = Path("/run/etcdpilot"), Path("/run/systemd/system")
CRON_PATH = "/usr/bin:/bin"
SECONDS = 30
CHECK_SECONDS = 180
# What a user may have set for etcdpilot, and a timer does not get from this environment.
SETTINGS = (
    "ETCDPILOT_ARCHIVE",
    "ETCDPILOT_CA_PASSPHRASE_FILE",
    "ETCDPILOT_PROBE_SCALE",
    "ETCDPILOT_SAFE_DIRECTORIES",
    SUDO_PASSWORD_FILE,
    *NETWORK_SETTINGS,
)


class Installed(Struct, frozen=True):
    """The written files, and the state of the timer."""

    timer: str
    files: tuple[str, ...]
    next: str


def run(*words: str, seconds: int = SECONDS, cwd: str | None = None) -> CompletedProcess[str]:
    return subprocess.run(
        words, capture_output=True, text=True, timeout=seconds, cwd=cwd, env=child_environment()
    )


def own_command() -> str:
    """The path of the command etcdpilot. SpecError if it is missing, or another version."""
    if hasattr(sys, "frozen"):  # the executable of a release, which may have any name
        return sys.executable
    beside = Path(sys.executable).with_name("etcdpilot")
    others = filter(is_trusted, programs_on_path("etcdpilot"))
    found = str(beside if os.access(beside, os.X_OK) else next(others, ""))
    if not found:
        raise SpecError(
            "The command etcdpilot was not found, so a timer cannot start it.",
            remedy="Install it. In the directory with its source, run:\n    pipx install .",
        )
    done = run(found, "version")
    if done.returncode or __version__ not in done.stdout:
        raise SpecError(
            f"{found} is not the etcdpilot that is running now.",
            why=(done.stderr or done.stdout).strip()[:300]
            or f"It failed with exit code {done.returncode}.",
            remedy="Install this version. In the directory with its source, run:\n    pipx install --force .",
        )
    return found


def owner_of(state: Path) -> str:
    """The user of the timer: the owner of the state directory, or of the directory in which it will
    be created; empty for root."""
    number = existing_part(state).stat().st_uid
    try:
        return pwd.getpwuid(number).pw_name if number else ""
    except KeyError:  # systemd accepts numbers too
        return str(number)


def with_environment(
    job: Job, environment: Mapping[str, str], wanted: ClusterSpec
) -> tuple[Job, dict[str, str]]:
    """The job, and the variables that its service needs. They go into a file that only root can
    read, because they may contain keys, or the password of a proxy or an archive."""
    secrets = {name: environment[name] for name in SETTINGS if environment.get(name)}
    secrets |= store_variables(wanted, environment)
    if secrets:
        job = replace(job, environment_file=str(SECRETS / f"{job.unit}.env"))
    return job, secrets


def environment_text(secrets: Mapping[str, str]) -> str:
    """A file for EnvironmentFile=. SpecError if it cannot contain a value."""
    lines = []
    for name, value in secrets.items():
        try:
            lines.append(f"{name}={env_quoted(value)}\n")
        except ValueError:
            raise SpecError(
                f"{name} contains a control character, which systemd does not accept."
            ) from None
    return "".join(lines)


def has_systemd() -> bool:
    return BOOTED.is_dir() and shutil.which("systemctl") is not None


def require_systemd(command: Command) -> None:
    """`command`: the one that installs the timer."""
    if not has_systemd():
        raise SpecError(
            "This machine does not run systemd, so a timer cannot be installed.",
            why=f"{BOOTED} is missing.",
            remedy=Remedy("Print a crontab entry instead:", command.plus("--cron")),
        )


def make_writable(job: Job) -> None:
    """Create the directories that the service may write to, such as the backup store: systemd lets
    it write only to those that exist."""
    owner = None if job.user in ("", "root") else find_owner(job.user)
    for folder in job.writable:
        if Path(folder) != prometheus_folder(job.cluster):  # its group must be that of Prometheus
            make_directory_for(Path(folder), owner)


def install(job: Job, secrets: Mapping[str, str]) -> Installed:
    """Check the units with systemd-analyze, write them, and start the timer."""
    messenger = messenger_of(job.unit)
    of_messenger = SECRETS / f"{messenger}.env"
    texts = messenger_units(job, str(of_messenger)) if job.notify else {}
    texts |= {f"{job.unit}.service": service_text(job)}
    texts |= {} if job.runs_always else {f"{job.unit}.timer": timer_text(job)}
    written = []
    try:
        if secrets:
            make_directory(SECRETS)
            write_private(Path(job.environment_file), environment_text(secrets).encode())
            written.append(job.environment_file)
        require_sound(texts)
        if job.notify:
            make_directory(SECRETS)
            write_private(of_messenger, messenger_environment(job, secrets).encode())
            written.append(str(of_messenger))
        for name, text in texts.items():
            write_private(UNITS / name, text.encode(), 0o644)
            written.append(str(UNITS / name))
        if not secrets:  # only now, because the old service does not start without its file
            (SECRETS / f"{job.unit}.env").unlink(missing_ok=True)
    except OSError as error:
        why = f"{error.filename}: {error.strerror}"
        raise HostFailed(HERE, "The timer could not be written.", why=why) from None
    timer = list(texts)[-1]  # or the service that has none
    if not job.notify:
        remove_messenger(job.unit)
    systemctl("daemon-reload")
    if job.notify:
        systemctl("restart", f"{messenger}.socket")
    systemctl("enable", "--quiet", timer)
    for folder in (*UNITS.glob("*.wants"), UNITS):
        sync(folder)
    systemctl("restart", timer)
    return Installed(timer, tuple(written), "" if job.runs_always else next_run(timer))


def messenger_environment(job: Job, secrets: Mapping[str, str]) -> str:
    """Give the command the variables of the timer, except our passphrases."""
    kept = {name: value for name, value in secrets.items() if name not in OWN_PASSPHRASES}
    return environment_text(kept | {COMMAND_VARIABLE: job.notify})


def try_as_cron(job: Job, variables: Mapping[str, str], *words: str) -> str:
    """Do what `try_in_unit` does, with the few variables that cron sets."""
    home = str(Path.home())
    usual = {
        "HOME": home,
        "LOGNAME": user_name(os.geteuid()),
        "PATH": CRON_PATH,
        "SHELL": "/bin/sh",
    }
    settings = (f"{name}={value}" for name, value in {**usual, **variables}.items())
    folder = home if os.access(home, os.X_OK) else "/"
    done = run("env", "-i", *settings, *job.command, *words, seconds=CHECK_SECONDS, cwd=folder)
    if done.returncode:
        raise HostFailed(HERE, "The timer would not work.", why=(done.stdout + done.stderr).strip())
    return done.stdout.strip()


def try_in_unit(job: Job, secrets: Mapping[str, str], *words: str) -> str:
    """Run the command of the job with additional `words` as its service would run it: as its user,
    with its environment and its restrictions. Returns what it printed; HostFailed if it failed."""
    unit = f"{job.unit}-check.service"
    place, output = RUNTIME_UNITS / unit, RUNTIME / f"{unit}.output"
    passing = RUNTIME / f"{unit}.env"
    try:
        RUNTIME.mkdir(mode=0o700, exist_ok=True)
        RUNTIME_UNITS.mkdir(parents=True, exist_ok=True)
        output.unlink(missing_ok=True)
        write_private(passing, environment_text(secrets).encode())
        trial = replace(job, command=(*job.command, *words), environment_file=str(passing))
        printing = f"StandardOutput=file:{output}\nStandardError=file:{output}\n"
        write_private(place, (service_text(trial) + printing).encode(), 0o644)
        systemctl("daemon-reload")
        told = run("systemctl", "start", unit, seconds=CHECK_SECONDS)
        said = output.read_text(errors="replace").strip() if output.exists() else ""
        if told.returncode:
            why = said or told.stderr.strip()[:500]
            raise HostFailed(HERE, "The timer would not work.", why=why)
        return said
    finally:
        for path in (place, output, passing):
            path.unlink(missing_ok=True)
        run("systemctl", "reset-failed", unit)
        systemctl("daemon-reload")


def require_sound(texts: Mapping[str, str]) -> None:
    """HostFailed with the errors of `systemd-analyze verify`, if that is installed."""
    analyze = shutil.which("systemd-analyze")
    if analyze is None:
        return
    with tempfile.TemporaryDirectory(prefix="etcdpilot-") as folder:
        for name, text in texts.items():
            (Path(folder) / name).write_text(text)
        names = [str(Path(folder) / name) for name in texts]
        done = run(analyze, "verify", *names, cwd=folder)
        # It also reports other units of this machine.
        ours = [line for line in done.stderr.splitlines() if any(name in line for name in texts)]
        if done.returncode and ours:
            raise HostFailed(HERE, "systemd rejected the timer.", why="\n".join(ours[:6]))


def systemctl(*words: str) -> str:
    done = run("systemctl", *words)
    if done.returncode:
        raise HostFailed(HERE, f"systemctl {words[0]} failed.", why=done.stderr.strip()[:500])
    return done.stdout


def next_run(timer: str) -> str:
    """When it runs next, as systemd prints it, or empty."""
    return systemctl("show", "--value", "-p", "NextElapseUSecRealtime", timer).strip()


def remove(unit: str) -> tuple[str, ...]:
    """Stop the timer, or the service that has none. Returns its files, which are deleted."""
    places = (UNITS / f"{unit}.timer", UNITS / f"{unit}.service", SECRETS / f"{unit}.env")
    there = tuple(str(place) for place in places if place.exists())
    if enabled := next((each.name for each in places[:2] if each.exists()), ""):
        systemctl("disable", "--quiet", "--now", enabled)
    for place in there:
        Path(place).unlink()
    there += remove_messenger(unit)
    if there:
        systemctl("daemon-reload")
    return there


def remove_messenger(unit: str) -> tuple[str, ...]:
    """Stop its socket, and return its files, which are deleted."""
    name = messenger_of(unit)
    socket = UNITS / f"{name}.socket"
    if not socket.exists():
        return ()
    systemctl("stop", socket.name)
    files = (SECRETS / f"{name}.env", UNITS / f"{name}@.service", socket)
    for file in files:
        file.unlink(missing_ok=True)
    return tuple(map(str, files))
