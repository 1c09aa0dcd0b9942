"""One real etcd, and requests to it without etcdpilot's client: they are sent exactly as given."""

from __future__ import annotations

import os
import queue
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc

from etcdpilot.etcd import etcd_pb2 as pb
from lab.support.local.raw_etcd import Binaries, RawMember, free_ports

PASSWORD = "secret"
EVERY_KEY = {"key": b"\0", "range_end": b"\0"}
SERVICES = {"Lease": "Lease", "User": "Auth", "Role": "Auth", "Auth": "Auth", "Member": "Cluster"}
MAINTENANCE = ("Alarm", "Defragment", "HashKV", "Snapshot", "Status")
FLAGS = ("--bcrypt-cost=4", "--snapshot-count=300", "--auth-token-ttl=3600")
Stored = tuple[bytes, int, int, int, int]  # value, create and mod revision, version, lease


@dataclass(frozen=True)
class Content:
    """Everything that clients can read."""

    revision: int
    keys: dict[bytes, Stored]
    leases: dict[int, int]  # with their TTLs
    users: dict[str, list[str]]
    roles: dict[str, list[tuple[int, bytes, bytes]]]
    alarms: list[int]
    has_auth: bool
    hash: tuple[int, int]  # of the keys, with the compaction


def stored(kv: Any) -> Stored:
    return kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease


class Session:
    def __init__(self, url: str) -> None:
        options = [
            ("grpc.max_reconnect_backoff_ms", 200),
            ("grpc.initial_reconnect_backoff_ms", 100),
        ]
        options += [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]
        self.channel = grpc.insecure_channel(url.removeprefix("http://"), options)
        self.tokens: dict[str, str] = {}

    def call(self, method: str, as_user: str = "root", /, **fields: Any) -> Any:
        message = method.replace("Compact", "Compaction")
        request = getattr(pb, f"{message}Request")(**fields)
        answer = getattr(pb, f"{message}Response").FromString
        send = self.channel.unary_unary(path_of(method), None, answer)
        return send(request.SerializeToString(), 60, self._login(as_user), wait_for_ready=True)

    def attempt(self, method: str, as_user: str = "root", /, **fields: Any) -> Any:
        """None if etcd rejects it."""
        try:
            return self.call(method, as_user, **fields)
        except grpc.RpcError as error:
            assert "etcdserver: " in error.details() or "auth: " in error.details(), error
            assert "timed out" not in error.details(), error
            return None

    def log_in(self, name: str, password: str = PASSWORD) -> bool:
        answer = self.attempt("Authenticate", "", name=name, password=password)
        self.tokens[name] = answer.token if answer else ""
        return answer is not None

    def save(self, path: Path) -> None:
        stream = self.channel.unary_stream(
            path_of("Snapshot"), None, pb.SnapshotResponse.FromString
        )
        path.write_bytes(b"".join(each.blob for each in stream(b"", 60, self._login("root"))))

    def events(self, after: int, upto: int) -> list[tuple[int, bytes, Stored | None]]:
        """Revision, key and new content of each change, from a watch."""
        found: list[tuple[int, bytes, Stored | None]] = []
        if upto <= after:
            return found
        requests: queue.Queue[bytes | None] = queue.Queue()
        requests.put(
            pb.WatchRequest(create={**EVERY_KEY, "start_revision": after + 1}).SerializeToString()
        )
        watch = self.channel.stream_stream(
            "/etcdserverpb.Watch/Watch", None, pb.WatchResponse.FromString
        )
        answers = watch(iter(requests.get, None), 60, self._login("root"))
        while not found or found[-1][0] < upto:
            events = next(answers).events
            found += [
                (x.kv.mod_revision, x.kv.key, None if x.type else stored(x.kv)) for x in events
            ]
        requests.put(None)
        answers.cancel()
        return found

    def content(self) -> Content:
        has_auth = self.log_in("root")
        everything = self.call("Range", **EVERY_KEY)
        # Without a revision, etcd answers with the hash of a compaction at 0, if there was one.
        hashed = self.attempt("HashKV", revision=everything.header.revision) or self.call("HashKV")
        leases = [each.id for each in self.call("LeaseLeases").leases]
        users, roles = self.call("UserList").users, self.call("RoleList").roles
        return Content(
            everything.header.revision,
            {each.key: stored(each) for each in everything.kvs},
            {each: self.call("LeaseTimeToLive", id=each).granted_ttl for each in leases},
            {name: list(self.call("UserGet", name=name).roles) for name in users},
            {
                name: sorted(
                    (x.type, x.key, x.range_end)
                    for x in self.call("RoleGet", role=name).permissions
                )
                for name in roles
            },
            sorted(each.alarm for each in self.call("Alarm").alarms),
            has_auth,
            (hashed.hash, hashed.compact_revision),
        )

    def _login(self, name: str) -> list[tuple[str, str]]:
        return [("token", self.tokens[name])] if self.tokens.get(name) else []


def path_of(method: str) -> str:
    service = next((name for start, name in SERVICES.items() if method.startswith(start)), "KV")
    return f"/etcdserverpb.{'Maintenance' if method in MAINTENANCE else service}/{method}"


@contextmanager
def running(
    binaries: Binaries, folder: Path, snapshot: Path | None = None, more: tuple[str, ...] = ()
) -> Iterator[tuple[RawMember, Session]]:
    """With its data in a.etcd. It ends as in a crash."""
    folder.mkdir(parents=True, exist_ok=True)
    member = RawMember("a", binaries, folder, *free_ports(2), None, (*FLAGS, *more))
    cluster = f"a={member.peer_url}"
    if snapshot is not None:
        tool = [binaries.etcdutl or binaries.etcdctl, "snapshot", "restore", snapshot, "--name=a"]
        tool += [f"--data-dir={folder / 'a.etcd'}", f"--initial-cluster={cluster}"]
        tool += [f"--initial-advertise-peer-urls={member.peer_url}"]
        done = subprocess.run(
            tool, env={"PATH": os.defpath}, capture_output=True, text=True, timeout=120
        )
        assert done.returncode == 0, f"etcd's tool does not restore it: {done.stderr[-2000:]}"
    member.start(cluster)
    try:
        wait_until_up(member)
        session = Session(member.client_url)
        with session.channel:
            yield member, session
    finally:
        member.kill()


def wait_until_up(member: RawMember) -> None:
    for _ in range(3000):
        assert member.process is not None and member.process.poll() is None, member.log[-2000:]
        with suppress(OSError), socket.create_connection(("127.0.0.1", member.client_port), 1):
            return
        time.sleep(0.02)
    raise TimeoutError(member.log[-2000:])
