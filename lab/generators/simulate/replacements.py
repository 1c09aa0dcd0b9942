"""All that is not real while a sequence runs. Each name is replaced wherever it was imported."""

import asyncio
import ipaddress
import os
import random
import secrets
import socket
import subprocess
import sys
import threading
import time
from collections import defaultdict
from contextlib import asynccontextmanager, contextmanager, nullcontext
from functools import cache, lru_cache
from importlib import import_module
from pkgutil import walk_packages
from types import SimpleNamespace

import bcrypt
import pyrage
import pytest
import time_machine
from cryptography.hazmat.primitives.kdf import scrypt

import etcdpilot
from etcdpilot.applying import outside_signer
from etcdpilot.console.repair.activity_line import Heartbeat
from etcdpilot.etcd import http_session
from etcdpilot.etcd.api import snapshot_stream
from etcdpilot.etcd.transport import connections, dialer
from etcdpilot.etcd.v2 import v2_client
from etcdpilot.hosts import consumer_host, lost_host_watch, ssh
from etcdpilot.hosts.data_directory import wal_extent
from etcdpilot.hosts.foreign import remote_machine
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.hosts.setup import install_etcd
from etcdpilot.kube import api_factory, port_forward
from etcdpilot.libs import prompts
from etcdpilot.libs.salvage import pipeline
from etcdpilot.libs.snapshot import continuation
from etcdpilot.model import member_refs
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.etcd.v2_api import V2Store
from etcdpilot.model.etcd.versions import Version
from etcdpilot.observing import clock
from etcdpilot.observing.installed import adoptable_members, local_consumers, own_machine
from etcdpilot.observing.probes import handshake, listeners
from etcdpilot.observing.starts import data_copies, data_files, failed_starts, kept_copy_search
from etcdpilot.pki import certificate_parser
from etcdpilot.releases import local_binaries, timeouts
from etcdpilot.rendering import marker, process_options
from etcdpilot.state import lease
from etcdpilot.state.record_types import Stored
from etcdpilot.workflows.backup import backups
from etcdpilot.workflows.context import cluster_file
from etcdpilot.workflows.repair import loop
from etcdpilot.workflows.timers import systemd_timer
from lab.generators.simulate import company
from lab.generators.simulate.documents import record_documents
from lab.generators.simulate.world import disk, raft_files
from lab.generators.simulate.world.connection import MemoryConnection
from lab.generators.simulate.world.database import HASHED
from lab.generators.simulate.world.host import MemoryHost, NotSimulated, start_evidence_of
from lab.generators.simulate.world.kubernetes.api import MemoryKube
from lab.generators.simulate.world.network import Network
from lab.generators.simulate.world.patroni import PatroniHost
from lab.generators.simulate.world.salvage import log_end, salvaged
from lab.generators.simulate.world.time import EPOCH, InlineSshThread, InlineThread, VirtualLoop
from lab.generators.simulate.world.watching import extended

LONGEST_PAUSE = 8.0
# Their results are kept, only for speed: they depend on nothing but their arguments.
PURE = (
    process_options.canonical,
    dialer.client_hello,
    http_session.context_for,
    cluster_file.interpret,
    certificate_parser.read_certificates,
    certificate_parser.load_certificates,
    certificate_parser.facts,
    certificate_parser.signed_by,
    certificate_parser.key_matches,
    certificate_parser.chain,
    marker.marker_text,
    member_refs.retired,
    member_refs.earlier,
)


class Stage:
    """Connects the replaced names with the world of the present sequence."""

    def __init__(self, traveller):
        self.traveller, self.kube = traveller, MemoryKube(self)
        self.clock_error = 0  # the seconds by which the controller is ahead of the hosts

    def enter(self, world, seed):
        self.world, self.network, self.chance = world, Network(world), random.Random(seed)
        self.set_wall_clock()

    def set_wall_clock(self):
        self.traveller.move_to(self.world.now + self.clock_error)

    def run(self, coroutine):
        with asyncio.Runner(loop_factory=lambda: VirtualLoop(self.world)) as runner:
            return runner.run(self.world.controller.supervise(coroutine))

    async def sleep(self, seconds):
        """While nothing changes, a wait polls less and less often."""
        idle = self.world.seconds - self.world.changed_at
        await asyncio.sleep(max(seconds, min(idle, LONGEST_PAUSE)))

    @asynccontextmanager
    async def open_consumer(self, consumer):
        yield PatroniHost(self.network, consumer)


