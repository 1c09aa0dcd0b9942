"""`pki status`: lists the certificates of a cluster and their problems."""

import asyncio
import sys

import click

from etcdpilot.console.results.certificate_output import report_document, report_text
from etcdpilot.console.selecting.endpoint_selection import opened
from etcdpilot.console.selecting.invocation import ENDPOINTS, FILE, OUTPUT, Invocation, shared
from etcdpilot.etcd.call_errors import Unavailable
from etcdpilot.model.reports.certificate_rows import CertificateReport
from etcdpilot.workflows.context.cluster import Cluster


@click.command()
@shared(FILE, OUTPUT, ENDPOINTS)
def status(call: Invocation) -> None:
    """List all certificates of members, CAs and consumers: purpose, names, expiry and problems.

    With --endpoints, list the certificates that the members show, and their files on this machine.

    Exits with 1 if one has a problem or expires within 30 days, or if a rotation is unfinished.
    """
    found = asyncio.run(make_report(call.choose_cluster()))
    call.print_report(report_document(found), report_text(found))
    sys.exit(1 if found.is_due else 0)


async def make_report(chosen: Cluster) -> CertificateReport:
    from etcdpilot.workflows.context.expiry import report_without_members
    from etcdpilot.workflows.pki import certificate_commands

    try:
        async with opened(chosen) as context:
            return await certificate_commands.report(context)
    except Unavailable:
        if chosen.access:
            found = await report_without_members(chosen.config, chosen.name)
            if found.is_due:
                return found
        raise
