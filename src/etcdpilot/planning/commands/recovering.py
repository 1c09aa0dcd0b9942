"""Checks whether a cluster has lost its majority for good, and which members still have data."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.planning.checks.data import lost_data


@dataclass(frozen=True, slots=True)
class Survivors:
    """Members that still have data."""

    running: tuple[str, ...]
    stopped: tuple[str, ...]

    @property
    def members(self) -> tuple[str, ...]:
        return (*self.running, *self.stopped)


def find_survivors(inputs: PlanningInput, lost: tuple[str, ...]) -> Survivors:
    """Running members, and stopped ones with data of this cluster. One that has missed an earlier
    restore is none of them, however far its log goes."""
    hosts = {
        name: host
        for name, host in inputs.observed.reachable.items()
        if name not in lost and host.data.cluster_id not in inputs.recorded.former_ids
    }
    running = tuple(name for name, host in hosts.items() if host.runs)
    stopped = tuple(
        name
        for name, host in hosts.items()
        if not host.runs
        and host.data.has_member
        and host.data.cluster_id == inputs.recorded.cluster_id
    )
    return Survivors(running, stopped)


def old_members(inputs: PlanningInput, cluster_id: str, lost: tuple[str, ...]) -> Survivors:
    """After a recovery has switched to the new identity: those that still have the old data."""
    hosts = inputs.observed.reachable
    names = [name for name in with_data(inputs, cluster_id) if name not in lost]
    return Survivors(
        tuple(name for name in names if hosts[name].runs),
        tuple(name for name in names if not hosts[name].runs),
    )


def left_out_with_data(
    inputs: PlanningInput, cluster_id: str, lost: tuple[str, ...]
) -> tuple[str, ...]:
    """Members that were declared lost, although their hosts answer and have data of this cluster.
    A member with a damaged database can still have the only log with the last writes."""
    return tuple(name for name in with_data(inputs, cluster_id) if name in lost)


def with_data(inputs: PlanningInput, cluster_id: str) -> Iterator[str]:
    for name, host in inputs.observed.reachable.items():
        if host.data.has_member and host.data.cluster_id == cluster_id:
            yield name


def nothing_to_recover(inputs: PlanningInput) -> Refusal:
    now = inputs.observed.membership.quorum
    return Refusal(
        f"{inputs.wanted.name} has quorum, so there is nothing to recover.",
        f"{now.answering} of {now.voters} voters answer, {now.needed} are needed.",
        Remedy("To start or replace members that are down:", Command("apply")),
        "I2",
    )


def quorum_refusals(inputs: PlanningInput, lost: tuple[str, ...]) -> Iterator[Refusal]:
    """Refused if the cluster has a quorum or may get it back, or if no member has data."""
    observed = inputs.observed
    if observed.membership.quorum.holds:
        yield nothing_to_recover(inputs)
        return
    gone = dict.fromkeys((*lost, *observed.unreachable))
    recover = Command("recover quorum", again=True).option("--lost", *gone)
    for name, why in observed.unreachable.items():
        if name not in lost:
            yield Refusal(
                f"The host of {name} cannot be reached: its member may still run, or have newer data.",
                why,
                Remedy(
                    "Start the host. If its machine is gone for good, pass --lost:",
                    recover,
                ),
                "I18",
            )
    survivors = find_survivors(inputs, lost)
    voters = observed.membership.voters or frozenset(dict(inputs.recorded.member_ids))
    have = [name for name in survivors.members if name in voters - lost_data(inputs).keys()]
    if voters and len(have) > len(voters) // 2:
        # An interrupted change may have removed these already.
        leaving = [name for name in have if name not in inputs.wanted.names]
        yield Refusal(
            f"{listed(tuple(have))} still have their data, and they are a majority.",
            f"{len(have)} of {len(voters)} voters; {len(voters) // 2 + 1} are needed. If they start, no data is lost.",
            Remedy(
                "Start them:",
                Command("apply"),
                Remedy(
                    f"If {listed(tuple(leaving))} cannot take part any more, continue with the others:",
                    recover.option("--lost", *leaving),
                )
                if 0 < len(leaving) < len(have)
                else "",
                "If the data of one is damaged, leave it out:",
                recover.plus("--lost NAME"),
            ),
            "I2",
        )
    if not survivors.members:
        yield Refusal(
            f"No member of {inputs.wanted.name} has data left.",
            "No host that can be reached has data of this cluster.",
            Remedy("Restore the newest backup:", Command("restore latest").option("--lost", *gone)),
        )
