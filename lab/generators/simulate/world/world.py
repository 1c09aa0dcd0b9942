"""All machines, the time, and a client that writes after every change."""

import hashlib
from contextlib import contextmanager
from datetime import UTC, datetime

from lab.generators.simulate.world import raft
from lab.generators.simulate.world.database import database_of, sealed
from lab.generators.simulate.world.guard import ask_former_peers
from lab.generators.simulate.world.ledger import Ledger
from lab.generators.simulate.world.machine import (
    BLOCKED,
    PANIC,
    REMOVED,
    RESTART_SECONDS,
    File,
    Machine,
    Run,
    StartFailed,
)
from lab.generators.simulate.world.promises import Promises
from lab.generators.simulate.world.time import EPOCH

CLIENT_KEY = b"/orders/last"
REMEMBERED_RUNS = 4


class Controller:
    """Stands for the running command. `terminal.py` has one that can be killed."""

    is_dead = False

    def moment(self):
        """The command could be killed now."""

    def record(self, kind, document):
        """Take note of the JSON of something that was printed."""

    def time_moved(self):
        pass


class World:
    def __init__(self, addresses):
        self.machines = {address: Machine(address) for address in addresses}
        self.seconds = 0.0
        self.changed_at = 0.0
        self.changes = 0  # by commands
        self.reading_pods = 0  # how many of them have created or deleted a pod that only reads
        self.numbers = 100  # for processes, members, leases and tokens
        self.processes = []
        self.leaders = []
        self.lease_ends = {}
        self.tokens = {}  # the user, and the processes that know it
        self.databases = {}  # by their SHA-256: the store, and where it came from
        self.snapshots = {}  # stores, by the SHA-256 that a manifest has
        self.watched = {}  # stores, by the revision at which a watch has seen them
        self.is_paused = False  # the failover of Patroni
        self.patroni_login = None  # the cluster that Patroni has logged in to since its start
        self.kubernetes = None
        self.promises = Promises()
        self.next_writes = []  # what clients do in place of their next puts
        self.failed_probe = None
        self.guards_reach_peers = False  # in the worst case, the network comes up after etcd
        self.ledger = Ledger(self)
        self.controller = Controller()

    @property
    def now(self):
        return EPOCH + self.seconds

    @property
    def leader(self):
        """Of the newest cluster; None without a quorum."""
        newest = self.promises.cluster_id
        return next((each for each in self.leaders if each.data.cluster_id == newest), None)

    def fails(self, machine, probe):
        """Tell whether this probe of a machine, or of its member, fails now."""
        address = machine.node or machine.address
        return self.failed_probe is not None and self.failed_probe.strikes(address, probe)

    def number(self):
        self.numbers += 1
        return self.numbers

    def pass_time(self, seconds):
        self.seconds += seconds
        self.controller.time_moved()
        for process in [each for each in self.processes if each.ends_at <= self.now]:
            self.crash(process)
        if self.start_services():
            self.settle()
        elif self.kubernetes:
            self.kubernetes.report()
        for leader in self.leaders:
            for lease in leader.store.leases:
                if self.lease_ends.get(lease, 0) < self.seconds:
                    raft.replicate(leader, leader.store.revoke(lease))

    @contextmanager
    def change(self, what, *, stops=False):
        """Something that a command does. It can be killed right before and right after it."""
        before = list(self.leaders)
        yield
        self.changes += 1
        self.settle()
        self.promises.check_change(what, before, self.leaders, stops=stops)
        self.controller.moment()

    def settle(self):
        """Let systemd and the members react to what has changed."""
        self.changed_at = self.seconds
        self.start_services()
        while removed := raft.connect(self.processes, self.now):
            self.leave(removed[0])
        self.leaders = raft.elect(self.processes)
        for leader in self.leaders:
            if leader.machine.is_foreign and not (leader.store.writes or self.ledger.is_running):
                self.promises.begin_empty()
            self.promises.check_leader(leader)
        self.ledger.see_change()
        if self.promises.may_return and self.leaders and not self.leader:
            self.promises.return_to(self.leaders[0])
        if self.kubernetes:
            self.kubernetes.report()
        if (leader := self.leader) and not leader.store.is_full:
            self.write(leader)
        self.ledger.look()

    def write(self, leader, key=CLIENT_KEY):
        """Each write has its own value, so that two histories never look the same."""
        write = self.promises.acknowledge()
        self.ledger.owed |= write
        if leader is not self.leader:  # only the ledger knows several histories
            self.promises.acknowledged &= ~write
        value = b"%d" % self.promises.writes
        store, writes = leader.store, leader.store.writes | write
        match self.next_writes.pop() if self.next_writes else None:
            case ("role", name):
                store = store.next(roles=store.roles | {name: frozenset()}, writes=writes)
            case ("delete", old) if old in store.keys:
                store = store.delete([old], writes=writes)
            case _:
                store = store.put(key, value, writes=writes)
        raft.replicate(leader, store)

    def database(self, store, source):
        content = database_of(store)
        self.databases[hashlib.sha256(content).digest()] = store, source
        self.snapshots[hashlib.sha256(sealed(content)).hexdigest()] = store
        return content

    def run_timers(self):
        """Each running member with a backup timer saves a snapshot on its host."""
        for machine in self.machines.values():
            if any(".wants/" in path for path in machine.files):
                self.take_snapshots(machine)

    def take_snapshots(self, machine):
        for process in self.processes:
            if process.machine is machine:
                name = f"{process.options['name']}-{datetime.fromtimestamp(self.now, UTC):%Y%m%dT%H%M%SZ}"
                content = sealed(self.database(process.store, "backup"))
                machine.files[f"/var/backups/etcd/prod/{name}.db"] = File(content)

    # ---- services ----

    def start_services(self):
        """Returns whether a process has started or ended."""
        running = list(self.processes)
        if self.kubernetes:
            self.kubernetes.react()
        for machine in self.machines.values():
            for name, service in machine.services.items():
                if service.is_wanted and not service.process and service.next_start <= self.seconds:
                    self.start_service(machine, name, service)
        return self.processes != running

    def start_service(self, machine, name, service):
        unit = machine.unit(name)
        if unit is None:  # a timer
            return
        run = Run(self.now)
        service.runs = [*service.runs, run][-REMEMBERED_RUNS:]
        try:
            process = run.process = machine.new_process(unit, self.number(), self.now)
            if self.guards_reach_peers:
                ask_former_peers(process, self.processes, self.now)
            self.open_data(process, machine.data, process.options["data-dir"])
        except StartFailed as failure:
            service.failure, service.next_start = str(failure), self.seconds + RESTART_SECONDS
            service.restarts += 1
            run.ended, run.failure = self.now, service.failure
        else:
            service.process, service.failure = process, ""
            self.processes.append(process)

    def open_data(self, process, places, path):
        if path in process.machine.blocked:
            raise StartFailed(BLOCKED.format(path))
        if places.get(path) is None:
            places[path] = raft.new_data(process, self.processes, self.now)
        process.data = places[path]
        if process.data.is_damaged:
            raise StartFailed(PANIC)
        if process.line < process.store.line:
            raise StartFailed(
                "invalid downgrade; server version is lower than determined cluster version"
            )

    def machine_at(self, host):
        """A host, or a pod."""
        return self.machines.get(host) or (self.kubernetes and self.kubernetes.machine_at(host))

    def start(self, service):
        service.is_wanted, service.next_start = True, 0.0

    def stop(self, service):
        self.end_process(service)
        service.is_wanted, service.failure, service.restarts = False, "", 0

    def end_process(self, service):
        if process := service.process:
            self.processes.remove(process)
            for peer in process.peers:
                peer.peers.remove(process)
            service.process, process.data.closed_at = None, self.now
            for run in service.runs[-1:]:
                run.ended = self.now

    def crash(self, process):
        """A command has given it a fatal option, and so answers for the quorum."""
        before, service = list(self.leaders), process.service
        self.end_process(service)
        service.next_start = self.seconds + RESTART_SECONDS
        service.restarts += 1
        self.settle()
        self.promises.check_change("a changed member has ended", before, self.leaders, stops=True)

    def leave(self, process):
        """A removed member exits with 0, so systemd does not start it again."""
        service = process.service
        self.stop(service)
        service.failure = REMOVED
        for run in service.runs[-1:]:
            run.failure = REMOVED

    def power_off(self, machine):
        machine.is_on = False
        machine.locks.clear()
        for service in machine.services.values():
            self.stop(service)

    def boot(self, machine):
        machine.is_on = True
        machine.boots += 1
        for service in machine.services.values():
            if service.is_enabled:
                self.start(service)
