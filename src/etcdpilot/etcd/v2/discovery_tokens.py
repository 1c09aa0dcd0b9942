"""Creates discovery tokens: at a service, in an etcd with the v2 API, or as keys of any etcd (v3).

Also registers members with the v3 protocol, for releases before 3.6, which do not support it.
"""

import asyncio
import json
import secrets
import ssl
from typing import Any

from msgspec import Struct

from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.etcd.transport.outbound import open_url, outbound_context
from etcdpilot.etcd.transport.tls_files import read_client_files
from etcdpilot.files.user_files import read_pem
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, Refused, SpecError
from etcdpilot.model.sentences import quoted

SECONDS = 10.0
LARGEST = 2**20  # bytes of an answer that are read
SUCCESS = range(200, 300)
ENABLE_V2 = Remedy(
    "This kind of token can only be created in etcd 3.5 or older, with --enable-v2. The newer kind can be "
    "created in any running etcd, and etcdpilot can use it for all releases:",
    Command("discovery new --endpoints URL"),
)
PREFIX = "/_etcd/registry"  # of the v3 protocol, etcd's api `v3discovery`


async def new_at_service(url: str, size: int, cacert: str | None = None) -> str:
    """The URL of the new token; ClusterFailed if the service returns none."""
    return (
        await asyncio.to_thread(ask, f"{url.rstrip('/')}/new?size={size}", "GET", b"", cacert)
    ).strip()


async def new_in_v2_keys(url: str, size: int, cacert: str | None = None) -> str:
    """`PUT …/<token>/_config/size` on an etcd with --enable-v2; returns the URL of the token."""
    base = url.rstrip("/")
    token = f"{base if '/v2/keys' in base else base + '/v2/keys/discovery'}/{secrets.token_hex(16)}"
    await asyncio.to_thread(ask, f"{token}/_config/size", "PUT", f"value={size}".encode(), cacert)
    return token


async def new_in_etcd(
    endpoints: tuple[str, ...], size: int, cacert: str | None, cert: str | None, key: str | None
) -> str:
    """Write the size under a random token, as etcd 3.6 and newer read it."""
    token = secrets.token_hex(16)
    async with CoreClient(endpoints, credentials(endpoints, cacert, cert, key)) as client:
        await write_size(client, token, size)
    return token


async def write_size(client: CoreClient, token: str, size: int) -> None:
    await client.kv.put(f"{PREFIX}/{token}/_config/size", str(size))


class Registered(Struct, frozen=True):
    """The members under a token, in the order of their registration: hex ID, and
    `name=peerURL[,name=peerURL]`."""

    size: int
    members: tuple[tuple[str, str], ...]
    revision: int

    @property
    def complete(self) -> bool:
        return len(self.members) >= self.size


async def registered(client: CoreClient, token: str) -> Registered:
    """Refused if the token has no valid size."""
    size_key = await client.kv.get(f"{PREFIX}/{token}/_config/size")
    if size_key is None:
        raise no_token(token, "the number of members is missing")
    size = read_size(size_key.value.decode(errors="replace"), token)
    found = await client.kv.range(f"{PREFIX}/{token}/members/", prefix=True)
    rows = sorted(found.kvs, key=lambda each: each.create_revision)
    members = tuple(
        (each.key.decode().rpartition("/")[2], each.value.decode(errors="replace")) for each in rows
    )
    return Registered(size, members, found.header.revision)


async def join(client: CoreClient, token: str, member_id: str, value: str) -> tuple[str, ...]:
    """Register one member and wait for the others. Returns the values of the first `size` members,
    which form the cluster.

    A member can register again: its place is that of the first time.
    """
    before = await registered(client, token)
    if before.complete and member_id not in dict(before.members[: before.size]):
        raise full(token, before)
    if member_id not in dict(before.members):
        await client.kv.put(f"{PREFIX}/{token}/members/{member_id}", value)
    now = await registered(client, token)
    if not now.complete:
        async with client.watch(
            f"{PREFIX}/{token}/members/", prefix=True, start_revision=now.revision + 1
        ) as events:
            async for _ in events:
                now = await registered(client, token)
                if now.complete:
                    break
    if member_id not in dict(now.members[: now.size]):
        raise full(token, now)
    return tuple(value for _, value in now.members[: now.size])