def of_etcdpilot(stage):
    """What etcdpilot has, and what takes its place."""

    async def start_evidence(host, member):
        return start_evidence_of(host.machine, adoptable_members.question_of(member))

    async def read_stored(wanted, name, hosts):
        machine = (await hosts.host(name)).machine
        return start_evidence_of(machine, wanted.machine(name).paths).data.value

    return {
        adoptable_members.stored_data: read_stored,
        data_files.head_at: raft_files.head_at,
        data_copies.copy_of_data: raft_files.noted_copy_of_data,
        data_copies.report_of_copy: raft_files.report_of_copy,
        data_copies.entries_of_copy: raft_files.entries_of_copy,
        data_copies.wal_of_copy: lambda folder: None,
        failed_starts.read_data: raft_files.read_data,
        data_files.data_at: raft_files.data_at,
        data_files.entries_at: raft_files.entries_at,
        kept_copy_search.read_owner: raft_files.read_owner,
        kept_copy_search.read_revision: raft_files.read_revision,
        kept_copy_search.fetch_kept: lambda *given: raft_files.fetch_kept(stage.world, *given),
        ssh.SshHost: type("SshHost", (MemoryHost,), {"__init__": on_network(stage, MemoryHost)}),
        remote_machine.SshThread: lambda: InlineSshThread(stage.world),
        own_machine.serves: lambda *given: stage.network.serves(*given),
        connections.Connection: lambda *given: MemoryConnection(stage.network, *given),
        api_factory.open_api: lambda *_: stage.kube,
        port_forward.forward_into: lambda *_: None,  # the network knows the names of pods
        consumer_host.open_consumer: stage.open_consumer,
        lost_host_watch.host_answers: lambda *given: stage.network.host_answers(*given),
        lost_host_watch.direct_sshd: lambda x: asyncio.sleep(0, (x.host, x.ssh.port)),
        handshake.shake_hands: lambda *given, **more: stage.network.shake_hands(*given, **more),
        handshake.served_chain: lambda *given: stage.network.served_chain(*given),
        listeners.certificate_end: lambda *given: stage.network.certificate_end(*given),
        adoptable_members.start_evidence: start_evidence,
        # A simulated database contains its whole log, and a binary is a text with its release.
        pipeline.salvage: salvaged,
        continuation.write_extended: lambda *given: extended(stage.world, *given),
        time.monotonic: lambda: stage.world.seconds,
        wal_extent.log_end: log_end,
        local_binaries.version_of: lambda binary: Version.parse(binary.read_text()),
        install_etcd.hash_in_advance: lambda directory: None,
        v2_client.v2_store_of: lambda connection: asyncio.sleep(0, V2Store.OFF),
        timeouts.first_answer: forbidden,
        **{function: lru_cache(1024)(function) for function in PURE},
        # No program runs on the machine of the user.
        backups.restore_as_test: lambda *_: asyncio.sleep(
            0, SimpleNamespace(holds=True, seconds=0)
        ),
        outside_signer.run_signer: company.run_signer,
        local_consumers.files_here: lambda: iter(()),
        local_consumers.is_here: lambda host: False,
        own_machine.find_own_etcds: lambda: (),
        own_machine.find_own_members: lambda: (),
    }


def forbidden(*given, **_):
    raise NotSimulated(f"a download, or a real socket or process: {given[1:2]}")


def on_network(stage, kind):
    return lambda self, *given: kind.__init__(self, stage.network, *given)


