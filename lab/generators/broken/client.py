"""Decides whether an installation works, as its clients would. It needs the controller's network.

Of etcdpilot, it uses only the generated classes of etcd's messages.
"""

from __future__ import annotations

import json
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from typing import Any

import grpc

from etcdpilot.etcd import etcd_pb2 as messages
from lab.generators.broken.certificates import ca_pem, key_pem, leaf_pem
from lab.generators.broken.installation import Member

VALUE = b"an acknowledged write " * 100
KEYS_MISSING = "keys are missing"
CHANNEL_OPTIONS = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]


@dataclass(frozen=True)
class Answer:
    """What a member that serves linearizable reads has said."""

    cluster: int
    member: int
    keys: frozenset[bytes]
    voters: dict[int, list[str]]  # their advertised client URLs by their IDs
    term: int


@dataclass(frozen=True)
class Health:
    problem: str  # empty if it works
    serving: frozenset[str]
    complete: frozenset[str]  # those that serve all acknowledged writes
    term: int = field(default=0, compare=False)  # of raft; each election raises it


class Client:
    """Remembers which of its writes were acknowledged."""

    def __init__(self, *, uses_advertised_urls: bool = True) -> None:
        self.uses_advertised_urls = uses_advertised_urls  # those of containers work only among them
        self.acknowledged: set[bytes] = set()

    def write(self, member: Member, count: int) -> None:
        """Write new keys, until one fails."""
        with connect(member.client_url) as channel:
            for _ in range(count):
                key = b"/shop/%d" % len(self.acknowledged)
                try:
                    call(channel, "KV/Put", key=key, value=VALUE)
                except grpc.RpcError:
                    return
                self.acknowledged.add(key)

    def health(self, members: list[Member]) -> Health:
        with ThreadPoolExecutor() as pool:
            replies = zip(members, pool.map(ask, members), strict=True)
        answers = {member.name: answer for member, answer in replies if answer}
        complete = {name for name, each in answers.items() if self.acknowledged <= each.keys}
        if silent := [each.name for each in members if each.name not in answers]:
            problem = f"not serving: {','.join(silent)}"
        elif not is_one_cluster(list(answers.values())):
            problem = "not one cluster"
        elif len(complete) < len(members):
            problem = KEYS_MISSING
        elif closed := [x.name for x in members if not self.can_write(x, answers[x.name])]:
            problem = f"no write by the advertised URLs: {','.join(closed)}"
        else:
            problem = ""
        term = max((each.term for each in answers.values()), default=0)
        return Health(problem, frozenset(answers), frozenset(complete), term)

    def can_write(self, member: Member, answer: Answer) -> bool:
        urls = answer.voters[answer.member] if self.uses_advertised_urls else [member.client_url]
        return takes_writes(answer, urls)


def is_one_cluster(answers: list[Answer]) -> bool:
    ids = sorted(each.member for each in answers)
    return all(x.cluster == answers[0].cluster and sorted(x.voters) == ids for x in answers)


def ask(member: Member) -> Answer | None:
    try:
        with connect(member.client_url) as channel:
            read = call(channel, "KV/Range", key=b"/shop/", range_end=b"/shop0")
            listed = call(channel, "Cluster/MemberList").members
    except grpc.RpcError:
        return None
    keys = frozenset(each.key for each in read.kvs if each.value == VALUE)
    voters = {each.id: list(each.client_urls) for each in listed if not each.is_learner}
    header = read.header
    return Answer(header.cluster_id, header.member_id, keys, voters, header.raft_term)


def takes_writes(answer: Answer, urls: list[str]) -> bool:
    """Try whether one of the URLs leads to this member. Only the lab's addresses can."""
    for url in (each for each in urls if "://10.77.0." in each):
        try:
            with connect(url) as channel:
                written = call(channel, "KV/Put", key=b"/probe", value=VALUE)
        except grpc.RpcError:
            continue
        if written.header.member_id == answer.member:
            return True
    return False


def has_cluster_version(member: Member, scratch: Path) -> bool:
    """Ask whether a new cluster has agreed on its version, which may take it some seconds."""
    scheme, _, address = member.client_url.partition("://")
    connection = HTTPConnection(address, timeout=20)
    if scheme == "https":
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(cadata=ca_pem())
        (scratch / "shop.pem").write_text(leaf_pem("shop") + key_pem("shop"))
        context.load_cert_chain(scratch / "shop.pem")
        connection = HTTPSConnection(address, timeout=20, context=context)
    with closing(connection):
        connection.request("GET", "/version")
        version = json.load(connection.getresponse())["etcdcluster"]
    return version.split(".")[:2] == member.release.split(".")[:2]


def connect(url: str) -> grpc.Channel:
    scheme, _, target = url.partition("://")
    if scheme == "http":
        return grpc.insecure_channel(f"ipv4:{target}", CHANNEL_OPTIONS)
    files = (ca_pem(), key_pem("shop"), leaf_pem("shop"))
    credentials = grpc.ssl_channel_credentials(*map(str.encode, files))
    return grpc.secure_channel(f"ipv4:{target}", credentials, CHANNEL_OPTIONS)


def call(channel: grpc.Channel, method: str, **fields: object) -> Any:
    name = method.partition("/")[2]
    request = getattr(messages, f"{name}Request")(**fields).SerializeToString()
    response = channel.unary_unary(f"/etcdserverpb.{method}")(request, timeout=2)
    return getattr(messages, f"{name}Response").FromString(response)
