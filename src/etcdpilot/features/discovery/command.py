"""The commands for discovery."""

import asyncio
from pathlib import Path

import click

from etcdpilot.console.groups import Verbs
from etcdpilot.console.selecting.invocation import DRY_RUN, OUTPUT, Invocation, shared
from etcdpilot.console.shown_advice import say
from etcdpilot.console.text import clean
from etcdpilot.model.addresses import MemberUrl, bracketed
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import SpecError
from etcdpilot.workflows.context.dry_run import end_if_dry


@click.group(cls=Verbs)
def discovery() -> None:
    """Run a discovery service, or create tokens to start new clusters."""


@discovery.command()
@click.option(
    "--listen", default="127.0.0.1:2381", show_default=True, help="ADDRESS:PORT to listen on."
)
@click.option("--data", help="File for the tokens.  [default: ./discovery.sqlite3]")
@click.option("--tls-cert", "cert", default="", help="Certificate, to serve over TLS.")
@click.option("--tls-key", "key", default="", help="Key of the certificate.")
@click.option(
    "--public",
    default="",
    help="URL at which members reach the service, if it is not the address of --listen.",
)
@click.option(
    "--forget-days",
    default=30.0,
    show_default=True,
    help="Delete tokens that were not used for this many days.",
)
@click.option(
    "--poll-seconds", default=60.0, hidden=True
)  # how long a member is kept waiting; tests shorten it
@shared(OUTPUT)
def serve(
    call: Invocation,
    listen: str,
    data: str | None,
    cert: str,
    key: str,
    public: str,
    forget_days: float,
    poll_seconds: float,
) -> None:
    """Serve the v2 discovery protocol. etcd 3.6 is the last release that supports it."""
    from etcdpilot.features.discovery import service

    if bool(cert) != bool(key):
        raise SpecError(
            "--tls-cert and --tls-key must be used together.", remedy="Pass both, or neither."
        )
    host, port = address(listen)
    if not public and host in ("0.0.0.0", "::"):
        raise SpecError(
            f"Members cannot connect to {host}.",
            why="A token is a URL, which every member must be able to open.",
            remedy=f"Pass the address of this machine, such as --public http://discovery.example.com:{port}",
        )
    place = Path(data or "discovery.sqlite3").absolute()
    settings = service.DiscoverySettings(
        host, port, place, cert, key, public, forget_days, poll_seconds
    )

    def say_where() -> None:
        call.print_result(
            {"url": settings.base, "data": place},
            f"Discovery service: {settings.base}    tokens are stored in {place}",
        )
        say(
            "To create a token for three members: "
            + Command.shell("curl {}/new?size=3", settings.base)
        )

    asyncio.run(service.serve(settings, say_where))


@discovery.command()
@click.option(
    "--members",
    "size",
    type=click.IntRange(1, 64),
    default=3,
    show_default=True,
    help="Number of members.",
)
@click.option("--url", help="Create the token at this discovery service.")
@click.option(
    "--v2",
    "v2_keys",
    help="URL of a key directory in an etcd with the v2 API. The token is created there.",
)
@click.option(
    "--endpoints",
    help="Client URLs of an etcd that keeps the token, for members of etcd 3.6 or newer.",
)
@click.option("--cacert", help="CA certificate to verify the service or etcd.")
@click.option("--cert", help="Client certificate for --endpoints.")
@click.option("--key", help="Key of the client certificate.")
@shared(OUTPUT, DRY_RUN)
def new(
    call: Invocation,
    size: int,
    url: str | None,
    v2_keys: str | None,
    endpoints: str | None,
    cacert: str | None,
    cert: str | None,
    key: str | None,
) -> None:
    """Create a token, and print the options for etcd."""
    from etcdpilot.etcd.v2 import discovery_tokens

    asked = [each for each in (url, v2_keys, endpoints) if each]
    if len(asked) != 1:
        raise SpecError(
            "etcdpilot needs exactly one place for the token.",
            remedy="Pass one of --url, --v2 or --endpoints.",
        )
    end_if_dry(f"Would create a token for a cluster of {size}.")
    if url or v2_keys:
        create = discovery_tokens.new_at_service if url else discovery_tokens.new_in_v2_keys
        made = asyncio.run(create(asked[0], size, cacert))
        call.print_result({"discovery": made}, clean(made))
    else:
        places = tuple(each.strip() for each in (endpoints or "").split(","))
        token = asyncio.run(discovery_tokens.new_in_etcd(places, size, cacert, cert, key))
        call.print_result(
            {"discovery_token": token, "discovery_endpoints": places},
            f"--discovery-token={token} --discovery-endpoints={','.join(places)}",
        )


def address(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    try:
        parsed = MemberUrl.parse(f"http://{bracketed(host.strip('[]') or '127.0.0.1')}:{port}")
    except ValueError as error:
        raise SpecError(
            f"{text} is not an address with a port.",
            remedy="Write it as 127.0.0.1:2381 or [::1]:2381.",
        ) from error
    return parsed.host, parsed.port
