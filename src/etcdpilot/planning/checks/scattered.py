"""Recognizes members that have sound data, but can become one cluster only through a recovery."""

from collections.abc import Iterator

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.facts import LOST_QUORUM
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed


def moved_members(inputs: PlanningInput) -> Iterator[str]:
    """Name the members that are down, and whose data lists them at another address."""
    for name, data in inputs.observed.stored:
        if name not in inputs.wanted.names:
            continue
        old = {url.partition("://")[2] for url in data.peer_urls}
        new = {url.partition("://")[2] for url in inputs.wanted.member(name).advertise_peer_urls}
        if old and old.isdisjoint(new):
            yield name


def new_address_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse a start in which all members have new addresses, and cannot find each other.

    One member at its old address is enough for the others to call it.
    """
    moved = tuple(moved_members(inputs))
    with_data = {name for name, host in inputs.observed.reachable.items() if host.data.has_member}
    if moved and with_data <= set(moved) and not inputs.has_quorum:
        yield Refusal(
            f"{listed(moved)} cannot find each other at their new addresses.",
            "The member list in their data has the old peer URLs, and only a quorum can change it.",
            LOST_QUORUM.steps("Rebuild the cluster from their data"),
            "I2",
            ailment=LOST_QUORUM,
        )


def separate_cluster_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse changes of hosts that were adopted as separate clusters, until one was chosen."""
    adopted = inputs.wanted.adopted
    if adopted is not None and inputs.recorded.cluster_id in adopted.separate:
        yield Refusal(
            f"The members of {inputs.wanted.name} were separate clusters when they were adopted.",
            "If you have joined them by hand since, remove `adopted.separate` from the cluster file.",
            Remedy("Compare their keys, and choose the data to keep:", Command("recover quorum")),
            "CLU-002",
        )
