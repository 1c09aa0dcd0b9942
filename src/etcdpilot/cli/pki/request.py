"""`pki request`: makes keys and requests for a CA outside etcdpilot."""

from __future__ import annotations

import asyncio
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.clusterfile import fields
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.text import clean
from etcdpilot.files.atomic_writes import write_private
from etcdpilot.libs.durable_files import make_directory
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.workflows.context.dry_run import end_if_dry

if TYPE_CHECKING:
    from etcdpilot.workflows.pki.certificate_requests import SigningRequest


@click.command()
@click.argument("names", nargs=-1, metavar="[NAME]...")
@shared(FILE, OUTPUT, DRY_RUN)
@click.option(
    "--out",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="Copy the requests to this directory.",
)
@click.option(
    "--new-address",
    "addresses",
    multiple=True,
    metavar="NAME=HOST",
    help="Request certificates for a member that you will add on this host, or move to it. Can be repeated.",
)
def request(
    call: Invocation, names: tuple[str, ...], out: Path | None, addresses: tuple[str, ...]
) -> None:
    """Create keys, and certificate requests for a CA outside etcdpilot.

    The keys stay in the state directory. NAME is a member that needs new keys and requests, or
    `operator` for etcdpilot's own client certificate. Without NAME, it requests the certificates
    that are missing or expire soon.
    """
    from etcdpilot.workflows.pki.certificate_requests import request_certificates

    by_member, cluster = read_addresses(addresses), call.select_cluster()
    owners = ", ".join((*names, *by_member)) or "missing and expiring certificates"
    end_if_dry(f"Would create keys and signing requests for {owners}.")
    made = asyncio.run(request_certificates(cluster, names, by_member))
    if out is not None:
        made = tuple(copy_request(each, out) for each in made)
    call.print_report(requests_as_document(made), requests_as_text(made))


def read_addresses(arguments: tuple[str, ...]) -> dict[str, tuple[str, ...]]:
    by_member: dict[str, tuple[str, ...]] = {}
    for argument in arguments:
        name, equals, host = argument.partition("=")
        try:
            if not equals:
                raise ValueError("write NAME=HOST, such as etcd-3=10.0.1.13")
            by_member[name] = (*by_member.get(fields.name(name), ()), fields.certificate_name(host))
        except ValueError as error:
            raise click.BadParameter(f"{error}.", param_hint="--new-address") from None
    return by_member


def copy_request(made: SigningRequest, folder: Path) -> SigningRequest:
    to = folder / made.path.name
    try:
        make_directory(folder, 0o777)
        write_private(to, made.path.read_bytes(), 0o644)
    except OSError as error:
        raise SpecError(f"{to} cannot be written.", why=f"{error.strerror}.") from None
    return replace(made, path=to)


def requests_as_text(made: tuple[SigningRequest, ...]) -> Advice:
    if not made:
        return (
            "No request is waiting for a signature. To request new certificates for a member:  "
            + Command("pki request NAME")
        )
    lines = [
        f"{clean(str(each.path))}  {clean(each.spec.common_name)}"
        + (f" for {clean(', '.join(each.spec.hosts))}" if each.spec.hosts else ", a client")
        + (f"  ({clean(each.why)})" if each.why else "  (already waiting)")
        for each in made
    ]
    after = Remedy(
        "Have the requests signed, then import the certificates:",
        Command("pki import --ca CA.crt FILES…"),
    )
    return Remedy(*lines, "\n" + after)


def requests_as_document(made: tuple[SigningRequest, ...]) -> dict[str, object]:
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
    return {"requests": rows}
