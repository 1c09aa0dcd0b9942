"""`etcdpilot pki check`: checks certificates in files and of TLS servers."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from etcdpilot.console.documents import fields_of, finding_document
from etcdpilot.console.selecting.invocation import OUTPUT, Invocation, shared
from etcdpilot.console.shown_advice import shown
from etcdpilot.console.text import clean
from etcdpilot.files.user_files import read_pem
from etcdpilot.model.spec.certificates import name_text

if TYPE_CHECKING:
    from etcdpilot.model.reports.handshakes import Handshake
    from etcdpilot.observing.certificates.local_certificate_files import CheckedFile


@click.command()
@click.argument("files", nargs=-1, type=click.Path(path_type=Path))
@click.option(
    "--ca",
    "trusted",
    type=click.Path(path_type=Path),
    help="File with the CA certificates to trust.  [default: the CAs among FILES]",
)
@click.option(
    "--private-key",
    "key",
    type=click.Path(path_type=Path),
    help="The key of the certificate.  [default: the key file next to it]",
)
@click.option(
    "--purpose",
    type=click.Choice(["server", "peer", "client"]),
    help="What the certificate is for.  [default: guessed from the file name]",
)
@click.option(
    "--san",
    "hosts",
    multiple=True,
    help="A name or address that the certificate must cover. Can be repeated.",
)
@click.option(
    "--source",
    "sources",
    multiple=True,
    help="For a peer certificate: an address from which the member connects. Can be repeated.",
)
@click.option(
    "--connect",
    "urls",
    multiple=True,
    help="A server to check with a TLS handshake, such as https://10.0.1.10:2379.",
)
@click.option(
    "--cert", type=click.Path(path_type=Path), help="The client certificate for --connect."
)
@click.option("--cert-key", type=click.Path(path_type=Path), help="The key of --cert.")
@shared(OUTPUT)
def check(
    call: Invocation,
    files: tuple[Path, ...],
    urls: tuple[str, ...],
    cert: Path | None,
    cert_key: Path | None,
    **options: Any,
) -> None:
    """Check certificates in FILES, and TLS servers. Exits with 1 if something is wrong or expires
    within 30 days."""
    from etcdpilot.observing.certificates.local_certificate_files import (
        ExpectedCertificate,
        check_files,
    )

    expected = ExpectedCertificate(**options)
    checked = check_files(files, expected)
    trusted = expected.trusted
    handshakes = asyncio.run(connect_to_servers(urls, trusted, cert, cert_key)) if urls else []
    if not checked and not handshakes:
        raise click.UsageError("Missing argument: certificate files, or --connect URL.")
    call.print_report(as_document(checked, handshakes), as_text(checked, handshakes))
    if any(each.is_due for each in checked) or not all(each.accepted for each in handshakes):
        sys.exit(1)


async def connect_to_servers(
    urls: tuple[str, ...], trusted: Path | None, cert: Path | None, cert_key: Path | None
) -> list[Handshake]:
    from etcdpilot.observing.probes.handshake import ClientPair, HandshakeTarget, shake_hands

    if trusted is None:
        raise click.UsageError(
            "--connect needs --ca, the CA certificate that is expected to have signed the server's certificate."
        )
    if (cert is None) != (cert_key is None):
        raise click.UsageError("--cert and --cert-key must be used together.")
    identity = ClientPair(cert, cert_key) if cert and cert_key else None
    authorities = read_pem(trusted)
    return list(
        await asyncio.gather(
            *(shake_hands(HandshakeTarget(url, authorities, identity)) for url in urls)
        )
    )


def as_text(checked: list[CheckedFile], handshakes: list[Handshake]) -> str:
    lines = [line for each in checked for line in file_lines(each)]
    lines += [("✓ " if each.accepted else "✗ ") + clean(str(each)) for each in handshakes]
    return "\n".join(lines)


def file_lines(checked: CheckedFile) -> list[str]:
    lines = []
    for facts in checked.certificates:
        kind = "CA" if facts.is_ca else ", ".join(facts.extended_usages) or "leaf"
        lines.append(
            f"{checked.file}: {clean(name_text(facts.subject))} ({kind}), until {facts.not_after:%Y-%m-%d}"
        )
        lines += [f"    {clean(', '.join(facts.hosts))}"] if facts.hosts else []
    for finding in checked.findings:
        lines.append(f"  {finding.severity.value} {finding.rule} {clean(finding.what)}")
        lines += [f"      {clean(shown(part))}" for part in (finding.why, finding.remedy) if part]
    if not checked.is_signature_checked:
        lines.append("  Not checked: whether the right CA has signed it. Name the CA's file too.")
    return lines or [f"{checked.file}: no certificate in it"]


def as_document(checked: list[CheckedFile], handshakes: list[Handshake]) -> dict[str, object]:
    return {
        "files": [file_document(each) for each in checked],
        "listeners": [
            {"url": each.url, "outcome": each.outcome.name.lower(), "why": each.why}
            for each in handshakes
        ],
    }


def file_document(checked: CheckedFile) -> dict[str, Any]:
    return {
        "file": str(checked.file),
        "certificates": [
            {
                "subject": name_text(facts.subject),
                "issuer": name_text(facts.issuer),
                **fields_of(facts, "hosts", "is_ca", "extended_usages"),
                "key": f"{facts.key_algorithm}-{facts.key_size}",
                **fields_of(facts, "not_before", "not_after", "fingerprint"),
            }
            for facts in checked.certificates
        ],
        "signature_checked": checked.is_signature_checked,
        "findings": [finding_document(finding) for finding in checked.findings],
    }
