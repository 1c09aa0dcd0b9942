"""`health`: tests reading and writing, and compares the data of all members."""

import sys

import click

from etcdpilot.console import documents
from etcdpilot.console.findings import status as looks
from etcdpilot.console.selecting.cluster_queries import look_at_health, run_check
from etcdpilot.console.selecting.invocation import (
    ENDPOINTS,
    FILE,
    OUTPUT,
    Invocation,
    shared,
    without_waiting_for_stores,
)


@click.command(hidden=True)  # `doctor --deep` does this too
@shared(FILE, OUTPUT, ENDPOINTS)
@without_waiting_for_stores
def health(call: Invocation) -> None:
    """Test reading and writing, and compare the data of all members. Exits with 1 if a test fails.

    It reads through each voter (linearizable), writes and deletes a key, and compares the keys of
    all members. It blocks no writes. From a database above 32 MiB, it reads every key from every
    member, which can take minutes."""
    found = run_check(look_at_health(call.choose_cluster(), call.external))
    call.print_report(documents.health_document(found), looks.health_text(found))
    sys.exit(0 if found.healthy else 1)
