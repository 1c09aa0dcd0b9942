"""`pki request`: makes keys and requests for a CA outside etcdpilot."""

from __future__ import annotations

import asyncio
import json
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console.selecting import SelectedCluster, select_cluster, with_file, with_output
from etcdpilot.console.suggestions import completed
from etcdpilot.console.text import clean
from etcdpilot.files.writing import write_private
from etcdpilot.model.errors import SpecError
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.lock import locked

if TYPE_CHECKING:
    from etcdpilot.model.cluster import ClusterSpec
    from etcdpilot.workflows.certificate_requests import SigningRequest


PATH = click.Path(path_type=Path)


@click.command()
@click.argument("names", nargs=-1, metavar="[NAME]...")
@with_file
@with_output
@click.option("--out", type=PATH, metavar="DIR", help="Copy the requests to this directory.")
def request(
    names: tuple[str, ...], file: str | None, state: str | None, output: str, out: Path | None
) -> None:
    """Create keys, and certificate requests for an authority outside etcdpilot.

    The keys stay in the state directory. NAME is a member that needs new keys and requests, or
    `operator` for etcdpilot's own client certificate.
    """
    from etcdpilot.workflows.certificate_requests import make_requests

    chosen = select_cluster(file, state)
    with locked(StateFolder(chosen.state), "pki request", datetime.now(UTC)) as held:
        made = make_requests(asyncio.run(with_present_addresses(chosen, held)), held, names)
    if out is not None:
        made = tuple(copy_request(each, out) for each in made)
    click.echo(requests_as_json(made) if output == "json" else completed(requests_as_text(made)))


async def with_present_addresses(chosen: SelectedCluster, held: LockedState) -> ClusterSpec:
    """The cluster with the present addresses of its members."""
    from etcdpilot.workflows import opening

    async with opening.open_cluster(chosen.wanted, held, chosen.warnings) as context:
        held.keep_assumed()
        return context.wanted


def copy_request(made: SigningRequest, folder: Path) -> SigningRequest:
    from dataclasses import replace

    to = folder / made.path.name
    try:
        folder.mkdir(parents=True, exist_ok=True)
        write_private(to, made.path.read_bytes(), 0o644)
    except OSError as error:
        raise SpecError(f"{to} cannot be written.", why=f"{error.strerror}.") from None
    return replace(made, path=to)


def requests_as_text(made: tuple[SigningRequest, ...]) -> str:
    if not made:
        return "No request is waiting for a signature. To request new certificates for a member:  etcdpilot pki request NAME"
    lines = [
        f"{clean(str(each.path))}  {clean(each.spec.common_name)}"
        + (f" for {clean(', '.join(each.spec.hosts))}" if each.spec.hosts else ", a client")
        + (f"  ({clean(each.why)})" if each.why else "  (already waiting)")
        for each in made
    ]
    after = "Have the requests signed, then import the certificates:\n    etcdpilot pki import --ca CA.crt FILES…"
    return "\n".join([*lines, "", after])


def requests_as_json(made: tuple[SigningRequest, ...]) -> str:
    rows = [
        {
            "name": each.name,
            "path": str(each.path),
            "common_name": each.spec.common_name,
            "hosts": list(each.spec.hosts),
            "usages": list(each.spec.extended_usages),
            "made": each.why or None,
        }
        for each in made
    ]
    return json.dumps({"requests": rows}, indent=2)
