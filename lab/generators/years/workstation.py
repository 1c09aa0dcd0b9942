"""The machine of the timer: its systemd, crontab and disks, the pager and the heartbeat's watcher.

The real `upkeep install` writes its units into a directory of the site. What runs later is the
`ExecStart` of an enabled timer, and it can write only to its `ReadWritePaths`.
"""

import errno
import os
import re
import shlex
from contextlib import chdir, contextmanager
from functools import lru_cache
from pathlib import Path
from subprocess import CompletedProcess

import pytest

from etcdpilot.console.changing import as_root
from etcdpilot.files import permissions
from etcdpilot.model.errors import HostFailed
from etcdpilot.workflows.context import cluster_file
from etcdpilot.workflows.timers import jobs, systemd_timer
from etcdpilot.workflows.upkeep import dead_mans_switch, sender
from lab.generators.simulate.replacements import all_modules, replace_everywhere
from lab.generators.simulate.site import open_site
from lab.generators.simulate.world.host import NotSimulated
from lab.generators.simulate.world.time import outside_of_loop
from lab.generators.years.messages import Message

UNITS, BOOTED = "/etc/systemd/system", "/run/systemd/system"
SYSTEM_FOLDERS = (UNITS, BOOTED, "/etc/etcdpilot", "/run/etcdpilot")
CRON_LINE = re.compile(r"^ *\d+ \* \* \* \* (.*) >/dev/null", re.MULTILINE)


class Workstation:
    def __init__(self, site):
        self.site = site
        self.units = self.place_of(UNITS)
        self.pager = site.home / "page-me"
        self.writable = None  # the folders of the running unit; None outside a sandbox
        self.full = set()  # folders on a disk without room

    def place_of(self, system_folder):
        return self.site.home / f"system{system_folder}"

    def set_up(self):
        """Begin as a new machine, in an empty home."""
        self.program = self.site.home / "venv/etcdpilot"
        self.crontab, self.started = {}, set()
        self.messages, self.heartbeats = [], 0
        self.is_on = self.pager_works = True
        self.full.clear()
        for folder in (self.units, self.place_of(BOOTED), self.program.parent):
            folder.mkdir(parents=True)
        for program in (self.program, self.pager):
            program.touch(0o700)

    # ---- systemd and cron ----

    def systemctl(self, *words, **_):
        verb, *names = (each for each in words[1:] if not each.startswith("-"))
        links = [self.units / "timers.target.wants" / name for name in names]
        if verb not in ("enable", "disable", "start", "restart", "stop", "daemon-reload", "show"):
            raise NotSimulated(shlex.join(words))
        for link in links:
            if verb == "enable":
                link.parent.mkdir(exist_ok=True)
                link.touch()
            elif verb == "disable":
                link.unlink(missing_ok=True)
        if verb in ("start", "restart") or (verb == "enable" and "--now" in words):
            self.started.update(names)
        elif verb == "stop" or (verb == "disable" and "--now" in words):
            self.started.difference_update(names)
        return CompletedProcess(words, 0, "", "")

    def paste_cron_line(self, output):
        """Put the printed line in the place of that for the same directory."""
        for line in CRON_LINE.findall(output)[:1]:
            self.crontab[os.getcwd()] = shlex.split(line)

    def jobs_for(self, file):
        """List the command and the writable folders of each schedule that names a cluster file."""
        scheduled = [(command, None) for command in self.crontab.values()]
        for timer in sorted(self.units.glob("*.timer")):
            if timer.name in self.started:
                assert "OnCalendar=hourly" in timer.read_text(), "only hourly timers are simulated"
                service = timer.with_suffix(".service").read_text()
                folders = [each.removeprefix("-") for each in setting(service, "ReadWritePaths")]
                scheduled.append((setting(service, "ExecStart"), folders))
        return [each for each in scheduled if str(file) in each[0]]

    def fire(self, file):
        """Return the result of this hour's run, or None if nothing starts."""
        result = None
        for command, folders in self.jobs_for(file):
            if self.is_on and Path(command[0]).exists():
                result = self.run_job(command, folders)
        return result

    def run_job(self, command, folders):
        """Run it like a process of its own, also from within another command."""
        world = self.site.world
        caller, self.writable = world.controller, folders
        try:
            with outside_of_loop(), chdir(self.site.root):
                return self.site.run(command[1:])
        finally:
            world.controller, self.writable = caller, None

    def try_job(self, job, _variables, *words):
        result = self.run_job((*job.command, *words), job.writable)
        if result.code:
            raise HostFailed("this machine", "The timer would not work.", why=result.text)
        return result.text

    # ---- disks ----

    def guarded(self, real_open):
        """Return an `os.open` that knows the sandbox and the full disks."""

        def open_file(path, flags, mode=0o777, *, dir_fd=None):
            whole = os.path.join(paths.get(dir_fd, ""), path)
            if flags & os.O_CREAT and (number := self.write_error(os.path.abspath(whole))):
                raise OSError(number, os.strerror(number), str(path))
            handle = real_open(path, flags, mode, dir_fd=dir_fd)
            paths[handle] = whole
            return handle

        paths = {}  # by handle
        return open_file

    def write_error(self, path):
        home = str(self.site.home)
        if is_below(path, self.full):
            return errno.ENOSPC
        if self.writable is None or not is_below(path, [home]):
            return 0
        # The site itself may lie in /tmp, which every unit can write to.
        allowed = [each for each in self.writable if is_below(each, [home])]
        return 0 if is_below(path, allowed) else errno.EROFS

    # ---- the ways out ----

    async def page(self, command, document):
        if not self.pager_works or command != str(self.pager):
            raise sender.failed(command, "It exited with code 1.")
        self.messages.append(Message(document))

    def hear_heartbeat(self, _url):
        self.heartbeats += 1


def is_below(path, folders):
    return f"{path}/".startswith(tuple(f"{each}/" for each in folders))


def setting(unit, name):
    return shlex.split(" ".join(re.findall(rf"^{name}=(.*)", unit, re.MULTILINE)))


def by_directory(interpret):
    """Keep its results for each working directory: here, `cluster.yaml` has several meanings."""
    cached = lru_cache(64)(lambda _directory, *given: interpret(*given))
    return lambda *given: cached(os.getcwd(), *given)


def moved_system_folders(station):
    for module in all_modules():
        for value in vars(module).values():
            if isinstance(value, Path) and str(value) in SYSTEM_FOLDERS:
                yield value, station.place_of(value)


@contextmanager
def open_workstation():
    with open_site() as site, pytest.MonkeyPatch.context() as patch:
        station = Workstation(site)
        stand_ins = {
            systemd_timer.run: station.systemctl,
            systemd_timer.has_systemd: lambda: True,
            systemd_timer.own_command: lambda: str(station.program),
            systemd_timer.try_in_unit: station.try_job,
            systemd_timer.try_as_cron: station.try_job,
            sender.run_command: station.page,
            dead_mans_switch.request_url: station.hear_heartbeat,
            cluster_file.interpret: by_directory(cluster_file.interpret.__wrapped__),
            # Users are not simulated.
            as_root.continue_as_root: lambda *_, **__: None,
            permissions.find_weakness: lambda *_, **__: None,
            jobs.require_files_of_root: lambda *_: None,
        }
        replace_everywhere(patch, [*stand_ins.items(), *moved_system_folders(station)])
        patch.setattr(os, "open", station.guarded(os.open))
        yield station
