"""`pki forget`: drops the record of a retired client."""

from pathlib import Path

import click

from etcdpilot.console.documents import fields_of
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.selecting.shared_options import CLIENT_FOLDER
from etcdpilot.console.text import marked
from etcdpilot.model.advice import Command, Remedy


@click.command()
@click.argument("name")
@shared(FILE, OUTPUT, DRY_RUN)
@CLIENT_FOLDER
def forget(call: Invocation, name: str, out: Path | None) -> None:
    """Stop renewing and watching the certificate of a retired client.

    This deletes no file, and the client keeps its access. `pki revoke` locks it out.
    """
    from etcdpilot.workflows.pki.deliveries import forget_client

    client = forget_client(call.select_cluster(), name, out)
    ends = max(each.not_after for each in client.copies)
    text = Remedy(
        marked(True, f"{client.paths[0]} is no longer renewed or watched."),
        f"It is not revoked: it is valid until {ends:%Y-%m-%d}. To lock the client out:",
        Command("pki revoke {}", client.name),
        "If the client is needed after all, issue a new certificate:",
        client.renewal.plus("--force"),
    )
    call.print_report(fields_of(client, "name", "directory", "fingerprint", "not_after"), text)
