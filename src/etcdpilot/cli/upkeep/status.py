"""`upkeep status`: shows what the maintenance has done, and what is due."""

import sys
from datetime import UTC, datetime

import click

from etcdpilot.console.results import maintenance_output
from etcdpilot.console.selecting.invocation import (
    FILE,
    OUTPUT,
    Invocation,
    shared,
    without_waiting_for_stores,
)
from etcdpilot.planning.commands.maintenance_tasks import intervals


@click.command()
@shared(FILE, OUTPUT)
@without_waiting_for_stores
def status(call: Invocation) -> None:
    """Show what was done, which problems are open, and what is due next. Exits with 1 if an error
    or a proposal needs a person, but not for a warning."""
    from etcdpilot.workflows.upkeep.current_problems import current_overview

    chosen = call.select_cluster(needs_hosts=False)
    every, now = intervals(chosen.wanted), datetime.now(UTC)
    overview = current_overview(chosen, now)
    facts = (overview.record, overview.proposals, every, now, overview.accepted)
    call.print_report(
        maintenance_output.record_document(*facts), maintenance_output.status_text(*facts)
    )
    sys.exit(1 if overview.needs_person else 0)
