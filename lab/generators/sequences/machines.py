"""What happens to the machine of a member behind etcdpilot's back, and what is on its disk."""

from __future__ import annotations

import shlex
import shutil
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Iterable
from pathlib import Path

from lab.generators.sequences.places import BOOT, HostsPlace, LocalPlace, Place
from lab.support.guards import cutting_off_guard
from lab.support.waits import until

WRITE = "acknowledged-[0-9]*-write"  # the value of each write, as grep finds it in a database


def writes_in(databases: str) -> str:
    """Return a script that prints the writes in these files."""
    return f"cat {databases} 2>/dev/null | grep -ao '{WRITE}'; true"


class Machines(ABC):
    def __init__(self) -> None:
        self.lost: dict[str, frozenset[str]] = {}  # with the writes that each has
        self.hidden: set[str] = set()

    @abstractmethod
    def shell(self, name: str, script: str) -> str: ...

    @abstractmethod
    def data(self, name: str) -> str:
        """Return the path of the member's data directory."""

    @abstractmethod
    def marker(self, name: str) -> str: ...

    @abstractmethod
    def stop(self, names: Iterable[str]) -> None:
        """Kill them at once, so that no election comes between."""

    @abstractmethod
    def start(self, name: str) -> None: ...

    @abstractmethod
    def settings(self, name: str) -> str:
        """Return the arguments and the environment of its running etcd."""

    @abstractmethod
    def switch_off(self, name: str) -> None: ...

    @abstractmethod
    def switch_on(self, name: str) -> None: ...

    def hide(self, name: str) -> None:
        """Cut only the controller off from it."""
        raise AssertionError("`hide` needs --hosts")

    def force(self, name: str) -> None:
        """Start it with `--force-new-cluster`."""
        raise AssertionError("`force` needs local members")

    def writes(self, name: str) -> frozenset[str]:
        if name in self.lost:
            return self.lost[name]
        return frozenset(self.shell(name, writes_in(f"{self.data(name)}/member/snap/db")).split())

    def databases(self, name: str) -> dict[str, frozenset[str]]:
        """Return the writes of each directory with `snap/db`, in and beside its data directory."""
        search = (
            f"find {self.surroundings(name)} -path '*/snap/db' -exec grep -aoH '{WRITE}' {{}} +"
        )
        databases: dict[str, frozenset[str]] = {}
        for line in self.shell(name, f"{search} 2>/dev/null; true").splitlines():
            place, _, write = line.partition("/snap/db:")
            databases[place] = databases.get(place, frozenset()) | {write}
        return databases

    def surroundings(self, name: str) -> str:
        return f"{self.data(name)}*"

    def move_by_hand(self, name: str, verb: str, place: str) -> None:
        """Carry out `rename`, `copy` or `put-back` of `lab/support/regret/stories.py`."""
        data = self.data(name)
        own, other = f"{data}/member" if place.startswith("/") else data, data + place
        scripts = {
            "rename": f"mv -T {own} {other}",
            "copy": f"cp -aT --sparse=always {own} {other}",
            "put-back": f"mv -T {other} {own}",
        }
        self.shell(name, scripts[verb])

    def lose(self, names: Iterable[str]) -> None:
        """If they return, they do so in a partition: their guards get no answer."""
        self.stop(names)
        for name in names:
            self.lost[name] = self.writes(name)
            marker = self.marker(name)  # members that somebody else has installed have no guard
            self.shell(name, f"test ! -e {marker} || {cutting_off_guard(marker)}")
            self.switch_off(name)

    def bring_back(self, name: str) -> None:
        assert self.lost.pop(name, None) is not None, f"{name} is not lost"
        self.switch_on(name)

    def image(self, name: str) -> str:
        return f"/var/tmp/image-of-{name}"

    def save_image(self, name: str) -> None:
        image = self.image(name)
        self.shell(name, f"rm -rf {image}; cp -a --sparse=always {self.data(name)} {image}")

    def roll_back(self, name: str) -> None:
        data, image = self.data(name), self.image(name)
        self.shell(name, f"test -d {image} && rm -r {data} && mv {image} {data}")

    def wipe(self, name: str) -> None:
        self.stop([name])
        self.shell(name, f"rm -rf {self.data(name)}/member")

    def unlink(self, name: str) -> None:
        """Delete its files, but not their directories, so that it keeps running."""
        self.shell(name, f"rm -f {self.data(name)}/member/*/*")


