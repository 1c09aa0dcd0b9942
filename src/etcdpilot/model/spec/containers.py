"""The steps for a member in a container of Docker or Podman."""

import re
from copy import replace
from dataclasses import dataclass, field
from enum import Enum

from msgspec import Struct

from etcdpilot.model.advice import Act, Command, Placeholder, Remedy, Word, instruct
from etcdpilot.model.spec.managers import Manager

# Begins scripts. Variables and contexts could lead to the engine of another machine.
OWN_ENGINE = """
unset DOCKER_CONTEXT DOCKER_TLS_VERIFY CONTAINER_HOST CONTAINER_CONNECTION
export DOCKER_HOST=unix:///var/run/docker.sock
"""
# engine_log ENGINE ARGUMENT…: prints the lines of a container, each after its time. etcd writes to
# stderr, where the engine's own notices arrive too. Those have no time.
ENGINE_LOG = r"""
engine_log() {
    mixed=$(program=$1 && shift && "$program" logs -t "$@" 2>&1) || { printf '%s\n' "$mixed" >&2; return 1; }
    printf '%s\n' "$mixed" | grep -aE '^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.Z+-]+ ' || :
}
"""
TAKEN_PORT = re.compile(r":(\d+)(?: failed: port is already|: bind: address already)")

BITNAMI_SCRIPTS = "bitnami/scripts/etcd/"
BITNAMI_SIGNS = frozenset({"ETCD_ON_K8S", "BITNAMI_DEBUG"})  # variables of its chart
# The scripts write the variables into this file, so those count too.
CONFIG_FILES = ("/opt/bitnami/etcd/conf/etcd.yaml", "/opt/bitnami/etcd/conf/etcd.conf.yml")
BITNAMI_DATA = "/bitnami/etcd/data"  # they ignore the user's ETCD_DATA_DIR
BITNAMI_DEFAULTS = {"listen-client-urls": "http://0.0.0.0:2379"}


class Storage(Enum):
    VOLUME = "on a volume"  # with a name, or a directory of the host
    ANONYMOUS = "on an anonymous volume"
    CONTAINER = "on no volume"
    MEMORY = "in a tmpfs"


class ContainerPath(Struct, frozen=True):
    path: str
    on_host: str
    storage: Storage
    mount: str = ""  # SOURCE:TARGET
    is_read_only: bool = False

    @property
    def target(self) -> str:
        return self.mount.rpartition(":")[2]


class PortBinding(Struct, frozen=True):
    """Describes a published TCP port."""

    address: str  # of the host; empty for all
    port: int
    target: int  # in the container


