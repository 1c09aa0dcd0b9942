"""The answers, as an etcd with the v2 API words them. Seen on the wire between real etcd 3.4 and
3.5 and both services.

A client reads the last part of a node's key, its value and its two indexes, and the header
X-Etcd-Index, without which a member waits from the beginning and counts itself twice.
"""

import json
from collections.abc import Iterable

from msgspec import Struct

from etcdpilot.features.discovery.registry import DiscoveryToken, RegisteredMember

ROOT = "/_etcd/registry"
SIZE = "_config/size"
NOT_FOUND, NODE_EXISTS = 100, 105


class DiscoveryResponse(Struct, frozen=True):
    """What goes out: status, body, and the index of the store."""

    status: int
    body: bytes
    index: int | None = None
    kind: str = "application/json"


def text(status: int, words: str) -> DiscoveryResponse:
    return DiscoveryResponse(status, words.encode(), kind="text/plain; charset=utf-8")


def not_found(path: str, index: int) -> DiscoveryResponse:
    return failure(404, NOT_FOUND, "Key not found", path, index)


def exists(path: str, index: int) -> DiscoveryResponse:
    return failure(412, NODE_EXISTS, "Key already exists", path, index)


def created(status: int, node: RegisteredMember, index: int) -> DiscoveryResponse:
    return document(status, {"action": "create", "node": member_document(node)}, index)


def read(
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


def failure(status: int, code: int, message: str, path: str, index: int) -> DiscoveryResponse:
    fields = {"errorCode": code, "message": message, "cause": f"{ROOT}{path}", "index": index}
    return document(status, fields, index)


def node_document(path: str, at: int, **content: object) -> dict[str, object]:
    return {"key": f"{ROOT}/{path}", **content, "modifiedIndex": at, "createdIndex": at}


def member_document(node: RegisteredMember) -> dict[str, object]:
    return node_document(f"{node.token}/{node.member}", node.at, value=node.value)


def document(status: int, fields: dict[str, object], index: int) -> DiscoveryResponse:
    return DiscoveryResponse(status, json.dumps(fields).encode() + b"\n", index)
