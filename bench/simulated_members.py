"""Stands in for the kubelet and for etcd, so that one machine can hold hundreds of members.

    python -m bench.simulated_members NAMESPACE ETCD FOLDER

It runs in the network of the operator's pod, whose hosts file leads each member to a loopback
address. Each member has its own certificate, identity and connections there. One real etcd answers
for all of them, and its answers get the IDs of the member that was asked. A cluster hangs while
FOLDER has a file with its name.
"""

from __future__ import annotations

import asyncio
import base64
import ssl
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import grpc

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.transport import methods
from etcdpilot.kube import api_factory
from etcdpilot.kube.api_types import ENDPOINT_SLICE, POD, SECRET, KubeFailed, KubeObject
from etcdpilot.libs.identifiers import cluster_id, member_id
from etcdpilot.model.spec.pod_spec import (
    CLUSTER_LABEL,
    MEMBER_LABEL,
    PodsSpec,
    client_service,
    secret_name,
)

REAL_PORT, REWRITING_PORT = 23790, 23791
MOST_WATCHES = 1000
MEMBERS = ("etcd-0", "etcd-1", "etcd-2")
METHODS = {x.path: x for x in vars(methods).values() if isinstance(x, methods.RpcMethod)}


def address_of(cluster: str, member: str) -> str:
    """For a cluster with a name such as c007."""
    return f"127.1.{int(cluster[1:])}.{MEMBERS.index(member) + 1}"


@dataclass(frozen=True)
class SimulatedMember:
    """The token of its cluster is the name of the cluster."""

    namespace: str
    cluster: str
    name: str

    def url(self, name: str, port: int) -> str:
        return f"https://{PodsSpec(self.namespace).member_host(self.cluster, name)}:{port}"

    def id_of(self, name: str) -> int:
        return member_id((self.url(name, 2380),), self.cluster)

    def as_its_own(self, answer):
        answer.header.cluster_id = cluster_id(map(self.id_of, MEMBERS))
        answer.header.member_id = self.id_of(self.name)
        if isinstance(answer, pb.StatusResponse):
            answer.leader = self.id_of(MEMBERS[0])
        if isinstance(answer, pb.MemberListResponse):
            del answer.members[:]
            for name in MEMBERS:
                urls = {"peer_urls": [self.url(name, 2380)], "client_urls": [self.url(name, 2379)]}
                answer.members.add(id=self.id_of(name), name=name, **urls)
        return answer


