"""Stands for the gRPC channel to one endpoint. etcdpilot's client above it is the real one."""

import asyncio

import grpc
import grpc.aio

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.call_errors import TlsProblem
from etcdpilot.etcd.transport.connection_problems import no_answer, not_sent
from etcdpilot.etcd.transport.methods import LEASE_KEEP_ALIVE, WATCH, WATCH_LOCAL, CallKind
from etcdpilot.model.reports.handshakes import HandshakeOutcome as Outcome
from etcdpilot.model.unreachable import NoAnswer
from lab.generators.simulate.world.api import EtcdApi
from lab.generators.simulate.world.calls import Call, refusal
from lab.generators.simulate.world.host import NotSimulated
from lab.generators.simulate.world.tls import Party
from lab.generators.simulate.world.watching import WatchStream

PROBLEMS = {
    Outcome.WRONG_AUTHORITY: TlsProblem.WRONG_AUTHORITY,
    Outcome.NAME_MISMATCH: TlsProblem.WRONG_NAME,
    Outcome.EXPIRED: TlsProblem.NOT_VALID_NOW,
    Outcome.NOT_YET_VALID: TlsProblem.NOT_VALID_NOW,
    Outcome.CLIENT_MISSING: TlsProblem.CLIENT_REFUSED,
    Outcome.CLIENT_OF_ANOTHER_AUTHORITY: TlsProblem.CLIENT_REFUSED,
    Outcome.CLIENT_EXPIRED: TlsProblem.CLIENT_REFUSED,
    Outcome.SPEAKS_HTTP: TlsProblem.NO_TLS,
    Outcome.FAILED: TlsProblem.OTHER,
}


class MemoryConnection:
    def __init__(self, network, endpoint, tls):
        self.network, self.world, self.endpoint = network, network.world, endpoint
        own = (tls.ca, tls.cert, tls.key) if tls and endpoint.secure else ()
        self.party = Party(*(each or b"" for each in own))
        self.process, self.outcome = None, Outcome.REFUSED
        self.may_get_password = endpoint.secure or not endpoint.listed_as

    @property
    def is_ready(self):
        return self.process in self.world.processes and not self.world.controller.is_dead

    async def wait_until_ready(self, within):
        endpoint = self.endpoint
        scheme = "https" if endpoint.secure else "http"
        for pause in (within / 2, within / 2, None):
            if not self.is_ready:
                self.outcome, listener = self.network.meet(
                    scheme, endpoint.host, endpoint.port, self.party, endpoint.name
                )
                self.process = listener.process if self.outcome is Outcome.ACCEPTED else None
            if self.is_ready:
                return grpc.ChannelConnectivity.READY
            if self.outcome is not Outcome.TIMEOUT:
                return grpc.ChannelConnectivity.TRANSIENT_FAILURE
            if pause is not None:
                await asyncio.sleep(pause)

    async def find_problem(self, within):
        await asyncio.sleep(0)  # a failure takes time, in which other calls try this endpoint too
        if self.outcome is Outcome.REFUSED:
            return no_answer(self.endpoint, NoAnswer.REFUSED)
        return not_sent(self.endpoint, self.outcome.value, PROBLEMS.get(self.outcome))

    def answer(self, method, request, metadata):
        if not self.is_ready:
            raise refusal("UNAVAILABLE", "Socket closed", prefix="")
        if self.world.fails(self.process.machine, method.name):
            raise refusal("DEADLINE_EXCEEDED", "Deadline Exceeded", prefix="")
        return EtcdApi(self.world, self.process, self.user, dict(metadata)).answer(method, request)

    @property
    def user(self):
        return self.party.common_name if self.party.certificate else ""

    def stub(self, method):
        async def call(request, timeout, metadata):
            try:
                return self.answer(method, request, metadata)
            except grpc.aio.AioRpcError:
                await asyncio.sleep(0)
                raise

        if method is LEASE_KEEP_ALIVE:
            return lambda metadata: KeepAliveStream(self, metadata)
        if method is WATCH_LOCAL:
            return lambda metadata: RefusedWatch(self)
        if method is WATCH:
            return lambda metadata: WatchStream(self, metadata)
        if method.kind is not CallKind.UNARY:
            raise NotSimulated(method.name)
        return call

    def thread_stream(self, method, request, metadata):
        return SnapshotCall(lambda: self.answer(method, request, metadata))

    async def close(self):
        pass


class KeepAliveStream:
    def __init__(self, connection, metadata):
        self.connection, self.metadata = connection, metadata

    async def write(self, request):
        self.request = request

    async def read(self):
        return self.connection.answer(LEASE_KEEP_ALIVE, self.request, self.metadata)

    def cancel(self):
        pass

    def done(self):
        return True


class RefusedWatch(KeepAliveStream):
    """A watch without a login. The member refuses it, but says who it is."""

    def __init__(self, connection):
        self.connection = connection

    async def read(self):
        connection = self.connection
        if not connection.is_ready:
            raise refusal("UNAVAILABLE", "Socket closed", prefix="")
        call = Call(connection.world, connection.process, connection.user, {})
        return pb.WatchResponse(header=call.header, created=True, canceled=True)


class SnapshotCall:
    def __init__(self, ask):
        self.ask = ask

    def __iter__(self):
        yield self.ask()

    def cancel(self):
        pass
