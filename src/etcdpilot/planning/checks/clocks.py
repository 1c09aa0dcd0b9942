"""Compares this machine's clock with those of the hosts, because it dates all certificates."""

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta

from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.steps.steps import Step, certified_members
from etcdpilot.model.units import roughly, time_text

# A certificate is valid from five minutes before it is issued (`pki.authority`). A clock may be so
# much behind.
TOLERANCE = timedelta(minutes=5)
FAR_AHEAD = timedelta(days=1)  # more than a wrong time zone explains


def late_clock_refusals(inputs: PlanningInput, steps: Iterable[Step]) -> Iterator[Refusal]:
    """Refuse to give a member a new certificate if its host's clock is over five minutes behind.

    The certificate would not be valid there yet. If most hosts are behind, every step that signs is
    refused, because all members check the certificates of clients.
    """
    steps, host_clocks = tuple(steps), dict(clocks(inputs.observed))
    late = [name for name, clock in host_clocks.items() if clock < inputs.now - TOLERANCE]
    getting = certified_members(steps)
    rejecting = [name for name in late if name in getting]
    if 2 * len(late) > len(host_clocks) and any(step.signs for step in steps):
        rejecting = rejecting or late[:1]
    for name in rejecting:
        yield clock_refusal(name, inputs.wanted.machine(name).host, host_clocks[name], inputs.now)


def signing_refusal(name: str, host: str, clock: datetime, now: datetime) -> Refusal | None:
    """Refuse to renew the certificates of an external member, if the clocks differ too much.

    To a wrong clock, sound certificates look expired or postdated, and their successors would be.
    """
    if now - TOLERANCE <= clock <= now + FAR_AHEAD:
        return None
    return clock_refusal(name, host, clock, now)


def clock_refusal(name: str, host: str, clock: datetime, now: datetime) -> Refusal:
    side, effect = "ahead of", "end too early"
    if clock < now:
        side, effect = "behind", "not be valid there yet, so every connection would be rejected"
    return Refusal(
        f"The clock of {name}'s host is {roughly(abs(now - clock))} {side} this machine's.",
        f"It shows {time_text(clock)}. A certificate that is issued now would {effect}. Nothing was changed.",
        f"Correct the wrong clock (timedatectl on {host}, or on this machine), and run this again.",
        "REF-018",
        members=(name,),
    )


def is_postdated(not_before: datetime, inputs: PlanningInput) -> bool:
    """Tell whether a certificate is not valid yet, and so was issued by a clock that was ahead.

    Most hosts must confirm the time: to a clock that is behind, every certificate looks like this.
    """
    shown = [clock for _, clock in clocks(inputs.observed)]
    agreeing = [clock for clock in shown if abs(clock - inputs.now) <= TOLERANCE]
    return inputs.now < not_before and 2 * len(agreeing) > len(shown)


def late_clock_warnings(observed: Observation) -> Iterator[str]:
    """Warn of each host by whose clock its own certificates are not valid."""
    for name, clock in clocks(observed):
        for path, facts in observed.reachable[name].certificates:
            if not facts.is_ca and not facts.not_before <= clock < facts.not_after:
                yield (
                    f"The clock of {name}'s host shows {time_text(clock)}. At this time its certificate {path} "
                    "is not valid."
                )


def clocks(observed: Observation) -> Iterator[tuple[str, datetime]]:
    """Yield the time that each reachable host's clock shows, with its member's name."""
    for name, host in observed.reachable.items():
        if host.machine.clock:
            yield name, datetime.fromtimestamp(host.machine.clock, UTC)
