"""`pki import`: takes certificates that a CA outside etcdpilot has signed."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console.documents import fields_of
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.text import clean
from etcdpilot.files.permissions import require_trusted
from etcdpilot.files.user_files import is_stream, read_pem
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.sentences import listed
from etcdpilot.workflows.context.dry_run import end_if_dry

if TYPE_CHECKING:
    from etcdpilot.workflows.pki.certificate_requests import ImportedCertificates

PATH = click.Path(path_type=Path)


@click.command("import")
@click.argument("files", nargs=-1, type=PATH, metavar="[FILE]...")
@shared(FILE, OUTPUT, DRY_RUN)
@click.option(
    "--ca",
    type=PATH,
    help="Certificate of the CA that signed the certificates. This can be an intermediate CA.",
)
@click.option(
    "--peer-ca",
    type=PATH,
    help="The same for peer certificates, if another CA signed them.",
)
def import_(
    call: Invocation, files: tuple[Path, ...], ca: Path | None, peer_ca: Path | None
) -> None:
    """Import certificates that a CA outside etcdpilot signed. If one of them has a problem,
    all of them are rejected.

    FILE contains one or more certificates, and intermediates if there are any. Each certificate is
    assigned to the member that has its key.
    """
    from etcdpilot.workflows.pki.certificate_requests import import_signed

    if not files and ca is None and peer_ca is None:
        raise click.UsageError("Missing argument: signed certificate files, or --ca FILE.")
    chosen, texts = call.select_cluster(), [(str(path), read(path)) for path in files]
    trusted = [read(path) if path else None for path in (ca, peer_ca)]
    end_if_dry(f"Would check and import {', '.join(str(x) for x in (*files, ca, peer_ca) if x)}.")
    taken = asyncio.run(import_signed(chosen, texts, trusted[0], trusted[1]))
    call.print_report(import_as_document(taken), import_as_text(taken))


def read(path: Path) -> bytes:
    """The certificates of a file. Raises Refused if other users can change it, because certificates
    decide who may use the cluster."""
    try:
        if not is_stream(path):
            require_trusted(path, "The certificate file", there=True)
        return read_pem(path)
    except OSError as error:
        raise SpecError(f"{path} cannot be read.", why=f"{error.strerror}.") from None


def import_as_text(taken: ImportedCertificates) -> Remedy:
    lines = [f"! {Path(each.where).stem} {each.what}. {each.why}" for each in taken.warnings]
    trusted = [*(f"the certificate of {name}" for name in taken.names), *taken.authorities]
    lines.append(f"Imported: {', '.join(trusted)}.")
    if taken.missing:
        lines.append(f"Still missing: {', '.join(taken.missing)}.")
    told = Remedy(*map(clean, lines))
    if taken.unusable:
        return Remedy(
            told,
            clean(
                f"Certificates of {listed(taken.unusable)} still cannot be used. Have these requests signed too:"
            ),
            Command("pki request {}", taken.unusable),
        )
    if taken.missing:
        return told
    if taken.future:
        return Remedy(
            told, clean(f"Now repeat the command that adds {listed(taken.future)} to the cluster.")
        )
    return Remedy(
        told,
        "Nothing is missing. Repeat the command that needed them, or install them:",
        Command("apply"),
    )


def import_as_document(taken: ImportedCertificates) -> dict[str, object]:
    return {
        "imported": list(taken.names),
        **fields_of(taken, "authorities", "missing", "unusable"),
        "warnings": [
            {"rule": each.rule, "name": Path(each.where).stem, "what": each.what, "why": each.why}
            for each in taken.warnings
        ],
    }
