"""The way to find the members on a machine, and what to say if there is none."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.reports.member_blocks import MemberBlock, block_lines
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.installed import InstalledMember, MachineAccess
from etcdpilot.observing.installed.etcd_processes import running_etcds
from etcdpilot.observing.installed.installations import find_etcds, is_enabled
from etcdpilot.observing.installed.twins import replaces_unit

NONE_THERE = "no etcd was found there."


class EmptySearch(NamedTuple):
    reason: str  # a sentence about a host that is left out
    advice: Remedy
    lookalikes: tuple[MemberBlock, ...] = ()

    @property
    def evidence(self) -> Remedy:
        """Word the failed units and containers that may be etcd."""
        now = datetime.now(UTC)
        return Remedy(*(line for each in self.lookalikes for line in block_lines(each, now)))

    @property
    def summary(self) -> str:
        """Nobody may give a host up without knowing that it has data."""
        if self.reason == NONE_THERE and self.advice:
            return "it has data of etcd, but no service for it. Name only this host to see where."
        return self.reason

    @property
    def last_resort(self) -> Remedy:
        if any(each.verb == "repair" for each in self.advice.commands):
            return Remedy()
        return Remedy(
            "If etcd does not start, also inside another program, stop it, and run on its host:",
            Command("repair --data-dir DIR", selects=False),
        )


def find_members(machine: MachineAccess, *, has_engine: bool = True) -> tuple[InstalledMember, ...]:
    """Take the slower ways only if processes and managers' files have not explained the machine.

    A unit that runs a container does not show where the data is, so the engine is asked then too.
    """
    members = find_etcds(machine)
    plain = [each for each in members if not may_be_container(each)]
    if has_engine and all(map(is_switched_off, plain)):
        from etcdpilot.observing.installed.container_members import find_containers

        units = [each for each in members if each.log.unit and may_be_container(each)]
        containers = find_containers(machine, [x.files[0].path for x in units if x.files])
        are_explained = {x.where for x in units if x.program} <= {x.log.unit for x in containers}
        if containers and are_explained and all(is_in_container(x, containers) for x in plain):
            return containers
    if members or not machine.is_remote:
        return members
    from etcdpilot.observing.installed.unmanaged import stopped_by_hand

    return tuple(stopped_by_hand(machine))


def next_containers(machine: MachineAccess) -> tuple[InstalledMember, ...]:
    """Return the members that the units' next containers would be."""
    from etcdpilot.observing.installed.container_members import find_containers

    units = [each.files[0].path for each in find_etcds(machine) if each.log.unit and each.files]
    return find_containers(machine, units, as_planned=True)


def is_in_container(unit: InstalledMember, containers: Sequence[InstalledMember]) -> bool:

    return any(replaces_unit(each, unit, is_preferred=is_enabled(each)) for each in containers)


def is_switched_off(member: InstalledMember) -> bool:
    """Tell whether it is a stopped, disabled unit, as one that a container has replaced."""
    return bool(member.log.unit) and not (member.process or is_enabled(member))


def may_be_container(member: InstalledMember) -> bool:
    """Tell whether a container would explain it, or count more than it does."""
    if member.process:
        return bool(member.process.uid) and not member.manager.can_start
    return member.program.endswith(("docker", "podman")) or bool(
        member.wrapper and not member.program
    )


def explain_empty_search(
    machine: MachineAccess, *folders: str, has_engine: bool = True
) -> EmptySearch:
    """Say what could not be asked, and lead to the data that is there. `folders` may have some."""
    from etcdpilot.observing.installed.container_members import embedded_data, silent_engines
    from etcdpilot.observing.installed.lookalikes import find_lookalikes
    from etcdpilot.observing.installed.unmanaged import stray_data_advice

    reason, advice = NONE_THERE, Remedy()
    if has_engine:
        silent = silent_engines(machine)
        for program in silent:
            reason = f"{program.capitalize()} does not answer, so its containers are unknown."
            advice = Remedy(advice, f"On {machine.name}, {reason} See why:", engine_check(program))
        for engine, data in () if silent else embedded_data(machine):
            advice = Remedy(
                advice,
                f"The container {engine.unit} on {machine.name} has data of etcd. If its program "
                "embeds etcd, as Milvus does, check and repair that data there:",
                engine.stop,
                Command("repair --data-dir {}", data, selects=False),
                engine.start,
            )
    if machine.is_remote and not advice and any(running_etcds(machine, in_containers=True)):
        reason = "etcd runs in a container that root's Docker or Podman does not list."
        advice = Remedy(f"On {machine.name}, {reason} For Kubernetes, pass --pods.")
    lookalikes = find_lookalikes(machine, has_engine=has_engine)
    return EmptySearch(reason, advice or stray_data_advice(machine, *folders), lookalikes)


def nothing_found(searches: Mapping[str, EmptySearch]) -> SpecError:
    """Do not advise --endpoints: if those do not answer, their advice is --host."""
    hosts = listed(searches)
    advice = Remedy(*(Remedy(each.evidence, each.advice) for each in searches.values()))
    if any(each.reason != NONE_THERE for each in searches.values()):
        return SpecError(f"The search for etcd on {hosts} is incomplete.", remedy=advice)
    return SpecError(
        f"No etcd was found on {hosts}.",
        why="Looked at processes, containers, and the files of systemd, supervisord, kubeadm, k3s, RKE2 and k0s.",
        remedy=Remedy(advice, EmptySearch(NONE_THERE, advice).last_resort),
    )


def engine_check(program: str) -> Remedy:
    if program != "docker":
        return Remedy(Command.shell("{} ps -a", program))
    return Remedy(
        Command.shell("journalctl -u docker -n 50"),
        "If it is only stopped, start it. That also starts containers:",
        Command.shell("systemctl start docker"),
    )
