"""Runs a sequence on the hosts of `lab/generators/simulate`, in this process."""

import hashlib
import io
import os
import pickle
from contextlib import contextmanager
from copy import replace

import pytest

from etcdpilot.hosts.lock_on_host import STALE_SECONDS
from etcdpilot.libs.snapshot.continuation import write_extended
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.observing.keys.snapshot_comparison import Comparison
from etcdpilot.workflows.backup import backups
from etcdpilot.workflows.backup.drill import Drilled
from lab.generators.simulate import folder, replacements, terminal
from lab.generators.simulate.site import open_site
from lab.generators.simulate.variants import HOSTS, OLD
from lab.generators.simulate.world import host, raft
from lab.generators.simulate.world.database import opened
from lab.generators.simulate.world.machine import Machine
from lab.generators.simulate.world.store import Store
from lab.generators.simulate.world.tls import Party, handshake
from lab.generators.simulate.world.world import World
from lab.generators.stores.quota import limited
from lab.support.local.commands import Ended


class QuietWorld(World):
    """Only the sequence writes keys. It does so in `meanwhile` whenever a watch has waited."""

    leader = None
    meanwhile = iter(())

    def settle(self):
        super().settle()
        next(self.meanwhile, None)


class SimulatedHosts:
    def __init__(self, simulation):
        self.simulation, self.home = simulation, simulation.home
        self.clock_error = 0
        self.beginnings = {}
        simulation.stage.set_wall_clock = self.set_wall_clock

    @property
    def now(self):
        return self.world.now

    def set_wall_clock(self):
        self.simulation.stage.traveller.move_to(self.now + self.clock_error)

    @contextmanager
    def fresh(self, sequence):
        os.chdir(self.home)
        folder.put_back(self.home, {})
        self.world = QuietWorld(HOSTS[:3])
        self.capacities = {}
        self.seed, self.clock_error = sequence.seed, 0
        self.simulation.stage.enter(self.world, "beginning")
        yield

    def settings(self, site):
        source = {"directory": str(self.simulation.binaries(OLD))}
        members = [{"name": "etcd-0", "host": HOSTS[site.number]}]
        return {"etcd": {"version": OLD, "source": source}, "members": members}

    def run(self, site, words, environment, killed_at=0, meanwhile=()):
        if self.world.seconds:
            return self.type_in(site, words, environment, killed_at, meanwhile)
        return self.begin(site, words, environment)

    def begin(self, site, words, environment):
        """Build the first cluster only once for each cluster file."""
        text = (site.folder / "cluster.yaml").read_text()
        if text not in self.beginnings:
            ended = self.type_in(site, words, environment, 0, ())
            self.beginnings[text] = ended, pickle.dumps(self.world), folder.copy_of(site.folder)
        ended, world, files = self.beginnings[text]
        folder.put_back(site.folder, files)
        self.world = pickle.loads(world)
        self.simulation.stage.enter(self.world, self.seed)
        return ended

    def type_in(self, site, words, environment, killed_at, meanwhile):
        os.chdir(site.folder)
        os.environ.update(environment)
        self.world.meanwhile = iter(meanwhile)
        self.clock_error = site.clock_error
        with limited(self.capacities):
            result = self.simulation.run(words, killed_at)
        self.world.meanwhile = iter(())
        if result.code == terminal.KILLED:
            self.pass_time(STALE_SECONDS)  # its lock on the host expires
        return Ended(result.code, result.out, without_lines(result.text, result.out))

    def pass_time(self, seconds):
        self.world.pass_time(seconds)

    def member(self, site):
        return self.world.machines[HOSTS[site.number]].service("etcd").process

    def cluster_id(self, site):
        return f"{self.member(site).data.cluster_id:x}"

    def write(self, site, key, value):
        """Put a key, or delete it if the value is None. Returns the revision."""
        member = self.member(site)
        if value is None:
            raft.replicate(member, member.store.delete([key.encode()]))
        else:
            raft.replicate(member, member.store.put(key.encode(), value.encode()))
        return member.store.revision

    def compact(self, site, revision):
        member = self.member(site)
        raft.replicate(member, member.store.compact(revision))

    def keys(self, site):
        keys = self.member(site).store.keys.values()
        return {each.key.decode(): each.value.decode() for each in keys}

    def accepts(self, site, credentials):
        server = self.member(site).party()
        outcome = handshake(Party(*credentials), server, HOSTS[site.number], self.world.now)
        return outcome is HandshakeOutcome.ACCEPTED

    def wipe(self, site):
        address = HOSTS[site.number]
        self.world.power_off(self.world.machines[address])
        self.world.machines[address] = Machine(address)
        self.world.settle()


def without_lines(screen, stdout):
    known = set(stdout.splitlines(keepends=True))
    return "".join(line for line in screen.splitlines(keepends=True) if line not in known)


def store_in(snapshot):
    """Read the keys from the file itself, so that a restore has only what the command has built."""
    assert hashlib.sha256(snapshot[:-32]).digest() == snapshot[-32:], "a damaged file is restored"
    with opened(snapshot) as database:
        history = tuple(database.items(database.bucket(b"key")))
        revisions = read_revisions(database)
    store = Store({}, line=(3, 5), history=history, revision=0, compacted=revisions.compacted)
    return replace(store, keys=store.keys_at(revisions.current), revision=revisions.current)


def restored_from_file(world, snapshot, arguments, restored_data=host.restored_data):
    world.databases[snapshot[-32:]] = store_in(snapshot), "backup"
    return restored_data(world, snapshot, arguments)


async def drill(snapshot, name, *_):
    keys = store_in(snapshot.read_bytes()).keys
    return Drilled(name, OLD, 0.0, Comparison(len(keys), 0, 0, ()))


class Bytes(io.RawIOBase):
    """The `buffer` of a simulated stdout."""

    def __init__(self, stdout):
        self.stdout = stdout

    def write(self, data):
        return self.stdout.write(data.decode())


@contextmanager
def simulated_hosts():
    with open_site() as simulation, pytest.MonkeyPatch.context() as patch:
        patch.setattr(replacements, "extended", lambda _, *given: write_extended(*given))
        patch.setattr(host, "restored_data", restored_from_file)
        patch.setattr(terminal.Stdout, "buffer", property(Bytes), raising=False)
        patch.setattr(terminal.Keyboard, "isatty", lambda _: False)
        replacements.replace_everywhere(patch, [(backups.restore_as_test, drill)])
        yield SimulatedHosts(simulation)
