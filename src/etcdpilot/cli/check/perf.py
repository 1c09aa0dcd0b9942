"""`etcdpilot check perf`: how fast a running cluster is."""

from __future__ import annotations

import asyncio
import sys
from typing import TYPE_CHECKING, Any

import click

from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.endpoint_selection import opened
from etcdpilot.console.selecting.invocation import (
    DRY_RUN,
    ENDPOINTS_ONLY,
    FILE,
    OUTPUT,
    Invocation,
    shared,
)
from etcdpilot.console.text import clean, columns, mark
from etcdpilot.model.reports.hardware import Load
from etcdpilot.model.units import milliseconds, size
from etcdpilot.workflows.context.dry_run import end_if_dry

if TYPE_CHECKING:
    from etcdpilot.model.reports.performance_limits import Performance, Times


@click.command()
@click.option(
    "--load",
    type=click.Choice(("small", "medium")),
    default="small",
    show_default=True,
    help="How much to write: 150 or 1000 keys of 1 KiB per second.",
)
@click.option(
    "--seconds",
    type=click.IntRange(3, 600),
    default=10,
    show_default=True,
    help="How long to measure.",
)
@flag("--busy", help="Measure even if the cluster is busy or writes slow down.")
@shared(FILE, ENDPOINTS_ONLY, OUTPUT, DRY_RUN)
def perf(call: Invocation, load: str, seconds: int, busy: bool) -> None:
    """Measure how fast a cluster writes keys, reads them, and sends events to watches.

    Like `etcdctl check perf`, with percentiles. Does not start on a busy cluster, and
    stops if writes become slow. Deletes its keys at the end. Exits with 1 if the cluster is too
    slow for the load.
    """
    from etcdpilot.model.reports.performance_limits import RATES
    from etcdpilot.workflows.doctor.performance_check import measure_performance

    chosen = call.choose_cluster()
    end_if_dry(f"Would write {RATES[Load(load)]} temporary keys per second for {seconds} s.")

    async def run() -> Performance:
        async with opened(chosen) as context:
            client = context.connection.client()
            return await measure_performance(client, RATES[Load(load)], seconds, may_disturb=busy)

    found = asyncio.run(run())
    call.print_report(as_document(found), as_text(found, load))
    sys.exit(1 if found.problems else 0)


def as_text(found: Performance, load: str) -> str:
    rows = [
        (
            name,
            *(milliseconds(times.at(share)) for share in (0.5, 0.9, 0.99)),
            milliseconds(times.slowest),
        )
        for name, times in (("write", found.put), ("read", found.get), ("watch", found.watch))
    ]
    others = "" if found.others is None else f"; other clients wrote {found.others:.0f} per second"
    lines = [
        f"{found.reached:.0f} writes per second for {found.seconds:.0f} s{others}",
        "",
        columns(("", "p50", "p90", "p99", "slowest"), rows),
        "",
    ]
    lines += [f"{mark(False)} {clean(problem)}" for problem in found.problems]
    if not found.problems:
        lines.append(f"{mark(True)} The cluster is fast enough for a {load} load.")
    if found.own_limit:
        lines.append("This machine was too slow to send more. Measure from a faster one.")
    lines.append(
        f"The test keys were deleted. {size(found.written)} of old values stay in the history until the next "
        "compaction."
    )
    return "\n".join(lines)


def as_document(found: Performance) -> dict[str, object]:

    def document(times: Times) -> dict[str, Any]:
        return {
            "count": len(times.values),
            "p50": times.at(0.5),
            "p90": times.at(0.9),
            "p99": times.at(0.99),
            "slowest": times.slowest,
            "deviation": times.deviation,
        }

    return {
        "wanted_writes_per_second": found.wanted,
        "writes_per_second": found.reached,
        "writes_per_second_of_others": found.others,
        "seconds": found.seconds,
        "write_seconds": document(found.put),
        "read_seconds": document(found.get),
        "watch_seconds": document(found.watch),
        "limited_by_this_machine": found.own_limit,
        "problems": list(found.problems),
    }
