"""`upkeep accept`: live with a warning."""

import click

from etcdpilot.console.groups import flag
from etcdpilot.console.results import maintenance_output
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared


@click.command()
@shared(FILE, OUTPUT, DRY_RUN)
@click.argument("words", metavar="WARNING...", nargs=-1, required=True)
@click.option("--reason", default="", metavar="TEXT", help="Why; `upkeep status` shows it.")
@flag("--always", help="Also accept all later warnings with the same code.")
@flag("--undo", help="Take the acceptance back.")
def accept(call: Invocation, words: tuple[str, ...], reason: str, always: bool, undo: bool) -> None:
    """Accept a warning for good, so that no message or alert reports it.

    WARNING is a name that `upkeep status` shows, such as `HOST-007 etcd-1`. A code alone accepts
    all open warnings with that code. A warning that becomes an error is reported again.
    """
    from etcdpilot.workflows.upkeep.acceptance import accept_warnings, take_back

    root, name = call.select_cluster(needs_hosts=False).state, " ".join(words)
    if undo:
        warnings = take_back(root, name)
    else:
        warnings = accept_warnings(root, name, reason, always=always)
    if always:  # so that the printed way to take it back covers the code too
        words = words[:1]
    document = {
        "accepted": not undo,
        "warnings": list(map(maintenance_output.acceptance_document, warnings)),
    }
    call.print_report(document, maintenance_output.acceptance_text(warnings, words, is_undone=undo))
