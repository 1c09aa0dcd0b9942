"""`upkeep status`: shows what the maintenance has done, and what is due."""

import sys
from datetime import UTC, datetime

import click

from etcdpilot.console import maintenance as texts
from etcdpilot.console.invocation import (
    FILE,
    OUTPUT,
    Invocation,
    shared,
    without_waiting_for_stores,
)


@click.command()
@shared(FILE, OUTPUT)
@without_waiting_for_stores
def status(call: Invocation) -> None:
    """Show what was done, what failed, what is proposed, and what is due next. Exits with 1 if
    something needs a person."""
    from etcdpilot.planning.commands.maintenance import intervals
    from etcdpilot.workflows.upkeep.overview import overview_of

    chosen = call.select_cluster(needs_hosts=False)
    overview = overview_of(chosen.state)
    facts = (overview.record, overview.proposals, intervals(chosen.wanted), datetime.now(UTC))
    call.print_report(texts.record_document(*facts), texts.status_text(*facts))
    sys.exit(1 if overview.needs_person else 0)
