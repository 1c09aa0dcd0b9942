"""The host of a consumer, on which Patroni runs. It stands for `ConsumerHost`.

As the real one, it reads endpoints and paths only when it starts. Unlike that, it never learns
members from etcd, and has no replica. After a restore, it hangs until it is restarted. It writes
its keys only when etcdpilot starts it.
"""

import json
from urllib.parse import urlsplit

import yaml

from etcdpilot.hosts.connection.ssh_login import SshLogin
from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.rendering import patroni_commands as commands
from etcdpilot.rendering.consumer_commands import stopped_command
from lab.generators.simulate.world import raft
from lab.generators.simulate.world.host import MemoryHost, files_on
from lab.generators.simulate.world.machine import File
from lab.generators.simulate.world.tls import Party

SETTINGS = "/etc/patroni/config.yml"
STARTED_WITH = "/run/patroni.yml"  # a copy of its settings at its last restart
STOPPED = "/run/patroni.stopped"
CONFIG, LEADER = b"/service/shop/config", b"/service/shop/leader"
FIRST_SETTINGS = "scope: shop\nname: one\netcd3:\n  hosts: 127.0.0.1:2379\n"


class PatroniHost:
    def __init__(self, network, consumer):
        self.consumer, self.network, self.world = consumer, network, network.world
        self.host = MemoryHost(network, consumer.title, SshLogin.of(consumer.host, consumer.ssh))
        read_pause(self.world)

    async def look(self, paths, texts):
        return files_on(self.host.machine, paths, texts)

    async def shared(self, paths):
        return frozenset()

    async def system_bundle(self):
        return ""

    async def clock(self):
        return int(self.world.now)

    async def keep_copies(self, copies):
        async with self.host.changing("copying files") as machine:
            machine.files |= {copy: machine.files[path] for path, copy in copies.items()}

    async def write(self, files):
        async with self.host.changing("writing files") as machine:
            for file in files:
                machine.files[file.path] = File(file.data, file.mode, "postgres", self.world.now)

    async def remove(self, path):
        async with self.host.changing("removing a file") as machine:
            machine.files.pop(path, None)

    async def do(self, doing, line):
        async with self.host.changing(doing) as machine:
            if line.endswith((commands.PAUSE, commands.RESUME)):
                if why := why_not_served(self.network, machine):
                    raise self.host.failed(why)
                self.world.is_paused = line.endswith(commands.PAUSE)
                if CONFIG in self.world.leader.store.keys:
                    self.put(CONFIG, self.config)
            elif line == commands.restart_command(self.consumer):
                assert self.may_restart(), "a restart of Patroni has caused a failover"
                self.start(machine)
            elif line == commands.stop_command(self.consumer):
                machine.files[STOPPED] = File(b"")
            elif line == commands.start_command(self.consumer):
                self.start(machine)
                self.take_lock(machine)

    def start(self, machine):
        machine.files[STARTED_WITH] = machine.files[SETTINGS]
        machine.files.pop(STOPPED, None)
        self.world.patroni_login = None

    def take_lock(self, machine):
        if why_not_served(self.network, machine) or self.world.leader.store.is_full:
            return
        if CONFIG not in self.world.leader.store.keys:
            self.put(CONFIG, self.config)
        self.put(LEADER, b"one")

    @property
    def config(self):
        return json.dumps({"ttl": 30} | ({"pause": True} if self.world.is_paused else {})).encode()

    def put(self, key, value):
        raft.replicate(self.world.leader, self.world.leader.store.put(key, value))

    async def output_of(self, doing, line):
        """Without etcd, a Patroni that is not paused has demoted its primary."""
        machine = self.host.machine
        if STOPPED in machine.files:
            return "unit: inactive\nstopped by etcdpilot: yes\nDatabase cluster state: in production\npostgres: runs"
        leads = self.world.is_paused or not why_not_served(self.network, machine)
        answer = {"state": "running", "role": "primary" if leads else "replica"}
        answer |= {"xlog": {"location": 1}, "timeline": 1, "pause": self.world.is_paused}
        return f"unit: active\napi: {json.dumps(answer)}"

    def may_restart(self):
        return self.world.is_paused or bool(why_not_served(self.network, self.host.machine))

    async def why_not(self, line):
        machine = self.host.machine
        if line == stopped_command(self.consumer):
            return "" if STOPPED in machine.files else "> it runs"
        if commands.NO_FAILOVER in line:
            return "" if self.may_restart() else "> Patroni is not paused on this host"
        why = why_not_served(self.network, machine)
        if line.endswith(commands.IS_PAUSED) and not why and not self.world.is_paused:
            return f"> {commands.NOT_PAUSED}"
        return why and f"> {why}"


def read_pause(world):
    """Tell whether the failover is paused. Once etcd has Patroni's configuration, that decides."""
    if world.leader and (config := world.leader.store.keys.get(CONFIG)):
        world.is_paused = "pause" in json.loads(config.value)
    return world.is_paused


def why_not_served(network, machine):
    """Empty if Patroni can write to the cluster with the settings and files that it has."""
    if STOPPED in machine.files:
        return "Patroni is stopped"
    login = yaml.load(machine.read(SETTINGS), yaml.CSafeLoader)["etcd3"]
    settings = yaml.load(machine.read(STARTED_WITH) or FIRST_SETTINGS, yaml.CSafeLoader)["etcd3"]
    party = Party(*(machine.read(settings.get(name)) for name in ("cacert", "cert", "key")))
    hosts = settings["hosts"]
    why = "no member listens"
    for address in hosts.split(",") if isinstance(hosts, str) else hosts:
        place = urlsplit(f"//{address}")
        outcome, listener = network.meet(
            settings.get("protocol", "http"), place.hostname, place.port, party
        )
        if outcome is not HandshakeOutcome.ACCEPTED:
            why = outcome.value
        elif listener.process.leader is not network.world.leader or not listener.process.leader:
            why = "no leader"
        elif has_old_login(network.world, listener.process):
            why = "its calls hang since the restore"
        elif (store := listener.process.store).has_auth:
            user = store.users.get(login.get("username"))
            return (
                "" if user and user.password == login.get("password") else "authentication failed"
            )
        else:
            return ""
    return f"Patroni has not reached etcd: {why}"


def has_old_login(world, process):
    if world.patroni_login is None or not process.store.was_restored:
        world.patroni_login = process.data.cluster_id
    return world.patroni_login != process.data.cluster_id
