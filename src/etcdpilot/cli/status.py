"""`status`: shows the state of every member."""

import sys

import click

from etcdpilot.console.findings import status_output
from etcdpilot.console.selecting.cluster_queries import judge_status, run_check
from etcdpilot.console.selecting.invocation import (
    ENDPOINTS,
    FILE,
    OUTPUT,
    Invocation,
    shared,
    without_waiting_for_stores,
)
from etcdpilot.console.shown_advice import say
from etcdpilot.model.advice import Advice
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.status import Status
from etcdpilot.workflows.context.cluster import Cluster, lacks_state


@click.command()
@shared(FILE, OUTPUT, ENDPOINTS)
@without_waiting_for_stores
def status(call: Invocation) -> None:
    """Show the state of every member. If something is wrong, also the first finding of `doctor`.
    Exits with 1 if the cluster is not healthy. Changes nothing."""
    chosen, is_shown = call.choose_cluster(), False

    def show_members(found: Status) -> None:
        """Only once. A diagnosis can take some seconds, and nobody shall wait for it."""
        nonlocal is_shown
        if not call.wants_json and not is_shown:
            say(status_output.members_text(found))
        is_shown = True

    found = run_check(judge_status(chosen, show_members))
    if call.wants_json:
        from etcdpilot.console import documents

        click.echo(documents.dump(documents.status_document(found)))
    else:
        show_members(found)
        say_what_to_do(found, chosen)
    sys.exit(1 if found.is_bad else 0)


def say_what_to_do(found: Status, chosen: Cluster) -> None:
    from etcdpilot.workflows.doctor.record_probes import rotation_to_finish

    reminders: Advice = status_output.reminders_text(found)
    if is_without_state(found, chosen):
        from etcdpilot.workflows.context.missing_files import missing_state_text

        inputs = found.diagnosis.inputs if found.diagnosis else None
        is_next_step = inputs is not None and bool(inputs.observed.reachable)
        reminders = "" if is_next_step else missing_state_text(chosen)
    for text in filter(None, (status_output.findings_text(found), reminders)):
        say(text)
    if chosen.owns_configuration and (rotation := rotation_to_finish(chosen.state)):
        say("! " + rotation.reminder)


def is_without_state(found: Status, chosen: Cluster) -> bool:
    """Tell whether something listens at the members' addresses, and this machine has no records."""
    if found.is_missing or not found.is_bad or not chosen.wanted.abilities.uses_ssh:
        return False
    try:
        return lacks_state(chosen.wanted, chosen.state)
    except EtcdpilotError:  # the findings report a state that cannot be read
        return False