def of_others(stage):
    """The owner, its attribute, and what takes its place."""
    threads = SimpleNamespace(Thread=InlineThread, Semaphore=threading.Semaphore)
    idle = SimpleNamespace(start=lambda: None, join=lambda: None)
    real_scrypt = scrypt.Scrypt
    # age spends a second on each passphrase.
    keys = defaultdict(pyrage.x25519.Identity.generate)
    passphrases = SimpleNamespace(
        encrypt=lambda plain, words: pyrage.encrypt(plain, [keys[words].to_public()]),
        decrypt=lambda sealed, words: pyrage.decrypt(sealed, [keys[words]]),
    )

    return (
        (asyncio, "run", stage.run),
        (
            asyncio,
            "open_connection",
            lambda *given, **more: stage.network.open_connection(*given, **more),
        ),
        (clock.SystemClock, "sleep", lambda _, seconds: stage.sleep(seconds)),
        (time, "monotonic", lambda: stage.world.seconds),
        (time, "clock_gettime", lambda _: stage.world.seconds),
        (systemd_timer, "own_command", lambda: "/usr/bin/etcdpilot"),
        (LocalMachine, "run", disk.on_controller(LocalMachine.run)),
        (prompts, "threading", threads),
        (Heartbeat, "beating", lambda *_, **__: nullcontext()),  # it follows the real clock
        # No other command waits for the Lease, so it is only renewed when it is confirmed.
        (lease, "threading", SimpleNamespace(**vars(threading) | {"Thread": lambda **_: idle})),
        (
            loop,
            "time",
            SimpleNamespace(
                sleep=lambda seconds: stage.world.pass_time(seconds),
                monotonic=lambda: stage.world.seconds,
            ),
        ),
        (lease.LeaseClock, "sleep", lambda _, seconds: stage.world.pass_time(seconds)),
        (snapshot_stream, "threading", threads),
        (Stored, "value_of", lru_cache(1024)(Stored.value_of)),
        (MemberUrl, "parse", staticmethod(lru_cache(1024)(MemberUrl.parse))),
        (ipaddress, "ip_address", lru_cache(1024)(ipaddress.ip_address)),
        (secrets, "token_bytes", lambda count=None: stage.chance.randbytes(count or 32)),
        (scrypt, "Scrypt", lambda **given: real_scrypt(**given | {"n": 2})),
        (pyrage, "passphrase", passphrases),
        (bcrypt, "hashpw", lambda password, _: HASHED + password),
        (bcrypt, "checkpw", lambda password, hashed: hashed == HASHED + password),
        # A command can also be killed between two writes to its own files.
        (os, "fsync", lambda _: stage.world.controller.moment()),
        (os, "fdatasync", lambda _: stage.world.controller.moment()),
        (socket.socket, "__init__", forbidden),
        (socket, "getaddrinfo", forbidden),
        (subprocess.Popen, "__init__", forbidden),
    )


@cache
def all_modules():
    """Imported before anything is replaced, so that none keeps a replacement afterwards."""
    optional = ("etcdpilot.__main__", "etcdpilot.testing", "etcdpilot.features", "etcdpilot.libs")
    for module in walk_packages(etcdpilot.__path__, "etcdpilot."):
        if not module.name.startswith(optional) or ".features.keys" in module.name:
            import_module(module.name)
    import_module("etcdpilot.features.cfssl.command")
    return [module for name, module in sys.modules.items() if name.startswith("etcdpilot")]


def replace_everywhere(patch, pairs):
    """Each pair is a function or a value of etcdpilot, and what takes its place."""
    replaced = {id(real): stand_in for real, stand_in in pairs}
    for module in all_modules():
        if replaced.keys().isdisjoint(map(id, vars(module).values())):
            continue  # most modules; this test is several times as fast as the loop
        for name, value in list(vars(module).items()):
            if id(value) in replaced:
                patch.setattr(module, name, replaced[id(value)])


@contextmanager
def simulated():
    all_modules()
    with time_machine.travel(EPOCH, tick=False) as traveller, pytest.MonkeyPatch.context() as patch:
        stage = Stage(traveller)
        replace_everywhere(patch, of_etcdpilot(stage).items())
        for owner, name, stand_in in of_others(stage):
            patch.setattr(owner, name, stand_in)
        record_documents(patch, stage)
        yield stage
