"""`check hosts`: measures whether hosts are good enough for etcd."""

import asyncio
import sys
from copy import replace
from typing import Any

import click
from msgspec.structs import asdict

from etcdpilot.console.documents import finding_document
from etcdpilot.console.selecting.invocation import FILE, OUTPUT, Invocation, shared
from etcdpilot.console.text import clean, columns, mark, more_about
from etcdpilot.model.advice import Remedy
from etcdpilot.model.reports.finding_groups import folded, merged
from etcdpilot.model.reports.hardware import Load
from etcdpilot.model.reports.host_checks import HostCheck, HostReport, percentile
from etcdpilot.model.units import milliseconds, size

LOADS = ("small", "medium", "large")


@click.command()
@click.option(
    "--load",
    type=click.Choice(LOADS),
    default="small",
    show_default=True,
    help="What the cluster is meant for: up to 200, 1000 or 10,000 requests per second.",
)
@shared(FILE, OUTPUT)
def hosts(call: Invocation, load: str) -> None:
    """Check whether hosts are good enough for etcd.

    Measures CPUs, memory, disks, clocks and the network between all hosts of the cluster
    file, and compares them with what etcd recommends. Names missing tools and closed ports.
    Takes a few seconds. Exits with 1 if a member could not work there.
    """
    from etcdpilot.workflows.doctor.check_hosts import check_hosts

    chosen = call.select_cluster()

    async def run() -> HostReport:
        async with chosen.open() as context:
            return await check_hosts(context, Load(load))

    report = asyncio.run(run())
    call.print_report(as_document(report), as_text(report))
    sys.exit(1 if report.is_bad else 0)


def as_text(report: HostReport) -> str:
    from etcdpilot.console.findings.diagnosis_output import finding_text

    parts = []
    if report.hosts:
        of_hosts = ("host", "cores", "memory", "disk", "free", "fsync p99", "clock")
        parts.append(columns(of_hosts, [host_row(host) for host in report.hosts]))
    if report.links:
        rows = [
            (
                link.source,
                link.target,
                milliseconds(link.round_trip),
                "?" if link.loss is None else f"{link.loss:.0%}",
            )
            for link in report.links
        ]
        width = 4 if any(link.loss is not None for link in report.links) else 3
        head = ("from", "to", "round trip", "loss")[:width]
        parts.append(columns(head, [row[:width] for row in rows]))
    for group in folded(report.findings):
        remedies = dict.fromkeys(finding.remedy for finding in group.alike)
        parts.append(finding_text(replace(merged(group.alike), remedy=Remedy(*remedies))))
        parts += map(finding_text, group.consequences)
    if report.findings:
        parts.append(more_about([report.findings[0].rule]))
    return "\n\n".join([*parts, verdict_text(report)])


def verdict_text(report: HostReport) -> str:
    """Say whether the hosts pass, as the exit code does."""
    if report.is_bad:
        return f"{mark(False)} The hosts do not pass this check. Correct the errors above."
    if report.findings:
        return "! The hosts pass this check, but read the findings above."
    return f"{mark(True)} The hosts are good enough for a {report.load.value} load."


def host_row(host: HostCheck) -> tuple[str, ...]:
    machine = host.machine
    return (
        clean(host.name),
        str(machine.cores),
        size(machine.memory) if machine.memory else "?",
        "rotating" if machine.rotating_disk else "SSD",
        size(machine.free_bytes),
        milliseconds(percentile(host.writes, 0.99) if host.writes else None),
        f"{host.clock_ahead:+.1f} s",
    )


def as_document(report: HostReport) -> dict[str, object]:

    def measured(host: HostCheck) -> dict[str, Any]:
        times = {
            f"p{share}": percentile(host.writes, share / 100) if host.writes else None
            for share in (50, 99)
        }
        machine = {**asdict(host.machine), "memory": host.machine.memory or None}
        return {
            "name": host.name,
            **machine,
            "firewall": host.firewall.kind.value if host.firewall else None,
            "clock_ahead_seconds": host.clock_ahead,
            "synced_write_seconds": times,
        }

    return {
        "load": report.load.value,
        "hosts": [measured(host) for host in report.hosts],
        "links": [asdict(link) for link in report.links],
        "from_here": [asdict(link) for link in report.from_here],
        "findings": [finding_document(each) for each in report.findings],
    }