@dataclass(frozen=True, slots=True)
class EngineCheck:
    """Holds the verdict of the health check. At first, it has neither passed nor failed."""

    has_passed: bool
    has_failed: bool
    failures: int = 0  # in a row
    output: str = ""  # of the last run
    command: tuple[str, ...] = field(default=(), repr=False)  # as the engine runs it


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
    systemd_unit: str = ""  # that starts it
    unit_file: str = ""  # if that creates it at each start: the unit's own, or its quadlet
    may_block_start: bool = False  # that file is not known to remove the container before
    env_files: tuple[str, ...] = ()  # which that file names
    unit_sources: frozenset[str] | None = None  # of the volumes in that file, if all are known
    unit_image: str = ""  # in that file
    starts_at_boot: bool = True  # by its restart policy
    image: str = ""
    image_id: str = ""
    is_tag_moved: bool = False  # `image` names another one now, as after a pull of `latest`
    user: str = ""  # a number, or a name in its image
    mounts: tuple[ContainerPath, ...] = ()  # those that last
    port_targets: tuple[int, ...] = ()  # where its published ports lead
    bindings: tuple[PortBinding, ...] = ()  # as they are in effect, or else as configured
    networks: frozenset[str] = frozenset()
    aliases: frozenset[str] = frozenset()  # its names in them
    has_run: bool = True
    lacks_program: bool = False  # its command begins with an option
    has_failed: bool = False  # it does not run, or was restarted
    pid: int = field(default=0, compare=False)
    check: EngineCheck | None = field(default=None, compare=False)
    is_bitnami: bool = False
    has_member_id: bool = False  # the file of Bitnami's older scripts

    @property
    def repository(self) -> str:
        return re.sub(r"(:[\w.-]+)?(@.*)?$", "", self.image)

    @property
    def dropped_mount(self) -> str:
        """Return a mount of its data whose source the next container of its unit would lack."""
        if self.unit_sources is None or self.unkept:
            return ""
        mounts = (each.mount for each in self.folders)
        return next((x for x in mounts if x.rpartition(":")[0] not in self.unit_sources), "")

    @property
    def has_pending_image(self) -> bool:
        """Tell whether its unit names another tag now. Engines complete the rest of a name."""
        tags = re.findall(r":([\w.-]+)$", f"{self.image}\n{self.unit_image}", re.MULTILINE)
        return len(set(tags)) > 1

    @property
    def same_image(self) -> str:
        return f"Unless you mean to change its release, its image must be {self.image}: another may refuse its options or data."

    def inside(self, on_host: str) -> str:
        """Return the path at which it sees one of the host, or an empty text."""
        above = (x for x in self.mounts if f"{on_host}/".startswith(f"{x.on_host}/"))
        return next((x.path + on_host.removeprefix(x.on_host) for x in above), "")

    def telling(self, verb: str, remark: str = "") -> Command:
        program = "systemctl" if self.systemd_unit else self.program
        return Command.shell(
            "{} {} {}", program, verb, self.systemd_unit or self.container, remark=remark
        )

    @property
    def name(self) -> str:
        return self.program.capitalize()

    @property
    def elsewhere(self) -> Manager:
        return replace(self, unit="", service="", systemd_unit="")

    @property
    def container(self) -> Word:
        return self.unit or Placeholder("CONTAINER")

    @property
    def allows_repair(self) -> bool:
        return self.is_lasting and not self.stop_deletes_data

    @property
    def unkept(self) -> tuple[ContainerPath, ...]:
        safe = (Storage.VOLUME,) if self.has_run else (Storage.VOLUME, Storage.CONTAINER)
        return tuple(each for each in self.folders if each.storage not in safe)

    @property
    def stop_deletes_data(self) -> bool:
        is_removed = bool(self.unit_file) or not self.is_lasting
        return any(each.storage is Storage.MEMORY or is_removed for each in self.unkept)

    @property
    def start(self) -> Command:
        return self.telling("start").doing(Act.START)

    @property
    def up(self) -> Command:
        return self.on_its_image(
            Command.shell("{} up -d --no-deps {}", self.compose, self.service).doing(Act.RESTART)
        )

    def on_its_image(self, creation: Command) -> Command:
        """Point a moved tag back first: another release may refuse the data, or change it."""
        if not self.is_tag_moved:
            return creation
        tagging = Command.shell("{} tag {} {}", self.program, self.image_id, self.image)
        return tagging.then(creation)

    @property
    def with_changes(self) -> Remedy:
        """No other advice may replace a container."""
        if self.unkept:
            return Remedy(f"Do not recreate {self.unit} yet: first follow the finding DATA-022.")
        if self.unit_file:
            restart = Command.shell(
                "systemctl daemon-reload && systemctl restart {}", self.systemd_unit
            ).doing(Act.RESTART)
            files = " or ".join((self.unit_file, *self.env_files))
            pending = self.same_image if self.has_pending_image else ""
            return Remedy(
                pending, f"Make any change in {files}, and run:", self.on_its_image(restart)
            )
        image = f"Keep its image {self.image_id}: the tag has moved." if self.is_tag_moved else ""
        if not self.service:
            return Remedy(
                instruct(
                    f"Create {self.unit} again. It starts empty unless it gets the same volume and `data-dir`.",
                    Act.RESTART,
                ),
                image,
            )
        if self.is_reproduced:
            return Remedy(self.up)
        mounts = " and ".join(dict.fromkeys(x.mount for x in self.folders)) or "its volume"
        risk = f"A new container for {self.unit} starts empty without {mounts} and the same `data-dir`."
        return Remedy(
            self.same_image if self.image else "",
            instruct(
                f"{risk} Compose has not confirmed them. Set the variables that it was started with. Only if "
                f"this shows both, run it with `up -d --no-deps {self.service}` in place of `config`:",
                Act.RESTART,
            ),
            self.on_its_image(Command.shell("{} config", self.compose)),
        )

    @property
    def stop(self) -> Command:
        remark = "" if self.is_lasting else "# or stop what creates it; this may remove it"
        remark = "# this deletes its data" if self.stop_deletes_data else remark
        return self.telling("stop", remark).doing(Act.STOP)

    @property
    def restart(self) -> Remedy:
        if self.stop_deletes_data:
            return Remedy("Do not restart it: first follow the finding DATA-022.")
        return Remedy(self.telling("restart").doing(Act.RESTART))

    @property
    def upgrade(self) -> Remedy:
        return Remedy(
            instruct(
                "Take a backup. Then give one container after the other a newer image.", Act.UPGRADE
            )
        )

    @property
    def restoring(self) -> Remedy:
        repair = Command("repair --data-dir DIR --backup SNAPSHOT", selects=False)
        return Remedy(
            "DIR is its data directory on the host:",
            self.stop.doing(Act.STOP_ALL),
            repair,
            self.start,
        )

    @property
    def recovery(self) -> Remedy:
        return Remedy(Command("repair")) if self.allows_repair else self.restoring
