"""The host of a consumer, on which Patroni runs. It stands for `ConsumerHost`.

As the real one, it reads endpoints and paths only when it starts. Unlike that, it never learns
members from etcd.
"""

from urllib.parse import urlsplit

import yaml

from etcdpilot.hosts.connection.login import SshLogin
from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.rendering import patroni_commands as commands
from etcdpilot.rendering.consumer_commands import stopped_command
from lab.generators.simulate.world.host import MemoryHost, files_on
from lab.generators.simulate.world.machine import File
from lab.generators.simulate.world.tls import Party

SETTINGS = "/etc/patroni/config.yml"
STARTED_WITH = "/run/patroni.yml"  # a copy of its settings at its last restart
FIRST_SETTINGS = "scope: shop\nname: one\netcd3:\n  hosts: 127.0.0.1:2379\n"


class PatroniHost:
    def __init__(self, network, consumer):
        self.consumer, self.network, self.world = consumer, network, network.world
        self.host = MemoryHost(network, consumer.title, SshLogin.of(consumer.host, consumer.ssh))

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
            elif line == commands.restart_command(self.consumer):
                assert self.may_restart(), "a restart of Patroni has caused a failover"
                machine.files[STARTED_WITH] = machine.files[SETTINGS]

    def may_restart(self):
        return self.world.is_paused or bool(why_not_served(self.network, self.host.machine))

    async def why_not(self, line):
        machine = self.host.machine
        if line == stopped_command(self.consumer):
            return "> it runs"
        if commands.NO_FAILOVER in line:
            return "" if self.may_restart() else "> Patroni is not paused on this host"
        why = why_not_served(self.network, machine)
        if line.endswith(commands.IS_PAUSED) and not why and not self.world.is_paused:
            return f"> {commands.NOT_PAUSED}"
        return why and f"> {why}"


def why_not_served(network, machine):
    """Empty if Patroni can write to the cluster with the settings and files that it has."""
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
        elif (store := listener.process.store).has_auth:
            user = store.users.get(login.get("username"))
            return (
                "" if user and user.password == login.get("password") else "authentication failed"
            )
        else:
            return ""
    return f"Patroni has not reached etcd: {why}"
