"""Finds the etcd processes of this machine by their arguments.

A file with a process ID would be less reliable: it can be missing after a crash, or contain the ID
of another process. Processes of other users are ignored, because they could pretend to be a member,
and etcdpilot would later run their program.
"""

import os
import re
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

from etcdpilot.files.environment import child_environment
from etcdpilot.files.permissions import trusted_users
from etcdpilot.model.state.observation import Process

PROC = Path("/proc")


def processes_of(script: str, data: str) -> list[Process]:
    """The processes that run `script`, or an etcd with the data directory `data`, however these
    paths were spelled when they started."""
    candidates = all_processes(f"/{Path(script).name}", "--data-dir")
    return [process for process in candidates if is_of(process, script, data)]


def uses_data(process: Process, data: str) -> bool:
    return any(is_same(each, data) for each in flag_values(process.arguments, "--data-dir"))


def flag_values(arguments: Sequence[str], name: str) -> list[str]:
    return [
        *(word.partition("=")[2] for word in arguments if word.startswith(f"{name}=")),
        *(value for flag, value in pairwise(arguments) if flag == name),
    ]


def is_of(process: Process, script: str, data: str) -> bool:
    ending = f"/{Path(script).name}"
    scripts = [word for word in process.arguments if word.endswith(ending)]
    return uses_data(process, data) or any(is_same(each, script) for each in scripts)


def is_same(named: str, own: str) -> bool:
    """A relative path of another process says nothing here."""
    if named == own:
        return True
    return named.startswith("/") and os.path.realpath(named) == os.path.realpath(own)


def respelled(arguments: tuple[str, ...], paths: Sequence[str]) -> tuple[str, ...]:
    """With the spelling of `paths` in flags that name one of them, so that they compare as
    equal."""

    def flag(word: str) -> str:
        name, _, value = word.partition("=")
        if not value.startswith("/") or value in paths:
            return word
        return next((f"{name}={path}" for path in paths if is_same(value, path)), word)

    return tuple(map(flag, arguments))


def all_processes(*texts: str) -> Iterator[Process]:
    """With `texts`, only those with one of them in their arguments are needed: this is faster."""
    return _from_proc(*texts) if PROC.joinpath("self", "cmdline").exists() else _from_ps()


def _from_proc(*texts: str) -> Iterator[Process]:
    trusted, searched = trusted_users(), [os.fsencode(text) for text in texts or ("",)]
    with os.scandir(PROC) as entries:
        numbers = [entry.name for entry in entries if entry.name.isdigit()]
    for number in numbers:
        try:
            command = _command_line(number)
            if not command:  # a kernel thread, or a process that ended and was not waited for
                continue
            if not any(text in command for text in searched):
                continue
            if (PROC / number).stat().st_uid not in trusted:
                continue
            executable = str((PROC / number / "exe").readlink())
        except OSError:
            continue  # it has just ended, or belongs to another user
        words = command.rstrip(b"\0").decode(errors="replace").split("\0")
        yield Process(int(number), executable.removesuffix(" (deleted)"), tuple(words[1:]), ())


def _command_line(number: str) -> bytes:
    """Up to 128 KiB of it. `Path.read_bytes` takes four times as long, and a machine may have
    thousands of processes."""
    file = os.open(f"{PROC}/{number}/cmdline", os.O_RDONLY)
    try:
        return os.read(file, 1 << 17)
    finally:
        os.close(file)


def is_running(pid: int) -> bool:
    """False also for a process that has ended and was not waited for."""
    if not PROC.joinpath("self", "cmdline").exists():
        return any(process.pid == pid for process in _from_ps())
    try:
        return bool(PROC.joinpath(str(pid), "cmdline").read_bytes())
    except OSError:
        return False


def may_hold_files(pid: int) -> bool:
    """Tell whether it runs or is still exiting.

    It loses its command line first. Its ports and locks are free only after its last thread.
    """
    try:
        state = (PROC / str(pid) / "stat").read_text().rpartition(") ")[2]
        threads = list((PROC / str(pid) / "task").iterdir())
        return not state.startswith("Z") or len(threads) > 1
    except OSError:
        return is_running(pid)


def exiting_etcds() -> Iterator[int]:
    """Yield the IDs of those that have lost their command line, but may still have their ports."""
    for folder in PROC.iterdir() if PROC.is_dir() else ():
        with suppress(OSError, ValueError):  # it has ended meanwhile, or is no process
            pid, name = int(folder.name), (folder / "comm").read_bytes()
            if name == b"etcd\n" and not is_running(pid) and may_hold_files(pid):
                yield pid


