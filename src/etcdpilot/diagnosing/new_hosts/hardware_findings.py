"""Judges the measurements of `check hosts`: whether machines are good enough for a load."""

from collections.abc import Iterator, Sequence

from etcdpilot.diagnosing.members.speed import FOR_LATENCY, wrong_clock
from etcdpilot.diagnosing.thresholds import DISK_RESERVE, SLOW_ROUND_TRIP
from etcdpilot.model.findings import Finding, Severity, by_severity
from etcdpilot.model.reports.hardware import RECOMMENDED, Load, shortcomings
from etcdpilot.model.reports.host_checks import HostCheck, Link, percentile
from etcdpilot.model.state.restore_record import DEFAULT_QUOTA
from etcdpilot.model.units import milliseconds, size

VERY_SLOW_SYNC = 0.100  # from here on members miss heartbeats
BY_CLOCKS = "Certificates that are valid elsewhere can be refused there, and leases expire at the wrong time."


def host_findings(
    hosts: tuple[HostCheck, ...],
    links: tuple[Link, ...],
    obstacles: Sequence[Finding],
    load: Load,
    quota: int = DEFAULT_QUOTA,
) -> tuple[Finding, ...]:
    """The worst first. `obstacles`: what `apply` would find. `quota`: how large the database may
    become."""
    found = list(obstacles)
    for host in hosts:
        found += weak_machine(host, load)
        found += slow_disk(host, load)
        found += little_space(host, quota)
        found += wrong_clock(host.name, {each.name: each.clock_ahead for each in hosts}, BY_CLOCKS)
    found += slow_links(links)
    return tuple(by_severity(found))


def weak_machine(host: HostCheck, load: Load) -> Iterator[Finding]:
    for shortcoming in shortcomings(host.machine, load):
        yield Finding.warning(
            "HOST-007",
            host.name,
            f"{shortcoming[0].upper()}{shortcoming[1:]}.",
            f"That is etcd's recommendation for a {load.value} load.",
            "Use another machine, or give this one more resources.",
        )


def slow_disk(host: HostCheck, load: Load) -> Iterator[Finding]:
    if not host.writes:
        return
    slowest, wanted = percentile(host.writes, 0.99), RECOMMENDED[load].sync
    if slowest > wanted:
        yield Finding(
            "DISK-002",
            Severity.ERROR if slowest > VERY_SLOW_SYNC else Severity.WARNING,
            host.name,
            f"The disk is slow: fsync p99 is above {milliseconds(slowest)}; "
            f"etcd needs {milliseconds(wanted)} or less for a {load.value} load.",
            "Every write of the cluster waits for the disks of a quorum. If the disks stall, the members elect a new leader.",
            "Give etcd an SSD of its own. On a virtual machine, check the storage of the hypervisor, and the limits "
            "that it sets.",
        )


def little_space(host: HostCheck, quota: int) -> Iterator[Finding]:
    """A database at its quota, a second copy of it while it is defragmented, and the log."""
    free, needed = host.machine.free_bytes, 2 * quota + DISK_RESERVE
    if free < needed:
        yield Finding(
            "DATA-012",
            Severity.ERROR if free < DISK_RESERVE else Severity.WARNING,
            host.name,
            f"The disk of its data directory has {size(free)} left.",
            f"A full database of {size(quota)} and a copy for defragmenting need {size(needed)}, with some reserve.",
            "Free space, choose another disk with `paths.data`, or set a smaller `quota-backend-bytes`.",
        )


def slow_links(links: tuple[Link, ...]) -> Iterator[Finding]:
    slow = [link for link in links if link.round_trip and link.round_trip > SLOW_ROUND_TRIP]
    if slow:
        worst = max(slow, key=lambda link: link.round_trip or 0)
        took = milliseconds(worst.round_trip or 0)
        yield Finding.warning(
            "CLU-019",
            "cluster",
            f"A round trip from {worst.source} to {worst.target} takes {took}.",
            "Each write needs a round trip to a quorum. Delayed heartbeats cause elections.",
            FOR_LATENCY,
        )
    for link in links:
        if link.loss:
            yield Finding(
                "CLU-019",
                Severity.ERROR if link.loss >= 0.1 else Severity.WARNING,
                link.source,
                f"{link.loss:.0%} of the packets to {link.target} are lost.",
                "Each lost packet delays writes and heartbeats.",
                "Check the network cards, cables and virtual switches between the two hosts.",
            )
