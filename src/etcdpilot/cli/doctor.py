"""`doctor`: finds out what is wrong with a cluster, and what to do."""

import asyncio
import sys
from pathlib import Path

import click

from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.cluster_queries import find_diagnosis
from etcdpilot.console.selecting.invocation import (
    ENDPOINTS,
    FILE,
    OUTPUT,
    Invocation,
    shared,
    without_waiting_for_stores,
)
from etcdpilot.console.shown_advice import say
from etcdpilot.model.errors import SpecError


@click.command()
@shared(FILE, OUTPUT)
@flag("--watch", help="Check every few seconds, and show new and resolved findings.")
@flag(
    "--details",
    help="In an outage, also print the five questions, all findings and what was not checked. "
    "Add command lines and longer logs.",
)
@click.option(
    "--out",
    "report",
    metavar="FILE",
    type=click.Path(dir_okay=False, writable=True, path_type=Path),
    help="Also write a report to attach to a ticket: FILE.html or FILE.md. It has no values or secrets. --deep names keys.",
)
@flag(
    "--compare-data",
    help="Compare the keys of all members even if the database is large. Can take minutes, but blocks no writes.",
)
@flag(
    "--deep",
    help="Also test reading and writing, compare the data of all members, and read all keys: "
    "what fills the database, leaked leases, and Kubernetes objects that "
    "cannot be decoded. Writes and deletes one key, renews a lease at each member, and hashes the "
    "newest backup. Can take minutes.",
)
@shared(ENDPOINTS)
@without_waiting_for_stores
def doctor(
    call: Invocation,
    watch: bool,
    details: bool,
    report: Path | None,
    compare_data: bool,
    deep: bool,
) -> None:
    """Find out what is wrong with a cluster, why, and what to do. Changes nothing.

    Works with every etcd cluster. Without a cluster file, pass --host or --endpoints, except on a
    machine that has a member. Exits with 1 if a finding has the severity `error` or `critical`."""
    from etcdpilot.console.findings import diagnosis_output

    if report is not None and report.suffix not in (".html", ".md"):
        raise SpecError(f"{report} must end with .html or .md.")
    if watch and (compare_data or deep):
        raise SpecError(
            f"--watch and {'--deep' if deep else '--compare-data'} cannot be combined.",
            why="Each check would read all keys from every member.",
        )
    diagnose = find_diagnosis(call, compare_data=compare_data, deep=deep, with_problems=True)
    if watch:
        asyncio.run(diagnosis_output.watch(diagnose, as_json=call.wants_json, details=details))
    diagnosis = asyncio.run(diagnose(None))
    if report is not None:
        from etcdpilot.console.findings.diagnosis_report import write_report

        write_report(diagnosis, report)
    if call.wants_json:
        from etcdpilot.console.documents import dump
        from etcdpilot.console.findings.diagnosis_json import diagnosis_document

        click.echo(dump(diagnosis_document(diagnosis)))
    else:
        say(diagnosis_output.diagnosis_text(diagnosis, details=details))
    sys.exit(1 if diagnosis.is_bad else 0)
