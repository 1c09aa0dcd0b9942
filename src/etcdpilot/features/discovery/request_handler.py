"""One request, one answer: what is asked of which token, and who is woken by it."""

import asyncio
import re
import time
from collections.abc import Mapping
from urllib.parse import parse_qs
from weakref import WeakValueDictionary

from msgspec import Struct

from etcdpilot.features.discovery import protocol
from etcdpilot.features.discovery.protocol import DiscoveryResponse
from etcdpilot.features.discovery.registry import (
    LARGEST_CLUSTER,
    LONGEST_VALUE,
    DiscoveryToken,
    Full,
    RegisteredMember,
    Registry,
)

PATH = re.compile(
    r"/(?:v2/keys/)?(?:_etcd/registry/|discovery/)?(?P<token>[a-f0-9]{32})(?:/(?P<key>[^/]+(?:/size)?))?/?"
)
MEMBER = re.compile(r"[0-9a-f]{1,16}")
VALUE = re.compile(
    r"[^=,\s\x00-\x1f]+=https?://[^=,\s\x00-\x1f]+(?:,[^=,\s\x00-\x1f]+=https?://[^=,\s\x00-\x1f]+)*"
)
POLL_SECONDS = 60.0
MOST_POLLS = 10_000
DEFAULT_SIZE = 3


class DiscoveryRequest(Struct, frozen=True):
    method: str
    path: str
    query: Mapping[str, str]
    body: bytes


class DiscoveryHandler:
    """Answers requests over a registry. `base` is the address that tokens are handed out under,
    without a slash."""

    def __init__(self, registry: Registry, base: str, poll_seconds: float = POLL_SECONDS) -> None:
        self.registry, self.base, self.poll_seconds = registry, base, poll_seconds
        # By token. The next registration sets it, and it is dropped when nobody waits for it.
        self._news: WeakValueDictionary[str, asyncio.Event] = WeakValueDictionary()
        self.polls = 0

    async def answer(self, request: DiscoveryRequest) -> DiscoveryResponse:
        if request.path == "/health":
            return protocol.text(200, "OK" if self.registry.index else "")
        if request.path in ("/new", "/new/"):
            return self.new(request)
        found = PATH.fullmatch(request.path)
        if found is None:
            return protocol.text(404, "404 page not found\n")
        token, key = self.registry.token(found["token"]), found["key"] or ""
        if token is None:
            return protocol.not_found(
                f"/{found['token']}{'/' + key if key else ''}", self.registry.index
            )
        if request.method == "PUT":
            return self.register(token, key, request)
        if request.method != "GET":
            return protocol.text(405, "only GET and PUT are supported\n")
        if request.query.get("wait") == "true":
            return await self.wait(token, key, request.query)
        return protocol.read(token, self.registry.nodes(token.token), key, self.registry.index)

    def new(self, request: DiscoveryRequest) -> DiscoveryResponse:
        if request.method not in ("GET", "PUT", "POST"):
            return protocol.text(405, "use GET or PUT to create a token\n")
        size = request.query.get("size", str(DEFAULT_SIZE))
        if not re.fullmatch(r"[0-9]{1,3}", size) or not 1 <= int(size) <= LARGEST_CLUSTER:
            return protocol.text(
                400, f"size must be a number from 1 to {LARGEST_CLUSTER}, not {size[:20]!r}\n"
            )
        try:
            token = self.registry.new_token(int(size), time.time())
        except Full as full:
            return protocol.text(503, f"{full}; try again later\n")
        return protocol.text(200, f"{self.base}/{token.token}")

    def register(
        self, token: DiscoveryToken, member: str, request: DiscoveryRequest
    ) -> DiscoveryResponse:
        if not MEMBER.fullmatch(member):
            return protocol.text(405, "only members may be registered under a token\n")
        value = form(request.body).get("value", "")
        if len(value) > LONGEST_VALUE or not VALUE.fullmatch(value):
            return protocol.text(400, "the value must be name=peerURL[,name=peerURL]\n")
        try:
            node = self.registry.register(token, member, value, time.time())
        except Full as full:
            return protocol.text(403, f"{full}\n")
        if node is None:
            return protocol.exists(f"/{token.token}/{member}", self.registry.index)
        if news := self._news.pop(token.token, None):
            news.set()
        return protocol.created(201, node, self.registry.index)

    async def wait(
        self, token: DiscoveryToken, key: str, query: Mapping[str, str]
    ) -> DiscoveryResponse:
        """The first change at or after `waitIndex`; an empty answer when none came in time, and the
        client asks again."""
        index = query.get("waitIndex", "")
        since = int(index) if re.fullmatch(r"[0-9]{1,18}", index) else self.registry.index + 1
        begun_at = self.registry.index
        if self.polls >= MOST_POLLS and self.change(token, key, since) is None:
            return protocol.text(503, "too many members are waiting; try again later\n")
        self.polls += 1
        try:
            async with asyncio.timeout(self.poll_seconds):
                while (node := self.change(token, key, since)) is None:
                    await self._news.setdefault(token.token, asyncio.Event()).wait()
            return protocol.created(200, node, begun_at)
        except TimeoutError:
            return DiscoveryResponse(200, b"", begun_at)
        finally:
            self.polls -= 1

    def change(self, token: DiscoveryToken, key: str, since: int) -> RegisteredMember | None:
        nodes = self.registry.nodes(token.token)
        return next((node for node in nodes if node.at >= since and key in ("", node.member)), None)


def form(body: bytes) -> dict[str, str]:
    """`application/x-www-form-urlencoded`; empty for what is none."""
    try:
        fields = parse_qs(body.decode(), keep_blank_values=True, max_num_fields=10)
    except ValueError:
        return {}
    return {name: values[0] for name, values in fields.items()}
