"""The faults. Each begins while the controller, the process of the command that changes the
cluster, is paused at a line of its journal. It is removed later."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random

from lab.generators.faults.operations import Operation
from lab.hosts.host import Host
from lab.hosts.site import Site
from lab.support.waits import until

BOOT = 90.0  # seconds that a host may take to boot on a busy machine
NEW_DISK = ("/var/lib", 600)  # path and size (MB) of the small disk on the host of a new member


@dataclass
class Scene:
    """The cluster of one run, and the hosts that are affected by its fault.

    `target` is the host on which the present step works, `other` the host of another voter, and
    `leader` the host of the leader. `cut` has the addresses of hosts that cannot reach the other
    members. `undo` are functions that remove the fault.
    """

    site: Site
    operation: Operation
    chance: Random
    target: Host
    other: Host
    leader: Host
    cut: set[str] = field(default_factory=set)
    undo: list[Callable[[], object]] = field(default_factory=list)

    def lift(self) -> None:
        while self.undo:
            self.undo.pop()()


@dataclass(frozen=True, slots=True)
class Fault:
    """With `kills`, the fault is that the controller itself is killed. Otherwise `begin` causes the
    fault while the controller is paused."""

    name: str
    begin: Callable[[Scene], None] = lambda scene: None
    kills: bool = False
    newcomers_only: bool = False


def drop_ssh(scene: Scene) -> None:
    """Close all SSH connections to the host. The scripts that run in them end, too."""
    scene.target.drop_ssh()


def silence_ssh(scene: Scene) -> None:
    """Drop all packets between the controller and the host, without an error. The members still
    reach each other."""
    scene.site.lab.cut("ctl", scene.target.name)
    scene.undo.append(scene.site.lab.heal)


def kill_host(host: Host, scene: Scene) -> None:
    host.power_cut()
    scene.undo.append(lambda: host.power_on(BOOT))


def kill_member(scene: Scene) -> None:
    """Kill only the etcd of another voter, with SIGKILL. systemd starts it again after five
    seconds, unless the command removes this member before."""
    unit = scene.other.root / "etc/systemd/system/etcd.service"
    if scene.other.kill("etcd"):
        scene.undo.append(lambda: until(lambda: scene.other.runs("etcd") or not unit.exists(), 30))


def partition_leader(scene: Scene) -> None:
    """Cut the leader off from all other members. The controller still reaches it."""
    leader = scene.leader
    scene.site.lab.isolate(leader.name, keep=["ctl"])
    scene.cut.add(leader.address)
    scene.undo += [scene.cut.clear, scene.site.lab.heal]


def reboot(scene: Scene) -> None:
    """Cut the power of the host, and boot it at once."""
    scene.target.power_cut()
    scene.target.start_booting()
    scene.undo.append(lambda: scene.target.wait_until_up(BOOT))


def fill_disk(scene: Scene) -> None:
    """Fill the disk of the host on which a member joins, up to the last byte."""
    assert scene.operation.newcomer is not None
    host = scene.site.lab.all_hosts[scene.operation.newcomer]
    host.fill_disk(NEW_DISK[0])
    scene.undo.append(lambda: host.delete_filler(NEW_DISK[0]))


NONE = Fault("none")
KILLED = Fault("controller killed", kills=True)
KILLED_AT_EVERY_STEP = Fault("controller killed at every step boundary", kills=True)
FULL = Fault("disk full on the new member", fill_disk, newcomers_only=True)
FAULTS = (
    NONE,
    KILLED_AT_EVERY_STEP,
    KILLED,
    Fault("SSH dropped", drop_ssh),
    Fault("SSH silent", silence_ssh),
    Fault("target host dead", lambda scene: kill_host(scene.target, scene)),
    Fault("another member killed", kill_member),
    Fault("another host dead", lambda scene: kill_host(scene.other, scene)),
    Fault("leader partitioned", partition_leader),
    Fault("target rebooted", reboot),
    FULL,
)
