"""One request, one answer: what is asked of which token, and who is woken by it."""

import asyncio
import json
import re
import time
from collections.abc import Iterable, Mapping
from urllib.parse import parse_qs
from weakref import WeakValueDictionary

from msgspec import Struct

from etcdpilot.features.discovery.token_registry import (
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

ROOT = "/_etcd/registry"
SIZE = "_config/size"
NOT_FOUND, NODE_EXISTS = 100, 105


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
            return text_answer(200, "OK" if self.registry.index else "")
        if request.path in ("/new", "/new/"):
            return self.new(request)
        found = PATH.fullmatch(request.path)
        if found is None:
            return text_answer(404, "404 page not found\n")
        token, key = self.registry.token(found["token"]), found["key"] or ""
        if token is None:
            return not_found(f"/{found['token']}{'/' + key if key else ''}", self.registry.index)
        if request.method == "PUT":
            return self.register(token, key, request)
        if request.method != "GET":
            return text_answer(405, "only GET and PUT are supported\n")
        if request.query.get("wait") == "true":
            return await self.wait(token, key, request.query)
        return read_answer(token, self.registry.nodes(token.token), key, self.registry.index)

    def new(self, request: DiscoveryRequest) -> DiscoveryResponse:
        if request.method not in ("GET", "PUT", "POST"):
            return text_answer(405, "use GET or PUT to create a token\n")
        size = request.query.get("size", str(DEFAULT_SIZE))
        if not re.fullmatch(r"[0-9]{1,3}", size) or not 1 <= int(size) <= LARGEST_CLUSTER:
            return text_answer(
                400, f"size must be a number from 1 to {LARGEST_CLUSTER}, not {size[:20]!r}\n"
            )
        try:
            token = self.registry.new_token(int(size), time.time())
        except Full as full:
            return text_answer(503, f"{full}; try again later\n")
        return text_answer(200, f"{self.base}/{token.token}")

    def register(
        self, token: DiscoveryToken, member: str, request: DiscoveryRequest
    ) -> DiscoveryResponse:
        if not MEMBER.fullmatch(member):
            return text_answer(405, "only members may be registered under a token\n")
        value = form(request.body).get("value", "")
        if len(value) > LONGEST_VALUE or not VALUE.fullmatch(value):
            return text_answer(400, "the value must be name=peerURL[,name=peerURL]\n")
        try:
            node = self.registry.register(token, member, value, time.time())
        except Full as full:
            return text_answer(403, f"{full}\n")
        if node is None:
            return exists_answer(f"/{token.token}/{member}", self.registry.index)
        if news := self._news.pop(token.token, None):
            news.set()
        return created_answer(201, node, self.registry.index)

    async def wait(
        self, token: DiscoveryToken, key: str, query: Mapping[str, str]
    ) -> DiscoveryResponse:
        """The first change at or after `waitIndex`; an empty answer when none came in time, and the
        client asks again."""
        index = query.get("waitIndex", "")
        since = int(index) if re.fullmatch(r"[0-9]{1,18}", index) else self.registry.index + 1
        begun_at = self.registry.index
        if self.polls >= MOST_POLLS and self.change(token, key, since) is None:
            return text_answer(503, "too many members are waiting; try again later\n")
        self.polls += 1
        try:
            async with asyncio.timeout(self.poll_seconds):
                while (node := self.change(token, key, since)) is None:
                    await self._news.setdefault(token.token, asyncio.Event()).wait()
            return created_answer(200, node, begun_at)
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


# The answers, as an etcd with the v2 API words them. Seen on the wire between real etcd 3.4 and 3.5
# and both services.
#
# A client reads the last part of a node's key, its value and its two indexes, and the header
# X-Etcd-Index, without which a member waits from the beginning and counts itself twice.


class DiscoveryResponse(Struct, frozen=True):
    """What goes out: status, body, and the index of the store."""

    status: int
    body: bytes
    index: int | None = None
    kind: str = "application/json"


def text_answer(status: int, words: str) -> DiscoveryResponse:
    return DiscoveryResponse(status, words.encode(), kind="text/plain; charset=utf-8")


def not_found(path: str, index: int) -> DiscoveryResponse:
    return failure_answer(404, NOT_FOUND, "Key not found", path, index)


def exists_answer(path: str, index: int) -> DiscoveryResponse:
    return failure_answer(412, NODE_EXISTS, "Key already exists", path, index)


def created_answer(status: int, node: RegisteredMember, index: int) -> DiscoveryResponse:
    return document(status, {"action": "create", "node": member_document(node)}, index)


def read_answer(
    token: DiscoveryToken, members: Iterable[RegisteredMember], key: str, index: int
) -> DiscoveryResponse:
    """A listing never has the hidden `_config`; without members it has no `nodes`."""
    nodes = {each.member: member_document(each) for each in members}
    listed = {"nodes": list(nodes.values())} if nodes else {}
    nodes[""] = node_document(token.token, token.at, dir=True, **listed)
    nodes[SIZE] = node_document(f"{token.token}/{SIZE}", token.at, value=str(token.size))
    if key not in nodes:
        return not_found(f"/{token.token}/{key}", index)
    return document(200, {"action": "get", "node": nodes[key]}, index)


def failure_answer(
    status: int, code: int, message: str, path: str, index: int
) -> DiscoveryResponse:
    fields = {"errorCode": code, "message": message, "cause": f"{ROOT}{path}", "index": index}
    return document(status, fields, index)


def node_document(path: str, at: int, **content: object) -> dict[str, object]:
    return {"key": f"{ROOT}/{path}", **content, "modifiedIndex": at, "createdIndex": at}


def member_document(node: RegisteredMember) -> dict[str, object]:
    return node_document(f"{node.token}/{node.member}", node.at, value=node.value)


def document(status: int, fields: dict[str, object], index: int) -> DiscoveryResponse:
    return DiscoveryResponse(status, json.dumps(fields).encode() + b"\n", index)