class LocalMachines(Machines):
    """A local member is always within reach. A lost one has no directory."""

    def __init__(self, place: LocalPlace) -> None:
        super().__init__()
        self.place = place

    def home(self, name: str) -> Path:
        return self.place.state / "members" / name

    def shell(self, name: str, script: str) -> str:
        return subprocess.check_output(["/bin/sh", "-c", script], text=True)

    def data(self, name: str) -> str:
        return str(self.home(name) / "data")

    def marker(self, name: str) -> str:
        return str(self.home(name) / "etcdpilot.json")

    def surroundings(self, name: str) -> str:
        return f"{self.home(name)}*"

    def image(self, name: str) -> str:
        return str(self.place.folder / f"image-of-{name}")

    def stop(self, names: Iterable[str]) -> None:
        for name in names:
            self.place.suspend(name)
        for name in names:
            self.place.kill(name)

    def start(self, name: str) -> None:
        if name not in self.place.running():
            self.shell(name, f"cd {self.home(name)} && {{ setsid sh run >>etcd.log 2>&1 & }}")

    def force(self, name: str) -> None:
        home = self.home(name)
        script = (home / "run").read_text().replace("--name=", "--force-new-cluster --name=")
        self.shell(name, f"cd {home} && {{ setsid sh -c {shlex.quote(script)} >>etcd.log 2>&1 & }}")

    def settings(self, name: str) -> str:
        pid = self.place.cluster.members().get(name)
        return self.shell(name, f"cat /proc/{pid}/cmdline 2>/dev/null; true")

    def switch_off(self, name: str) -> None:
        self.home(name).rename(self.place.folder / f"lost-{name}")

    def switch_on(self, name: str) -> None:
        assert name not in self.place.running(), f"{name} has a successor"
        shutil.rmtree(self.home(name), ignore_errors=True)
        (self.place.folder / f"lost-{name}").rename(self.home(name))
        self.start(name)


class HostMachines(Machines):
    def __init__(self, place: HostsPlace) -> None:
        super().__init__()
        self.place = place

    def shell(self, name: str, script: str) -> str:
        return self.place.host(name).output_of(script)

    def data(self, name: str) -> str:
        return self.place.data

    def marker(self, name: str) -> str:
        return "/etc/etcd/etcdpilot.json"

    def stop(self, names: Iterable[str]) -> None:
        for name in names:
            self.place.suspend(name)
        for name in names:
            self.shell(name, "systemctl stop --no-block etcd")
            self.place.kill(name)
            self.shell(name, "systemctl stop etcd")
        until(lambda: not self.place.running() & set(names), BOOT)

    def start(self, name: str) -> None:
        self.shell(name, "systemctl start --no-block etcd")

    def settings(self, name: str) -> str:
        process = f"/proc/{self.place.host(name).show('etcd', 'MainPID')}"
        return self.shell(name, f"cat {process}/cmdline {process}/environ 2>/dev/null; true")

    def switch_off(self, name: str) -> None:
        self.place.host(name).power_cut()

    def switch_on(self, name: str) -> None:
        self.place.host(name).power_on(BOOT)

    def hide(self, name: str) -> None:
        self.hidden.add(name)
        self.place.cut_off_controller_from(name)


def machines_of(place: Place) -> Machines:
    if isinstance(place, HostsPlace):
        return HostMachines(place)
    assert isinstance(place, LocalPlace)
    return LocalMachines(place)