def environment_of(pid: int) -> tuple[tuple[str, str], ...]:
    """Its ETCD_* variables; empty if they cannot be read."""
    try:
        raw = (PROC / str(pid) / "environ").read_bytes()
    except OSError:
        return ()
    pairs = (line.partition("=") for line in raw.decode(errors="replace").split("\0"))
    return tuple((name, value) for name, _, value in pairs if name.startswith("ETCD_"))


TICKS = 100  # a second: USER_HZ, the same on every Linux


def started(clock: float, uptime: float, life: str) -> float:
    """When a process started. `life`: the text after its name in /proc/PID/stat.

    Computed from the present time, because the clock may have been wrong when the machine started.
    """
    return clock - (uptime - int(life.split()[19]) / TICKS)


def started_at(pid: int) -> float:
    """0 if unknown: without /proc, or after it has ended."""
    try:
        life = (PROC / str(pid) / "stat").read_text().rpartition(") ")[2]
        return started(time.time(), float((PROC / "uptime").read_text().split()[0]), life)
    except OSError:
        return 0.0


def words_of(command: str) -> list[str]:
    """`ps` joins the arguments with spaces, and quotes none. Those of a member are flags and
    absolute paths, so any other space is part of a value, as in `/Users/me/My Project`."""
    words: list[str] = []
    for part in re.split(r" (?=/|--[a-z])", command):
        is_flag_and_value = part.startswith("--") and "=" not in part.partition(" ")[0]
        words += part.split(" ", 1) if is_flag_and_value else [part]
    return words


def _from_ps() -> Iterator[Process]:
    trusted = trusted_users()
    listing = subprocess.run(
        ["ps", "-axww", "-o", "uid=,pid=,command="],
        capture_output=True,
        text=True,
        check=False,
        env=child_environment(),
    )
    for line in listing.stdout.splitlines():
        user, pid, command = (*line.split(maxsplit=2), "", "", "")[:3]
        if not user.isdecimal() or int(user) not in trusted:
            continue
        words = words_of(command)
        if pid.isdigit() and words:
            yield Process(int(pid), words[0], tuple(words[1:]), ())


def open_files(pid: int) -> Iterator[str]:
    """Yield nothing if they are unknown."""
    with suppress(OSError):
        for descriptor in (PROC / str(pid) / "fd").iterdir():
            with suppress(OSError):  # it was closed meanwhile
                yield str(descriptor.readlink())


def has_deleted_data(paths: Sequence[str]) -> bool:
    """Tell by a member's open files whether its database or its WAL is deleted.

    For a moment, etcd itself keeps a file open that it has replaced or purged.
    """
    return any(
        any(path.endswith(f"{ending} (deleted)") for path in paths)
        and not any(path.endswith(ending) for path in paths)
        for ending in ("/snap/db", ".wal")
    )


def has_lost_its_files(pid: int, arguments: Sequence[str]) -> bool:
    """Tell whether a new start would not find the database and the WAL that an etcd has open."""
    paths = list(open_files(pid))
    if has_deleted_data(paths):
        return True
    data = flag_values(arguments, "--data-dir")
    if not (data and any(path.endswith("/snap/db") for path in paths)):
        return False
    wal = flag_values(arguments, "--wal-dir") or [f"{data[-1]}/member/wal"]
    if {f"{data[-1]}/member/snap", wal[-1]} <= {path.rpartition("/")[0] for path in paths}:
        return False  # the usual case costs `status` no shell
    from etcdpilot.hosts.scripts.failed_start_scripts import MOVED_FILE

    words = ["/bin/sh", "-c", MOVED_FILE + 'moved_file "$@"', "sh", str(pid), data[-1], wal[-1]]
    environment = child_environment() | {"PATH": os.defpath}
    return subprocess.run(words, env=environment, check=False).returncode == 0


def any_has_deleted_data(directories: Sequence[str]) -> bool:
    """Tell whether an etcd with one of these data directories runs on deleted files."""
    if not PROC.joinpath("self", "cmdline").exists():
        return False
    return any(
        has_lost_its_files(process.pid, process.arguments)
        for process in _from_proc("--data-dir")
        if any(uses_data(process, data) for data in directories)
    )


def is_suspended(pid: int) -> bool:
    """False if unknown: without /proc, or after it has ended."""
    try:
        return (PROC / str(pid) / "stat").read_text().rpartition(") ")[2].startswith("T")
    except OSError:
        return False
