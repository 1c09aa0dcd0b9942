"""The faults whose whole truth is known, so that every finding about them can be judged."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from lab.generators.broken.containers.installation import Service
from lab.generators.broken.table import FIRST, LATER, Clue, Scene, Table

SERVICE, CLIENTS, DATA, RESTART = "service", "clients", "data", "restart"  # questions of health


class Fact(StrEnum):
    """What was true of a member at some moment of a look."""

    # Planted
    STOPPED = "stopped"
    NO_START = "fails to start"
    NO_RESTART = "would fail at its next start"
    OPTION = "wrong option"
    TLS_FILE = "missing TLS file"
    UNIT = "wrong unit or binary"
    DENIED = "permission denied"
    PORT_TAKEN = "port in use"
    LOST_DATA = "lost data"
    DAMAGED = "damaged database"
    CLIENT_PORT = "client port closed"
    PEER_PORT = "peer port closed"
    EMPTY = "empty beside older data"
    UNKEPT = "data on no volume"
    UNHEALTHY = "health check fails"
    # Measured
    SILENT = "does not serve"
    NO_QUORUM = "no quorum"
    PEER_GONE = "the container of a peer has stopped"  # then Docker drops its name
    ELECTION = "election"
    # By the design
    PLAIN = "no TLS"
    NO_GATEWAY = "no HTTP gateway"
    ALONE = "only member"
    BY_HAND = "does not start at boot"
    REMOTE = "no direct route"
    # By a disturbance
    KILLED = "killed"
    KILLED_BEFORE = "killed in an earlier look"
    SUSPENDED = "suspended"
    HIDDEN = "hidden from the probes"


@dataclass(frozen=True)
class Fault:
    """`mistake` names a row of a table. The true answer to `question` is no."""

    name: str
    mistake: str
    question: str
    facts: tuple[Fact, ...]
    on: tuple[str, ...] = ("one", "one", "all")
    fits: Callable[[Any], bool] = lambda design: True
    moment: str = LATER

    @property
    def is_planted_live(self) -> bool:
        """Tell whether the members get it without a restart."""
        return Fact.NO_RESTART in self.facts or Fact.CLIENT_PORT in self.facts


def failed_start(name: str, mistake: str, cause: Fact, **more: Any) -> Fault:
    return Fault(f"start/{name}", mistake, SERVICE, (Fact.NO_START, cause), **more)


def next_start(name: str, mistake: str, cause: Fact, **more: Any) -> Fault:
    return Fault(f"restart/{name}", mistake, RESTART, (Fact.NO_RESTART, cause), **more)


def has_peers(design: Any) -> bool:
    return design.size > 1


def has_usual_data(design: Any) -> bool:
    return design.data_dir.startswith("/var/lib/etcd") and not design.in_docker


def can_write_to_image(design: Any) -> bool:
    return design.is_bitnami or not design.user


ONE, ALL = ("one",), ("all",)
WITH_UNIT = "option/wrong-unit/quota-backend-bytes"
SOUND = Fault("none", "", "", ())
ON_HOSTS = (
    Fault("outage/stopped", "unit/state/stopped", SERVICE, (Fact.STOPPED,), ONE),
    Fault("outage/peer-ports", "port/blocked/2380", SERVICE, (Fact.PEER_PORT,), ALL, has_peers),
    failed_start("option", WITH_UNIT, Fact.OPTION),
    failed_start("key", "file/missing/peer.key", Fact.TLS_FILE),
    failed_start("binary", "binary/unusable/missing", Fact.UNIT),
    failed_start("owner", "data/other-owner/all", Fact.DENIED, fits=lambda x: not x.in_docker),
    failed_start("port", "port/taken/2380", Fact.PORT_TAKEN),
    failed_start("lost-data", "data/missing/all", Fact.LOST_DATA, on=ONE, fits=has_peers),
    failed_start("database", "data/truncated/db", Fact.DAMAGED, on=ONE),
    Fault("clients/ports", "port/blocked/2379", CLIENTS, (Fact.CLIENT_PORT,), ALL),
    Fault("empty/renamed", "data/renamed", DATA, (Fact.EMPTY,), ALL),
    Fault("empty/data-dir", "option/below", DATA, (Fact.EMPTY, Fact.OPTION), ALL),
    Fault("empty/moved", "option/elsewhere", DATA, (Fact.EMPTY, Fact.OPTION), ALL, has_usual_data),
    next_start("option", WITH_UNIT, Fact.OPTION),
    next_start("path", "option/wrong-path/peer-key-file", Fact.TLS_FILE),
    next_start("binary", "binary/unusable/missing", Fact.UNIT),
    next_start("unit", "unit/directive/EnvironmentFile", Fact.UNIT),
    next_start("user", "unit/directive/User", Fact.UNIT),
    next_start("log", "unit/directive/StandardOutput", Fact.UNIT),
    next_start("mode", "binary/unusable/not-executable", Fact.UNIT),
)
IN_CONTAINERS = (
    Fault("outage/stopped", "recreated/left/stop", SERVICE, (Fact.STOPPED,), ONE),
    failed_start("option", "variable/with-unit", Fact.OPTION),
    failed_start("owner", "owner/copied", Fact.DENIED),
    failed_start("lost-data", "recreated/empty", Fact.LOST_DATA, on=ONE),
    failed_start("database", "recreated/damaged", Fact.DAMAGED, on=ONE),
    Fault("clients/health-check", "check/missing-program", CLIENTS, (Fact.UNHEALTHY,)),
    Fault("empty/renamed", "volume/renamed", DATA, (Fact.EMPTY,), ALL),
    Fault("empty/data-dir", "volume/other-directory", DATA, (Fact.EMPTY, Fact.OPTION), ALL),
    Fault(
        "restart/no-volume",
        "volume/unkept",
        RESTART,
        (Fact.UNKEPT,),
        ALL,
        can_write_to_image,
        FIRST,
    ),
    next_start("option", "variable/with-unit", Fact.OPTION, fits=lambda x: x.layout == "compose"),
)

# In the other tables, these rows would change what the seeds draw.
TABLE = Table()


@TABLE.row("data/renamed", ("member.bak", "../etcd.old/member"))
def rename_data(scene: Scene, target: str) -> Clue:
    folder = scene.member.design.data_dir
    move = f"mkdir -p $(dirname {target}); mv member {target}"
    scene.member.scripts.append(f"cd {folder}; {move}")
    return Clue(r"member\.bak|etcd\.old")


@TABLE.row("option/below", ("data-dir",))
def use_subdirectory(scene: Scene, name: str) -> Clue:
    scene.member.options[name] += "/data"
    return Clue(name)


@TABLE.row("option/elsewhere", ("data-dir",))
def move_without_data(scene: Scene, name: str) -> Clue:
    old, new = scene.member.design.data_dir, "/mnt/etcd-new/data"
    scene.member.options[name] = new
    scene.member.scripts.append(f"install -d -m 700 {new}; chown --reference {old} {new}")
    return Clue(name)


@TABLE.row("check/missing-program", ("curl",))
def check_with(service: Service, program: str) -> Clue:
    service.health_check = f"{program} -f http://localhost:2379/health"
    return Clue("health")