async def registered_v2(url: str, cacert: str | None = None) -> Registered:
    """The same for a v2 token. Refused if etcd would fail with it; OSError if the service cannot be
    reached."""
    size = read_size(str((await node(f"{url}/_config/size", url, cacert)).get("value", "")), url)
    listed = (await node(url, url, cacert)).get("nodes") or []
    rows = sorted(listed, key=lambda each: int(each.get("createdIndex", 0)))
    members = tuple(
        (str(each["key"]).rpartition("/")[2], str(each.get("value", ""))) for each in rows
    )
    return Registered(size, members, 0)


async def node(url: str, token: str, cacert: str | None) -> dict[str, Any]:
    try:
        status, body = await asyncio.to_thread(fetch, url, "GET", b"", cacert)
        if status in SUCCESS:
            return dict(json.loads(body)["node"])
    except OSError:
        raise  # also the errors of certificates, which are ValueErrors too
    except (ValueError, KeyError, TypeError) as error:
        raise no_service(url, "this is not a discovery service") from error
    if status == 404 and b"100" in body[:300]:
        raise no_token(token, "it is not in the discovery service")
    if status >= 500:
        raise OSError(f"{url} answered {status}")
    raise no_service(url, f"it answered {status}")


def fetch(url: str, method: str, form: bytes, cacert: str | None) -> tuple[int, bytes]:
    """Return the status and the body of the answer."""
    headers = {"Content-Type": "application/x-www-form-urlencoded"} if form else {}
    context = trusting(url, cacert)
    with open_url(
        url, SECONDS, method=method, headers=headers, body=form, context=context
    ) as answer:
        return answer.status, answer.beginning(LARGEST)


def read_size(text: str, token: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise no_token(token, f"its number of members is {text[:20]!r}")
    return int(text)


def no_token(token: str, why: str) -> Refused:
    again = Remedy(
        "Create a new token and write it into the cluster file:", Command("discovery new --help")
    )
    return Refused(
        "The discovery token cannot be used.", why=f"{token}: {why}.", remedy=again, code="REF-021"
    )


def no_service(url: str, why: str) -> Refused:
    serve = Remedy(
        "Correct bootstrap.discovery.url, or run your own discovery service:",
        Command("discovery serve"),
    )
    return Refused(
        "The discovery service cannot be used.", why=f"{url}: {why}.", remedy=serve, code="REF-021"
    )


def full(token: str, there: Registered) -> Refused:
    others = ", ".join(quoted(value.partition("=")[0]) for _, value in there.members)
    return Refused(
        "The discovery token has already been used.",
        why=f"{token} is for {there.size} members, and {others} have registered under it.",
        remedy=Remedy(
            "Create a new token for a new cluster. To add a member to the cluster that used the token:",
            Command("member add NAME HOST"),
        ),
        code="REF-021",
    )


def ask(url: str, method: str, form: bytes, cacert: str | None) -> str:
    remedy = Remedy("Check the service, or run your own:", Command("discovery serve"))
    try:
        status, body = fetch(url, method, form, cacert)
        if status in SUCCESS:
            return body[:4096].decode()
    except (OSError, ValueError) as error:
        reason = str(error)
    else:
        reason = body[:300].decode(errors="replace")
        if "/v2/keys" in url and status == 404:
            remedy = ENABLE_V2
    raise ClusterFailed(
        "The discovery service did not create a token.",
        why=f"{url} answered: {' '.join(reason.split())}",
        remedy=remedy,
    )


def trusting(url: str, cacert: str | None) -> ssl.SSLContext | None:
    """SpecError if the file does not contain certificates."""
    if not url.startswith("https:"):
        return None
    authorities = read_pem(cacert) if cacert else b""
    try:
        return outbound_context(authorities)
    except ssl.SSLError as error:
        what = f"{cacert} cannot be used for the discovery service."
        remedy = "Correct cacert, cert or key of bootstrap.discovery."
        raise SpecError(what, why=str(error), remedy=remedy) from error


def credentials(
    endpoints: tuple[str, ...], cacert: str | None, cert: str | None, key: str | None
) -> Tls | None:
    """None without TLS. Without `cacert`, the system's authorities are trusted."""
    if not cacert and not cert and not any(each.startswith("https:") for each in endpoints):
        return None
    ca, chain, private = read_client_files(cacert, cert, key)
    return Tls(ca or None, chain or None, private or None)
