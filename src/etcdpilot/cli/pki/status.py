"""`pki status`: lists the certificates of a cluster and their problems."""

from __future__ import annotations

import asyncio
import sys
from typing import TYPE_CHECKING

import click

from etcdpilot.console.endpoints import ExternalCluster, choose_cluster, opened, with_endpoints
from etcdpilot.console.selecting import SelectedCluster, with_file, with_output
from etcdpilot.console.suggestions import completed

if TYPE_CHECKING:
    from etcdpilot.model.certificate_rows import CertificateReport


@click.command()
@with_file
@with_output
@with_endpoints
def status(file: str | None, state: str | None, output: str, external: ExternalCluster) -> None:
    """List all certificates on this machine and the hosts: purpose, names, expiry and problems.

    With --endpoints, list the certificates that the members show.

    Exits with 1 if one has a problem or expires within 30 days, or if a rotation is unfinished.
    """
    from etcdpilot.console.certificates import report_document, report_text

    found = asyncio.run(make_report(choose_cluster(file, state, external), external))
    click.echo(report_document(found) if output == "json" else completed(report_text(found)))
    sys.exit(1 if found.is_due else 0)


async def make_report(
    chosen: SelectedCluster | ExternalCluster, external: ExternalCluster
) -> CertificateReport:
    from etcdpilot.workflows import certificates

    async with opened(chosen, external) as context:
        return await certificates.report(context)
