"""Gets the token of a first start with discovery, and registers the members with the service."""

import asyncio
import secrets
from collections.abc import Callable
from dataclasses import replace
from urllib.parse import urlsplit

from etcdpilot.etcd import discovery
from etcdpilot.etcd.client import CoreClient
from etcdpilot.libs.identifiers import as_hex, member_id
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.bootstrap import ResolvedBootstrap, of_file, runs_discovery_itself
from etcdpilot.model.spec.cluster import ClusterSpec, Discovery, MemberSpec

Keep = Callable[[ResolvedBootstrap], None]


async def settle_discovery(
    wanted: ClusterSpec, before: ResolvedBootstrap | None, keep: Keep
) -> tuple[ResolvedBootstrap, tuple[str, ...]]:
    """The bootstrap and warnings. Refused if etcd would fail, or if there are too many members.
    `before`: the result of an interrupted run."""
    assert isinstance(wanted.bootstrap, Discovery)
    settings = of_file(wanted)
    noted = before if before and before.of == settings else ResolvedBootstrap(settings)
    if wanted.bootstrap.endpoints:
        return await settle_v3(wanted, wanted.bootstrap, noted, keep)
    return await settle_v2(wanted, wanted.bootstrap, noted, keep)


async def settle_v2(
    wanted: ClusterSpec, settings: Discovery, noted: ResolvedBootstrap, keep: Keep
) -> tuple[ResolvedBootstrap, tuple[str, ...]]:
    url, cacert = settings.url, settings.cacert or None
    if not noted.url:
        made = url if is_token(url) else await new_token(url, len(wanted.members), cacert)
        noted = replace(noted, url=made)
        keep(noted)
    try:
        there = await discovery.registered_v2(noted.url, cacert)
    except OSError as error:
        return noted, (
            f"{noted.url} cannot be reached from this machine ({error}), so etcdpilot did not check it",
        )
    require_room(wanted, noted.url, there)
    return list_members(wanted, noted, there, keep)


def list_members(
    wanted: ClusterSpec, noted: ResolvedBootstrap, there: discovery.Registered, keep: Keep
) -> tuple[ResolvedBootstrap, tuple[str, ...]]:
    """List the members instead of using the token: those that registered in an interrupted run
    could not start again (`duplicate id`). The cluster ID stays the same, because etcd computes it
    from the token and the peer URLs."""
    ids = dict(there.members)
    before = [member.name for member in wanted.members if id_of(member, noted.url) in ids]
    if not before:
        return noted, ()
    noted = replace(noted, listed=True)
    keep(noted)
    reason = (
        f"{listed(tuple(before))} registered with the discovery service in an interrupted run. etcdpilot now starts all "
        "members without this service"
    )
    return noted, (reason,)


def is_token(url: str) -> bool:
    """Otherwise it is the address of a service or of a v2 directory, which creates tokens."""
    path = urlsplit(url).path.rstrip("/")
    return path not in ("", "/new", "/v2/keys", "/v2/keys/discovery", "/v2/keys/_etcd/registry")


async def new_token(url: str, size: int, cacert: str | None) -> str:
    bare = url.rstrip("/")
    if "/v2/keys" in bare:
        return await discovery.new_in_v2_keys(bare, size, cacert)
    return await discovery.new_at_service(bare.removesuffix("/new"), size, cacert)


async def settle_v3(
    wanted: ClusterSpec, settings: Discovery, noted: ResolvedBootstrap, keep: Keep
) -> tuple[ResolvedBootstrap, tuple[str, ...]]:
    if not noted.token:
        itself = runs_discovery_itself(wanted)
        noted = replace(noted, token=settings.token or secrets.token_hex(16), listed=not itself)
        keep(noted)
    tls = discovery.credentials(settings.endpoints, settings.cacert, settings.cert, settings.key)
    async with CoreClient(settings.endpoints, tls) as client:
        if not settings.token:
            await discovery.write_size(client, noted.token, len(wanted.members))
        there = await discovery.registered(client, noted.token)
        require_room(wanted, noted.token, there)
        if not noted.listed:
            return noted, ()
        await join_all(client, wanted, noted.token)
    return noted, (
        f"{why_not_itself(settings, wanted)}, so etcdpilot registers the members and lists them in their configuration",
    )


def why_not_itself(settings: Discovery, wanted: ClusterSpec) -> str:
    if settings.cacert or settings.cert:
        return "the certificates for the discovery service are only on this machine"
    return f"etcd {wanted.version} does not support this discovery protocol"


async def join_all(client: CoreClient, wanted: ClusterSpec, token: str) -> None:
    joining = [
        discovery.join(client, token, id_of(each, token), value_of(each)) for each in wanted.members
    ]
    async with asyncio.timeout(30):
        await asyncio.gather(*joining)


def id_of(member: MemberSpec, token: str) -> str:
    return as_hex(member_id(member.advertise_peer_urls, token))


def value_of(member: MemberSpec) -> str:
    return ",".join(f"{member.name}={url}" for url in member.advertise_peer_urls)


def require_room(wanted: ClusterSpec, token: str, there: discovery.Registered) -> None:
    """Refused if there are too many members, which etcd 3.4 and 3.5 would turn into proxies, or if
    other members use the token."""
    if there.size != len(wanted.members):
        few = there.size > len(wanted.members)
        raise Refused(
            f"The discovery token is for {there.size} members, but the cluster file has {len(wanted.members)}.",
            why="The cluster would wait for the missing members and never start."
            if few
            else "The additional members could not join.",
            remedy=Remedy(
                f"Create a token for {len(wanted.members)} members, and write it into the cluster file:",
                Command("discovery new --help"),
            )
            if few
            else Remedy(
                f"Start with {there.size} members in the cluster file. When the cluster runs, add each further "
                "member:",
                Command("member add NAME HOST"),
            ),
            code="REF-021",
        )
    own = {id_of(member, token) for member in wanted.members}
    if any(each not in own for each, _ in there.members):
        raise discovery.full(token, there)
