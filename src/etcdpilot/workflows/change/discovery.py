"""Gets the token of a first start with discovery, and registers the members with the service."""

import asyncio
import secrets
from collections.abc import Callable
from copy import replace
from urllib.parse import urlsplit

from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.v2 import discovery_tokens
from etcdpilot.libs.identifiers import as_hex, member_id
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec, Discovery, MemberSpec
from etcdpilot.model.spec.discovered_members import (
    ResolvedBootstrap,
    of_file,
    runs_discovery_itself,
)

Keep = Callable[[ResolvedBootstrap], None]


async def settle_discovery(
    wanted: ClusterSpec, before: ResolvedBootstrap | None, keep: Keep
) -> tuple[ResolvedBootstrap, tuple[str, ...]]:
    """Get or create the discovery token for a first start. Return the bootstrap, and warnings.

    `before` is the result of an interrupted run, and `keep` records each new result. Raises Refused
    if etcd would fail, or if the token is for another number of members.
    """
    assert isinstance(wanted.bootstrap, Discovery)
    settings = of_file(wanted)
    resolved = before if before and before.of == settings else ResolvedBootstrap(settings)
    if wanted.bootstrap.endpoints:
        return await settle_v3(wanted, wanted.bootstrap, resolved, keep)
    return await settle_v2(wanted, wanted.bootstrap, resolved, keep)


async def settle_v2(
    wanted: ClusterSpec, settings: Discovery, resolved: ResolvedBootstrap, keep: Keep
) -> tuple[ResolvedBootstrap, tuple[str, ...]]:
    """Create a v2 discovery URL if there is none yet, and check that it fits these members.

    If the service cannot be reached for that check, a warning is returned instead.
    """
    url, cacert = settings.url, settings.cacert or None
    if not resolved.url:
        token_url = url if is_token(url) else await new_token(url, len(wanted.members), cacert)
        resolved = replace(resolved, url=token_url)
        keep(resolved)
    try:
        registration = await discovery_tokens.registered_v2(resolved.url, cacert)
    except OSError as error:
        return resolved, (
            f"{resolved.url} cannot be reached from this machine ({error}), so etcdpilot did not check it",
        )
    require_room(wanted, resolved.url, registration)
    return list_members(wanted, resolved, registration, keep)


def list_members(
    wanted: ClusterSpec,
    resolved: ResolvedBootstrap,
    registration: discovery_tokens.Registered,
    keep: Keep,
) -> tuple[ResolvedBootstrap, tuple[str, ...]]:
    """Switch to a static member list if an interrupted run has registered some members already.

    They could not start with the token again (`duplicate id`). The cluster ID stays the same,
    because etcd computes it from the token and the peer URLs.
    """
    ids = dict(registration.members)
    before = [
        member.name for member in wanted.members if member_id_for(member, resolved.url) in ids
    ]
    if not before:
        return resolved, ()
    resolved = replace(resolved, listed=True)
    keep(resolved)
    reason = (
        f"{listed(tuple(before))} registered with the discovery service in an interrupted run. etcdpilot now starts all "
        "members without this service"
    )
    return resolved, (reason,)


def is_token(url: str) -> bool:
    """Tell whether a URL is a discovery token, and not a service that creates tokens."""
    path = urlsplit(url).path.rstrip("/")
    return path not in ("", "/new", "/v2/keys", "/v2/keys/discovery", "/v2/keys/_etcd/registry")


async def new_token(url: str, size: int, cacert: str | None) -> str:
    """Create a v2 discovery token for `size` members at this service, and return its URL."""
    bare = url.rstrip("/")
    if "/v2/keys" in bare:
        return await discovery_tokens.new_in_v2_keys(bare, size, cacert)
    return await discovery_tokens.new_at_service(bare.removesuffix("/new"), size, cacert)


async def settle_v3(
    wanted: ClusterSpec, settings: Discovery, resolved: ResolvedBootstrap, keep: Keep
) -> tuple[ResolvedBootstrap, tuple[str, ...]]:
    """Create or check a v3 discovery token, and register the members if etcd cannot do so."""
    if not resolved.token:
        itself = runs_discovery_itself(wanted)
        resolved = replace(
            resolved, token=settings.token or secrets.token_hex(16), listed=not itself
        )
        keep(resolved)
    tls = discovery_tokens.credentials(
        settings.endpoints, settings.cacert, settings.cert, settings.key
    )
    async with CoreClient(settings.endpoints, tls) as client:
        if not settings.token:
            await discovery_tokens.write_size(client, resolved.token, len(wanted.members))
        registration = await discovery_tokens.registered(client, resolved.token)
        require_room(wanted, resolved.token, registration)
        if not resolved.listed:
            return resolved, ()
        await join_all(client, wanted, resolved.token)
    why = why_etcd_cannot_discover(settings, wanted)
    warning = f"{why}, so etcdpilot registers the members and lists them in their configuration"
    return resolved, (warning,)


def why_etcd_cannot_discover(settings: Discovery, wanted: ClusterSpec) -> str:
    """Say why the members cannot register with the discovery service themselves."""
    if settings.cacert or settings.cert:
        return "the certificates for the discovery service are only on this machine"
    return f"etcd {wanted.version} does not support this discovery protocol"


async def join_all(client: CoreClient, wanted: ClusterSpec, token: str) -> None:
    """Register all members of the cluster file with the discovery service."""
    joining = [
        discovery_tokens.join(client, token, member_id_for(each, token), registration_value(each))
        for each in wanted.members
    ]
    async with asyncio.timeout(30):
        await asyncio.gather(*joining)


def member_id_for(member: MemberSpec, token: str) -> str:
    """Compute the hexadecimal ID that etcd gives this member with this cluster token."""
    return as_hex(member_id(member.advertise_peer_urls, token))


def registration_value(member: MemberSpec) -> str:
    """Return what a member registers with the discovery service: `name=peer URL` pairs."""
    return ",".join(f"{member.name}={url}" for url in member.advertise_peer_urls)


def require_room(
    wanted: ClusterSpec, token: str, registration: discovery_tokens.Registered
) -> None:
    """Raise Refused if the token is for another number of members, or if strangers use it.

    etcd 3.4 and 3.5 would turn surplus members into proxies.
    """
    if registration.size != len(wanted.members):
        size = registration.size
        if size > len(wanted.members):
            why = "The cluster would wait for the missing members and never start."
            remedy = Remedy(
                f"Create a token for {len(wanted.members)} members, and write it into the cluster file:",
                Command("discovery new --help"),
            )
        else:
            why = "The additional members could not join."
            remedy = Remedy(
                f"Start with {size} members in the cluster file. When the cluster runs, add each further "
                "member:",
                Command("member add NAME HOST"),
            )
        raise Refused(
            f"The discovery token is for {size} members, but the cluster file has {len(wanted.members)}.",
            why=why,
            remedy=remedy,
            code="REF-021",
        )
    own = {member_id_for(member, token) for member in wanted.members}
    if any(each not in own for each, _ in registration.members):
        raise discovery_tokens.full(token, registration)
