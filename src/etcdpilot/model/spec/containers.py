"""The steps for a member in a container of Docker or Podman."""

from __future__ import annotations

from dataclasses import replace

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Command, Placeholder, Remedy, Word
from etcdpilot.model.spec.managers import Manager

# Begins scripts. Variables and contexts could lead to the engine of another machine.
OWN_ENGINE = """
unset DOCKER_CONTEXT DOCKER_TLS_VERIFY CONTAINER_HOST CONTAINER_CONNECTION
export DOCKER_HOST=unix:///var/run/docker.sock
"""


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
        return self.is_lasting

    @property
    def start(self) -> Command:
        """Compose also applies the changes of its file."""
        if self.service:
            return Command.shell("{} up -d --no-deps {}", self.compose, self.service)
        return Command.shell("{} start {}", self.program, self.container)

    @property
    def stop(self) -> Command:
        remark = "" if self.is_lasting else "# or stop what creates it; this may remove it"
        return Command.shell("{} stop {}", self.program, self.container, remark=remark)

    @property
    def restart(self) -> Remedy:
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
        return Remedy(Command("repair")) if self.is_lasting else self.restoring
