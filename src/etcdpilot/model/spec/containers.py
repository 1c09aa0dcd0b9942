"""The steps for a member in a container of Docker or Podman."""

import re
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
NO_VOLUME, UNUSED_DATA, OF_CONTAINER = "DATA-022", "DATA-030", "CLU-080"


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
    is_read_only: bool = False

    @property
    def target(self) -> str:
        return self.mount.rpartition(":")[2]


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
    is_reproduced: bool = False  # Compose has shown them, or all of its `docker run` is known
    quadlet: str = ""  # the unit that creates it at each start
    quadlet_file: str = ""
    image: str = ""
    user: str = ""  # a number, or a name in its image
    mounts: tuple[ContainerPath, ...] = ()  # those that last
    port_targets: tuple[int, ...] = ()  # where its published ports lead
    networks: frozenset[str] = frozenset()
    aliases: frozenset[str] = frozenset()  # its names in them
    is_paused: bool = False
    has_failed: bool = False  # it does not run, or was restarted
    is_bitnami: bool = False
    has_member_id: bool = False  # the file of Bitnami's older scripts

    @property
    def repository(self) -> str:
        return re.sub(r"(:[\w.-]+)?(@.*)?$", "", self.image)

    def inside(self, on_host: str) -> str:
        """Return the path at which it sees one of the host, or an empty text."""
        above = (x for x in self.mounts if f"{on_host}/".startswith(f"{x.on_host}/"))
        return next((x.path + on_host.removeprefix(x.on_host) for x in above), "")

    def telling(self, verb: str, remark: str = "") -> Command:
        program = "systemctl" if self.quadlet else self.program
        return Command.shell(
            "{} {} {}", program, verb, self.quadlet or self.container, remark=remark
        )

    @property
    def name(self) -> str:
        return self.program.capitalize()

    @property
    def elsewhere(self) -> Manager:
        return replace(self, unit="", service="", quadlet="")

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
        is_removed = bool(self.quadlet) or not self.is_lasting
        return any(each.storage is Storage.MEMORY or is_removed for each in self.unkept)

    @property
    def start(self) -> Command:
        return self.telling("start")

    @property
    def up(self) -> Command:
        return Command.shell("{} up -d --no-deps {}", self.compose, self.service)

    @property
    def with_changes(self) -> Remedy:
        """No other advice may replace a container."""
        if self.unkept:
            return Remedy(f"Do not recreate {self.unit} yet: first follow the finding {NO_VOLUME}.")
        if self.quadlet:
            restart = Command.shell("systemctl daemon-reload && systemctl restart {}", self.quadlet)
            return Remedy(f"Make any change in {self.quadlet_file}, and run:", restart)
        if not self.service:
            return Remedy(
                f"Create {self.unit} again. It starts empty unless it gets the same volume and `data-dir`."
            )
        if self.is_reproduced:
            return Remedy(self.up)
        mounts = " and ".join(dict.fromkeys(x.mount for x in self.folders)) or "its volume"
        risk = f"A new container for {self.unit} starts empty without {mounts} and the same `data-dir`."
        return Remedy(
            f"{risk} Compose has not confirmed them. Set the variables that it was started with. Only if "
            f"this shows both, run it with `up -d --no-deps {self.service}` in place of `config`:",
            Command.shell("{} config", self.compose),
        )

    @property
    def stop(self) -> Command:
        remark = "" if self.is_lasting else "# or stop what creates it; this may remove it"
        remark = "# this deletes its data" if self.stop_deletes_data else remark
        return self.telling("stop", remark)

    @property
    def restart(self) -> Remedy:
        if self.stop_deletes_data:
            return Remedy(f"Do not restart it: first follow the finding {NO_VOLUME}.")
        return Remedy(self.telling("restart"))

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
