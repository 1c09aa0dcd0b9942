"""The changes of a running cluster that etcdpilot offers, with the commands that a user types."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from lab.hosts.etcd_binaries import etcd_folder
from lab.hosts.host import Host
from lab.hosts.site import Site

Words = tuple[str, ...]
THREE = ("etcd-0", "etcd-1", "etcd-2")
EVERY = ("3.5.30", "3.4.23", "3.7.5", "3.6.18")  # half of the runs use the first one
APPLY = ("apply", "--yes")


@dataclass(frozen=True, slots=True)
class Operation:
    """One change of a cluster. `names` are the voters at the end.

    `verb` makes the command. `again` is the command that finishes the change, if the first one was
    interrupted after it had changed the cluster file.

    `prepare` creates the situation that the operation needs, such as a dead machine or a learner
    that was never promoted. It runs before the measurement begins. Each member is on the host with
    its number. `where` has those that end on another host.
    """

    name: str
    verb: Callable[[Site], Words]
    names: Words = THREE
    again: Words = APPLY
    prepare: Callable[[Site], None] = lambda site: None
    versions: Words = EVERY
    hosts: int = 4
    where: dict[str, int] = field(default_factory=dict)
    newcomer: int | None = None  # the number of the host where a member joins on an empty disk
    ports: tuple[int, ...] = (2379,)

    def host_of(self, member: str, site: Site) -> Host:
        return site.lab.all_hosts[self.where.get(member, int(member.rpartition("-")[2]))]


def saying(*words: str) -> Callable[[Site], Words]:
    return lambda site: words


def edited(*changes: tuple[str, str]) -> Callable[[Site], None]:
    def prepare(site: Site) -> None:
        site.edit(*changes)

    return prepare


def address(site: Site, number: int) -> str:
    return site.lab.all_hosts[number].address


def name_members(site: Site, *numbers: int) -> None:
    head = site.file.read_text().split("members:\n")[0]
    lines = (f"  - {{name: etcd-{number}, host: {address(site, number)}}}\n" for number in numbers)
    site.write(head + "members:\n" + "".join(lines))


def lose_the_data(site: Site) -> None:
    """Stop a member and rename its data directory, as if its disk had been replaced."""
    site.lab.all_hosts[1].run("systemctl stop etcd; mv /var/lib/etcd /var/lib/etcd.lost")


def lose_the_machine(site: Site) -> None:
    site.lab.all_hosts[1].power_cut()


def move_to(site: Site) -> str:
    return site.lab.all_hosts[1].address.removesuffix("12") + "112"


def leave_a_learner(site: Site) -> None:
    """Kill `member add` after a step, and start it again, until the new member is a learner. It is
    not promoted yet."""
    add = ("member", "add", "etcd-3", address(site, 3), "--yes")
    for moment in ("before:10", *["before:2"] * 5):
        site.run_and_kill(moment, *add)
        site.delete_locks()
        if any(row["state"] == "learning" for row in site.json_output("status")["members"]):
            return
    raise AssertionError(site.run("status", code=None).stdout)


def other_ports(site: Site) -> None:
    """Change the client port and the peer port of every member."""
    for number in range(3):
        host = address(site, number)
        site.edit((f"host: {host}}}", f"host: {host}, client-port: 2479, peer-port: 2480}}"))


def to_version(version: str) -> Callable[[Site], Words]:
    return lambda site: ("upgrade", version, "--etcd-dir", str(etcd_folder() / version), "--yes")


GONE = tuple(word for name in THREE for word in ("--allow-removal", name))

OPERATIONS = (
    Operation(
        "member add",
        lambda site: ("member", "add", "etcd-3", address(site, 3), "--yes"),
        names=(*THREE, "etcd-3"),
        newcomer=3,
    ),
    Operation(
        "grow to five",
        saying(*APPLY),
        names=(*THREE, "etcd-3", "etcd-4"),
        prepare=lambda site: name_members(site, 0, 1, 2, 3, 4),
        hosts=5,
        newcomer=3,
    ),
    Operation(
        "member remove",
        saying("member", "remove", "etcd-1", "--yes"),
        names=("etcd-0", "etcd-2"),
        again=(*APPLY, "--allow-removal", "etcd-1"),
        hosts=3,
    ),
    Operation(
        "member replace",
        saying("member", "replace", "etcd-1", "--yes"),
        prepare=lose_the_data,
        hosts=3,
    ),
    Operation(
        "member replace HOST",
        lambda site: ("member", "replace", "etcd-1", address(site, 3), "--yes"),
        prepare=lose_the_machine,
        where={"etcd-1": 3},
        newcomer=3,
    ),
    Operation(
        "member update HOST",
        lambda site: ("member", "update", "etcd-1", move_to(site), "--yes"),
        prepare=lambda site: site.lab.add_second_address(site.lab.all_hosts[1], move_to(site)),
        hosts=3,
    ),
    Operation(
        "member promote",
        saying("member", "promote", "--yes"),
        names=(*THREE, "etcd-3"),
        prepare=leave_a_learner,
        newcomer=3,
    ),
    Operation(
        "swap of three hosts",
        saying(*APPLY, *GONE),
        names=("etcd-3", "etcd-4", "etcd-5"),
        again=(*APPLY, *GONE),
        prepare=lambda site: name_members(site, 3, 4, 5),
        hosts=6,
        newcomer=3,
    ),
    Operation("restart", saying("restart", "--yes"), again=("restart", "--yes"), hosts=3),
    Operation(
        "changed option",
        saying(*APPLY),
        prepare=edited(("auto-compaction-retention: 1h", "auto-compaction-retention: 2h")),
        hosts=3,
    ),
    Operation(
        "changed unit", saying(*APPLY), prepare=edited(("style: env-file", "style: flags")), hosts=3
    ),
    Operation("changed ports", saying(*APPLY), prepare=other_ports, hosts=3, ports=(2379, 2479)),
    Operation(
        "changed data path",
        saying(*APPLY),
        prepare=edited(("data: /var/lib/etcd", "data: /srv/etcd")),
        hosts=3,
    ),
    Operation(
        "changed binary path",
        saying(*APPLY),
        prepare=edited(("bin: /usr/local/bin", "bin: /opt/etcd/bin")),
        hosts=3,
    ),
    Operation("upgrade 3.4.23 to 3.5.30", to_version("3.5.30"), versions=("3.4.23",), hosts=3),
    Operation("downgrade 3.6.18 to 3.5.37", to_version("3.5.37"), versions=("3.6.18",), hosts=3),
    Operation("downgrade 3.7.5 to 3.6.18", to_version("3.6.18"), versions=("3.7.5",), hosts=3),
)


def possible(operation: Operation) -> Words:
    """The versions on this machine with which the operation can start. None if it changes to a
    version that this machine does not have."""
    there = tuple(
        version for version in operation.versions if (etcd_folder() / version / "etcd").exists()
    )
    target = operation.name.rpartition(" to ")[2] if "grade" in operation.name else ""
    return there if not target or (etcd_folder() / target / "etcd").exists() else ()
