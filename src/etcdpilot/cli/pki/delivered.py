"""`pki delivered`: records that a client uses its renewed certificate."""

from pathlib import Path

import click

from etcdpilot.console.documents import fields_of
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.selecting.shared_options import CLIENT_FOLDER
from etcdpilot.console.text import marked
from etcdpilot.model.advice import Remedy


@click.command()
@click.argument("name")
@shared(FILE, OUTPUT, DRY_RUN)
@CLIENT_FOLDER
@click.option(
    "--fingerprint",
    default="",
    metavar="HEX",
    help="Beginning of the SHA-256 fingerprint of the certificate that the client has.  [default: the newest]",
)
@flag(
    "--in-place",
    help="The client reads these very files and reloads them, so later renewals need no confirmation.",
)
def delivered(
    call: Invocation, name: str, out: Path | None, fingerprint: str, in_place: bool
) -> None:
    """Confirm that a client uses its renewed certificate.

    Until then, `pki status`, `doctor` and `upkeep` watch the expiry of the former one.
    """
    from etcdpilot.workflows.pki.deliveries import confirm_delivery, delivery_steps

    digits = fingerprint.replace(":", "").lower()
    client = confirm_delivery(call.select_cluster(), name, out, digits, in_place=in_place)
    used = client.copies[0]
    text = Remedy(
        marked(
            True,
            f"Recorded: {client.name} uses the certificate that is valid until {used.not_after:%Y-%m-%d}.",
        ),
        "Later renewals need no confirmation." if client.in_place else "",
    )
    if client.former:
        text = Remedy(text, "It was renewed again since then.", delivery_steps([client]))
    document = {
        **fields_of(client, "name", "directory", "in_place"),
        "fingerprint": used.fingerprint,
        "not_after": used.not_after.isoformat(),
        "is_newest": not client.former,
    }
    call.print_report(document, text)
