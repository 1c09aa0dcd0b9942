"""The steps for a member in a container of Docker or Podman."""

from __future__ import annotations

from dataclasses import replace
from enum import Enum

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Command, Placeholder, Remedy, Word
from etcdpilot.model.spec.managers import Manager

# Begins scripts. Variables and contexts could lead to the engine of another machine.
OWN_ENGINE = """
unset DOCKER_CONTEXT DOCKER_TLS_VERIFY CONTAINER_HOST CONTAINER_CONNECTION
export DOCKER_HOST=unix:///var/run/docker.sock
"""
NO_VOLUME = "DATA-022"


class Storage(Enum):
    VOLUME = "on a volume"  # with a name, or a directory of the host
    ANONYMOUS = "on an anonymous volume"
    CONTAINER = "on no volume"
    MEMORY = "in a tmpfs"


@dataclass(frozen=True, slots=True)
class ContainerPath:
    path: str
    on_host: str
    storage: Storage
    mount: str = ""  # SOURCE:TARGET


@dataclass(frozen=True, slots=True)
class Engine(Manager):
    """`unit` is the name of the container."""

    program: str = "docker"
    compose: tuple[str, ...] = ()  # the command with its project and its files
    service: str = ""
    address: str | None = None  # None in the network of its host; empty while it does not run
    published: tuple[int, ...] = ()  # ports of the host
    is_up: bool = False  # also between the starts of a crash loop
    is_lasting: bool = True  # False if a stop would remove it, or something else would start it
    folders: tuple[ContainerPath, ...] = ()  # of its data and its WAL; none if they are not known
    signs: frozenset[str] = frozenset()  # words of `compose config` for an unchanged service
    is_reproduced: bool = False  # Compose has shown them

    @property
    def name(self) -> str:
        return self.program.capitalize()

    @property
    def elsewhere(self) -> Manager:
        return replace(self, unit="", service="")

    @property
    def container(self) -> Word:
        return self.unit or Placeholder("CONTAINER")

    @property
    def allows_repair(self) -> bool:
        return self.is_lasting and not self.stop_deletes_data

    @property
    def unkept(self) -> tuple[ContainerPath, ...]:
        return tuple(each for each in self.folders if each.storage is not Storage.VOLUME)

    @property
    def stop_deletes_data(self) -> bool:
        return any(each.storage is Storage.MEMORY or not self.is_lasting for each in self.unkept)

    @property
    def start(self) -> Command:
        return Command.shell("{} start {}", self.program, self.container)

    @property
    def with_changes(self) -> Remedy:
        """No other advice may replace a container."""
        if self.unkept:
            return Remedy(f"Do not recreate {self.unit} yet: first follow the finding {NO_VOLUME}.")
        if self.is_reproduced:
            return Remedy(Command.shell("{} up -d --no-deps {}", self.compose, self.service))
        mounts = " and ".join(dict.fromkeys(x.mount for x in self.folders)) or "its volume"
        risk = f"A new container for {self.unit} starts empty without {mounts} and the same `data-dir`."
        if not self.service:
            return Remedy(f"Create it again if its options change. {risk} Otherwise:", self.restart)
        return Remedy(
            f"{risk} Compose has not confirmed them. Set the variables that it was started with. Only if "
            f"this shows both, run it with `up -d --no-deps {self.service}` in place of `config`:",
            Command.shell("{} config", self.compose),
        )

    @property
    def stop(self) -> Command:
        remark = "" if self.is_lasting else "# or stop what creates it; this may remove it"
        remark = "# this deletes its data" if self.stop_deletes_data else remark
        return Command.shell("{} stop {}", self.program, self.container, remark=remark)

    @property
    def restart(self) -> Remedy:
        if self.stop_deletes_data:
            return Remedy(f"Do not restart it: first follow the finding {NO_VOLUME}.")
        return Remedy(Command.shell("{} restart {}", self.program, self.container))

    @property
    def upgrade(self) -> Remedy:
        return Remedy("Take a backup. Then give one container after the other a newer image.")

    @property
    def restoring(self) -> Remedy:
        repair = Command("repair --data-dir DIR --backup SNAPSHOT", selects=False)
        return Remedy("DIR is its data directory on the host:", self.stop, repair, self.start)

    @property
    def recovery(self) -> Remedy:
        return Remedy(Command("repair")) if self.allows_repair else self.restoring
