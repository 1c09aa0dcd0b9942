"""Who listens at an address, and what a connection or a handshake with it gives."""

import asyncio
from typing import NamedTuple

from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.handshakes import Handshake
from etcdpilot.model.reports.handshakes import HandshakeOutcome as Outcome
from lab.generators.simulate.world import raft, tls
from lab.generators.simulate.world.machine import Process

DEFAULT_QUOTA = 2 << 30
SSH_PORT = 22


class Listener(NamedTuple):
    process: Process
    scheme: str
    prefix: str  # of its options: empty, or `peer-`

    @property
    def party(self):
        return self.process.party(self.prefix)

    @property
    def hangs(self):
        """etcd opens its client port at once, but serves it only after it has had a leader."""
        return not self.prefix and not self.process.is_ready


class Network:
    def __init__(self, world):
        self.world = world
        self.tunnels = []
        self.handshake_seconds = 0.0  # of a further TLS connection, as on a busy machine

    def tunnel(self, host, port):
        """Returns the local port."""
        self.tunnels.append((host, port))
        return len(self.tunnels)

    def listener(self, host, port, *, from_host=False):
        """As the controller sees it, or as another machine does."""
        if host == "127.0.0.1" and port <= len(self.tunnels):
            (host, port), from_host = self.tunnels[port - 1], True
        machine = self.world.machine_at(host)
        if machine is None or self.world.controller.is_dead:
            return None
        if host in self.world.machines and machine.is_hidden and not from_host:
            return None
        for process in (*(each.process for each in machine.services.values()), machine.trial):
            for option, prefix in (("listen-client-urls", ""), ("listen-peer-urls", "peer-")):
                if process and (scheme := raft.scheme_at(process, option, host, port)):
                    return Listener(process, scheme, prefix)
        return None

    def is_held(self, host, port):
        machine = self.world.machine_at(host)
        return machine is not None and machine.is_on and port in machine.held_ports

    def meet(self, scheme, host, port, party, name=""):
        """The outcome of a connection, and the listener."""
        listener = self.listener(host, port)
        if listener is None:
            return Outcome.REFUSED, None
        if listener.hangs:
            return Outcome.TIMEOUT, listener
        if scheme != listener.scheme:
            return Outcome.SPEAKS_HTTP if scheme == "https" else Outcome.SPEAKS_TLS, listener
        if scheme == "http":
            return Outcome.ACCEPTED, listener
        return tls.handshake(party, listener.party, name or host, self.world.now), listener

    async def shake_hands(self, target, *, within=3.0, context=None):
        own = (target.identity.certificate, target.identity.key) if target.identity else ()
        party = tls.Party(target.trusted, *(path.read_bytes() for path in own))
        outcome, _ = self.meet(*raft.parts(target.url), party, target.server_name)
        if outcome is Outcome.TIMEOUT:
            await asyncio.sleep(within)
        return Handshake(target.url, outcome, "", await self.served_chain(target))

    async def served_chain(self, target, context=None):
        listener = self.listener(target.host, target.port)
        serves = listener and listener.scheme == "https" and not listener.hangs
        return listener.party.chain if serves else ()

    async def certificate_end(self, endpoint, own, seconds):
        if seconds < self.handshake_seconds:
            return Unknown("it did not answer in time")
        party = tls.Party(own.ca, own.certificate, own.key)
        outcome, listener = self.meet("https", endpoint.host, endpoint.port, party, endpoint.name)
        if outcome is not Outcome.ACCEPTED:
            return Unknown(outcome.value)
        return Known(tls.parsed(listener.party.certificate)[0].not_valid_after_utc)

    async def host_answers(self, host, port):
        machine = self.world.machines.get(host)
        return bool(self.listener(host, port) or (machine and machine.is_reachable))

    def serves(self, endpoint, _seconds):
        listener = self.listener(endpoint.host, endpoint.port, from_host=True)
        return listener is not None and not listener.hangs

    async def open_connection(self, host="", port=0, *, ssl=None, sock=None, **_):
        """Certificates are not checked here. `sock` is a listener that a host has reached."""
        listener, machine = sock or self.listener(host, port), self.world.machines.get(host)
        if (port == SSH_PORT or self.is_held(host, port)) and machine and machine.is_reachable:
            return None, Socket(None, None, is_encrypted=True)
        if listener is None:
            raise ConnectionRefusedError(111, "Connection refused")
        if ssl and listener.hangs:
            await asyncio.sleep(3600)
        if ssl and listener.scheme == "http":
            raise ConnectionResetError(104, "Connection reset by peer")
        reader = asyncio.StreamReader()
        return reader, Socket(listener, reader, is_encrypted=bool(ssl))


class Socket:
    """A `StreamWriter`, which puts the answer to the first request into its reader."""

    def __init__(self, listener, reader, *, is_encrypted):
        self.listener, self.reader, self.transport = listener, reader, self
        self.is_clear = is_encrypted or listener.scheme == "http"

    def write(self, request):
        if not self.listener.hangs:
            self.reader.feed_data(self.answer(request))
            self.reader.feed_eof()

    def answer(self, request):
        if request.startswith(b"\x16"):  # a ClientHello
            return b"" if self.is_clear else b"\x16"
        if not self.is_clear:
            return b""
        if request.startswith(b"GET /metrics"):
            quota = self.listener.process.options.get("quota-backend-bytes", DEFAULT_QUOTA)
            has_leader = int(self.listener.process.leader is not None)
            page = f"etcd_server_quota_backend_bytes {quota}\netcd_server_has_leader {has_leader}\n"
            for peer in self.listener.process.stale_peers:
                page += f'etcd_network_active_peers{{Remote="{peer:x}"}} 1\n'
            return f"HTTP/1.0 200 OK\r\n\r\n{page}".encode()
        if request.startswith(b"GET /version"):
            process = self.listener.process
            cluster = "{}.{}.0".format(*process.store.line) if process.data else "not_decided"
            fields = f'"etcdserver": "{process.version}", "etcdcluster": "{cluster}"'
            return f"HTTP/1.0 200 OK\r\n\r\n{{{fields}}}".encode()
        if request.startswith(b"POST /v3"):  # an answer that shows nothing of authentication
            return (
                b'HTTP/1.0 504 Gateway Timeout\r\n\r\n{"message": "etcdserver: request timed out"}'
            )
        return b"HTTP/1.0 404 Not Found\r\n\r\n" if request.startswith(b"GET") else b"\0"

    def close(self):
        pass

    abort = close

    async def wait_closed(self):
        pass