class Simulation(grpc.GenericRpcHandler):
    def __init__(self, namespace: str, folder: Path) -> None:
        self.namespace, self.folder, self.api = namespace, folder, api_factory.open_api()
        self.real = grpc.insecure_channel(f"127.0.0.1:{REAL_PORT}")
        self.by_port: dict[int, SimulatedMember] = {}  # of its connection to the rewriting server
        self.listening: set[SimulatedMember] = set()

    def service(self, details):
        method = METHODS.get(details.method)
        if method is None or method.kind is not methods.CallKind.UNARY:
            return None

        def answer(request: bytes, context) -> bytes:
            member = self.by_port[int(context.peer().rpartition(":")[2])]
            try:
                real = self.real.unary_unary(method.path)(request)
            except grpc.RpcError as error:
                context.abort(error.code(), error.details())
            return member.as_its_own(method.answer.FromString(real)).SerializeToString()

        return grpc.unary_unary_rpc_method_handler(answer)

    async def run_pods(self) -> None:
        async for change in self.api.watch(POD, self.namespace, labels=MEMBER_LABEL):
            conditions = change.object["status"].get("conditions") or [{"status": "False"}]
            if change.type != "DELETED" and any(each["status"] != "True" for each in conditions):
                with suppress(KubeFailed):
                    await self.start(change.object)

    async def start(self, pod: KubeObject) -> None:
        labels = pod["metadata"]["labels"]
        member = SimulatedMember(self.namespace, labels[CLUSTER_LABEL], labels[MEMBER_LABEL])
        if member not in self.listening:
            self.listening.add(member)
            secret = await self.api.get(
                SECRET, self.namespace, secret_name(member.cluster, member.name)
            )
            for port, role in ((2379, "server"), (2380, "peer")):
                address, tls = address_of(member.cluster, member.name), self.tls(secret, role)
                await asyncio.start_server(partial(self.serve, member), address, port, ssl=tls)
        now, container = pod["metadata"]["creationTimestamp"], pod["spec"]["containers"][0]
        running = {"name": container["name"], "image": container["image"], "imageID": ""}
        running |= {"ready": True, "restartCount": 0, "state": {"running": {"startedAt": now}}}
        kinds = ("PodScheduled", "ContainersReady", "Ready")
        status = {
            "phase": "Running",
            "conditions": [{"type": kind, "status": "True"} for kind in kinds],
            "containerStatuses": [running],
        }
        name = pod["metadata"]["name"]
        await self.api.patch(POD, self.namespace, name, {"status": status}, part="status")
        await self.api.apply(self.endpoint_slice(member, name))

    def endpoint_slice(self, member: SimulatedMember, pod: str) -> KubeObject:
        """Kubernetes makes no endpoint of a pod without a node."""
        labels = {"kubernetes.io/service-name": client_service(member.cluster)}
        address = address_of(member.cluster, member.name).replace("127.1.", "192.168.")
        target = {"kind": POD.name, "name": pod}
        return {
            "apiVersion": ENDPOINT_SLICE.api_version,
            "kind": ENDPOINT_SLICE.name,
            "metadata": {"name": pod, "namespace": self.namespace, "labels": labels},
            "addressType": "IPv4",
            "endpoints": [
                {"addresses": [address], "conditions": {"ready": True}, "targetRef": target}
            ],
        }

    def tls(self, secret: KubeObject, role: str) -> ssl.SSLContext:
        pair = self.folder / "pair.pem"
        parts = (secret["data"][f"{role}.{ending}"] for ending in ("crt", "key"))
        pair.write_bytes(b"".join(map(base64.b64decode, parts)))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(pair)
        context.set_alpn_protocols(["h2", "http/1.1"])
        return context

    async def serve(self, member: SimulatedMember, reader, writer) -> None:
        with suppress(OSError, asyncio.IncompleteReadError):
            first = await reader.readexactly(3)
            if (self.folder / member.cluster).exists():
                await reader.read()
            else:
                port = REWRITING_PORT if first == b"PRI" else REAL_PORT
                answers, requests = await asyncio.open_connection("127.0.0.1", port)
                self.by_port[requests.get_extra_info("sockname")[1]] = member
                requests.write(first)
                await asyncio.gather(pass_on(reader, requests), pass_on(answers, writer))
        writer.close()


async def pass_on(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(OSError):
        while data := await reader.read(1 << 16):
            writer.write(data)
    writer.close()


async def simulate(namespace: str, etcd: str, folder: Path) -> None:
    url = f"http://127.0.0.1:{REAL_PORT}"
    options = (f"--listen-client-urls={url}", f"--advertise-client-urls={url}")
    await asyncio.create_subprocess_exec(
        etcd, *options, f"--data-dir={folder}/data", "--log-level=error"
    )
    # With threads: gRPC's server for asyncio stops answering after clients have given up calls.
    simulation, server = Simulation(namespace, folder), grpc.server(ThreadPoolExecutor(32))
    server.add_generic_rpc_handlers([simulation])
    server.add_insecure_port(f"127.0.0.1:{REWRITING_PORT}")
    server.start()
    for _ in range(MOST_WATCHES):
        with suppress(KubeFailed):  # a busy API server drops connections
            await simulation.run_pods()
        await asyncio.sleep(1)


if __name__ == "__main__":
    asyncio.run(simulate(sys.argv[1], sys.argv[2], Path(sys.argv[3])))
