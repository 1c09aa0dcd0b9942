"""A lab: some test hosts, the network between them, and a controller, on which etcdpilot runs.

The controller is not a host. It has its own network namespace and home directory, and
otherwise uses the files of this machine.
"""

from __future__ import annotations

import os
import socket
import subprocess
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from copy import replace
from pathlib import Path
from typing import Any

from lab.hosts import keys, latency, ledger, names, network, partitions
from lab.hosts.host import Host
from lab.hosts.machine import Machine
from lab.hosts.network import CONTROLLER, Node, node_of
from lab.hosts.readiness import why_not
from lab.support import forking
from lab.support.programs import LabError


class Lab:
    """The hosts `h1` … `hN`, which only the controller and the other hosts can reach.

    `clean` sets how many of them are in use. Methods for faults of the network also accept `ctl`,
    the name of the controller."""

    def __init__(self, record: ledger.Run) -> None:
        self._record = record
        self._all = [Host(Machine(record, node_of(name))) for name in record.hosts]
        self._additional_addresses: list[
            tuple[str, str]
        ] = []  # names of hosts, and their additional addresses

    # Start and stop

    @classmethod
    def up(
        cls,
        count: int = 3,
        *,
        owner: int | None = None,
        purpose: str = "tests",
        node_image: str = "",
    ) -> Lab:
        """Start a lab with `count` booted hosts.

        `owner`: a PID, by default that of this process. If this process ends without `down`, the
        next lab removes this one.
        `node_image`: see `lab.hosts.kubernetes`."""
        if (reason := why_not()) is not None:
            raise LabError(reason)
        ledger.clear_leftovers()
        lab = cls(ledger.new_run(ledger.Owner.of(owner or os.getpid()), purpose, node_image))
        try:
            network.build_switch(lab.prefix)
            lab.clean(count)
        except BaseException:
            lab.down()
            raise
        return lab

    @classmethod
    def existing(cls, record: ledger.Run) -> Lab:
        """A lab that another process has started."""
        return cls(record)

    def down(self) -> None:
        """Remove the lab and everything that belongs to it."""
        for host in self._all:
            host.stop_injecting()
        ledger.remove_lab(self._record)

    def __enter__(self) -> Lab:
        return self

    def __exit__(self, *_: object) -> None:
        self.down()

    def clean(self, count: int | None = None) -> None:
        """Boot `count` hosts with the files of the base image. Default: as many as are in use.

        This also ends all faults and the DNS server, and gives the controller a new home directory.
        Other hosts of the lab are turned off, and their files are deleted."""
        count = len(self.hosts) if count is None else count
        self.heal()
        names.stop_serving(self.folder)
        self._add_up_to(count)
        self._new_home(())
        used, unused = self._all[:count], self._all[count:]
        _all_at_once(unused, Host.delete_files)
        _all_at_once(used, _boot_clean)

    def power_cut_all(self) -> None:
        """Cut the power of all hosts at the same time. See `Host.power_cut`."""
        _all_at_once(self.hosts, Host.power_cut)

    def power_on_all(self) -> None:
        """Boot all hosts with their present files. Returns when sshd answers on all of them."""
        _all_at_once(self.hosts, Host.power_on)

    # Hosts

    @property
    def prefix(self) -> str:
        return self._record.prefix

    @property
    def folder(self) -> Path:
        return self._record.folder

    @property
    def hosts(self) -> tuple[Host, ...]:
        """The hosts in use. They may be on or off."""
        return tuple(host for host in self._all if host.installed)

    @property
    def all_hosts(self) -> tuple[Host, ...]:
        """All hosts that this lab ever had, also those that are not in use now."""
        return tuple(self._all)

    def host(self, name: str) -> Host:
        for host in self._all:
            if host.name == name:
                return host
        raise LabError(
            f"unknown host {name!r}; the hosts are {', '.join(host.name for host in self._all)}"
        )

    # The controller

    @property
    def home(self) -> Path:
        """The home directory of the controller. `.ssh` has a key, known_hosts and a config. `clean`
        creates all this again."""
        return self.folder / "home"

    def environment(self, **more: str) -> dict[str, str]:
        """The environment for commands on the controller: that of this process with another HOME,
        and without variables that would select other clusters or SSH keys."""
        kept = {
            name: value
            for name, value in os.environ.items()
            if name == "ETCDPILOT_PROBE_SCALE" or not name.startswith(_NOT_INHERITED)
        }
        no_watch = {"ETCDPILOT_WATCH_AFTER_CHANGE": "0s"}  # it would add 15 s to every change
        return {**kept, **no_watch, "HOME": str(self.home), **more}

    def controller(
        self,
        argv: Sequence[str | Path],
        *,
        check: bool = True,
        timeout: float = 110,
        env: Mapping[str, str] | None = None,
        **more: Any,
    ) -> subprocess.CompletedProcess[str]:
        """Run a command on the controller. `more` is passed to `subprocess.run`.

        If the command fails, this raises LabError with its whole output, unless `check` is
        False."""
        options = {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True, **more}
        if "input" in more:
            del options["stdin"]
        command = self.controller_argv(argv)
        done = subprocess.run(
            command, env=self.environment(**(env or {})), timeout=timeout, check=False, **options
        )
        if check and done.returncode != 0:
            raise LabError(
                f"`{' '.join(map(str, argv))}` failed with exit code {done.returncode}:\n{done.stdout}{done.stderr}"
            )
        return done

    def run_etcdpilot(
        self,
        argv: Sequence[str | Path],
        *,
        cwd: Path,
        env: Mapping[str, str] | None = None,
        **more: Any,
    ) -> subprocess.CompletedProcess[str]:
        """Run a command of etcdpilot on the controller. `more` is passed to `forking.run`."""
        return forking.run(
            list(map(str, argv)),
            cwd=cwd,
            env=self.environment(**(env or {})),
            inside=tuple(self.controller_argv([])),
            **more,
        )

    def start(
        self, argv: Sequence[str | Path], *, env: Mapping[str, str] | None = None, **more: Any
    ) -> subprocess.Popen[Any]:
        """Start a command on the controller without waiting for it. The process that is returned is
        the command itself, so a test can kill it."""
        options = {"stdin": subprocess.DEVNULL, **more}
        return subprocess.Popen(
            self.controller_argv(argv), env=self.environment(**(env or {})), **options
        )

    def controller_argv(self, argv: Sequence[str | Path]) -> list[str]:
        return ["ip", "netns", "exec", CONTROLLER.namespace(self.prefix), *map(str, argv)]

    def inside_controller(self) -> AbstractContextManager[None]:
        """Move this thread into the controller's network, so that Python code can connect to hosts.
        See `network.inside`."""
        return network.inside(CONTROLLER.namespace(self.prefix))

    def inside_host(self, name: str) -> AbstractContextManager[None]:
        """Move this thread into the network of a host, with its loopback and its addresses."""
        return network.inside(node_of(name).namespace(self.prefix))

    def connect(self, address: str, port: int, timeout: float = 5) -> socket.socket:
        """Open a TCP connection from the controller. All threads of this process can use it."""
        with self.inside_controller():
            return socket.create_connection((address, port), timeout=timeout)

    def ssh_argv(
        self,
        host: Host | str,
        *command: str,
        user: str = "root",
        port: int = 22,
        ipv6: bool = False,
    ) -> list[str]:
        """The command line for a login with OpenSSH. Any process of this machine can run it."""
        host = self.host(host) if isinstance(host, str) else host
        options = ["-F", str(self.home / ".ssh/config"), "-p", str(port)]
        address = host.address6 if ipv6 else host.address
        return self.controller_argv(["ssh", *options, f"{user}@{address}", *command])

    # Names and addresses

    def dns(self, records: Iterable[names.Record]) -> None:
        """Let the hosts and the controller resolve these names, and no others. known_hosts gets
        them too. Another call replaces them."""
        records = tuple(records)
        names.serve(self.prefix, self.folder, records)
        known = {
            record.name: record.address for record in records if isinstance(record, names.Address)
        }
        (self.home / ".ssh/known_hosts").write_text(self._known_hosts(known), encoding="utf-8")
        resolver = f"nameserver {network.DNS_ADDRESS}\n"
        self._controller_files(resolver)
        for host in self.hosts:
            host.write_offline("etc/resolv.conf", resolver)
        with self.inside_controller():
            if not any(names.answers() for _ in range(5)):
                raise LabError(
                    f"the DNS server at {network.DNS_ADDRESS} does not answer the controller"
                )

    def add_second_address(self, host: Host, address: str) -> None:
        """Give a host an additional address on its interface, and add it to known_hosts. The host
        keeps it until `remove_additional_addresses`."""
        network.add_address(self.prefix, node_of(host.name), address)
        self._additional_addresses.append((host.name, address))
        known = {own: self.host(name).address for name, own in self._additional_addresses}
        (self.home / ".ssh/known_hosts").write_text(self._known_hosts(known), encoding="utf-8")

    def remove_additional_addresses(self) -> None:
        """Remove all additional addresses from the hosts."""
        while self._additional_addresses:
            name, address = self._additional_addresses.pop()
            network.drop_address(self.prefix, node_of(name), address)

    def freeze_dns(self) -> None:
        """Suspend the DNS server. Programs that look up a name wait until their own timeout.
        Another call of `dns` ends this."""
        names.freeze(self.folder)

    # Faults of the network

    def cut(self, source: str, target: str, *, both_ways: bool = True) -> None:
        """Drop all packets from `source` to `target`, without an error for the sender. With
        `both_ways`, also those from `target` to `source`."""
        pairs = [(node_of(source), node_of(target))]
        if both_ways:
            pairs.append((node_of(target), node_of(source)))
        partitions.cut(self.prefix, pairs)

    def isolate(self, name: str, *, keep: Iterable[str] = ()) -> None:
        """Drop all packets between a node and the others, except the nodes in `keep`. With
        `keep=["ctl"]`, the controller still reaches it."""
        for other in self._nodes():
            if other.name not in {name, *keep}:
                self.cut(name, other.name)

    def partition(self, *groups: Iterable[str]) -> None:
        """Cut the network between groups of nodes. Nodes in no group still reach all others."""
        sides = [tuple(group) for group in groups]
        for index, side in enumerate(sides):
            for left in side:
                for right in (name for other in sides[index + 1 :] for name in other):
                    self.cut(left, right)

    def latency(self, milliseconds: float, *only: str) -> None:
        """Delay all packets that these nodes send. Default: all nodes, with the controller. A
        round trip then takes longer by twice this time."""
        for node in self._nodes():
            if not only or node.name in only:
                latency.slow_down(self.prefix, self.folder, node, milliseconds)

    def loss(self, percent: float) -> None:
        """Drop this share of all packets at random, in each direction."""
        partitions.lose(self.prefix, percent)

    def heal(self) -> None:
        """End all faults of the network, and faults of disks such as `Host.slow_disk`.

        Names and additional addresses stay."""
        partitions.heal(self.prefix)
        for node in self._nodes():
            latency.speed_up(self.prefix, self.folder, node)
        for host in self._all:
            host.replug()
            host.stop_injecting()

    def require_jump_host(self, target: str, jump: str) -> None:
        """Let the controller reach `target` only through the jump host `jump`.

        This drops all packets between the controller and `target`, and adds ProxyJump to the
        controller's ssh config."""
        self.cut(CONTROLLER.name, target)
        through, to = self.host(jump), self.host(target)
        block = f"Host {to.address} {to.address6} {to.name}\n    ProxyJump root@{through.address}\n"
        config = self.home / ".ssh/config"
        config.write_text(block + config.read_text(encoding="utf-8"), encoding="utf-8")

    def _nodes(self) -> list[Node]:
        return [CONTROLLER, *(node_of(host.name) for host in self._all)]

    def _add_up_to(self, count: int) -> None:
        new = [node_of(f"h{number}") for number in range(len(self._all) + 1, count + 1)]
        if not new:
            return
        self._record = replace(
            self._record, hosts=(*self._record.hosts, *(node.name for node in new))
        )
        ledger.save(self._record)
        network.plug_in(self.prefix, new)
        keys.make_run_keys(self.folder / "keys", new)
        self._all += [Host(Machine(self._record, node)) for node in new]

    def _new_home(self, known: Iterable[tuple[str, str]]) -> None:
        keys.write_home(self.home, self.folder / "keys", self._known_hosts(dict(known)))
        self._controller_files("")

    def _known_hosts(self, known: Mapping[str, str]) -> str:
        return keys.known_hosts(
            self.folder / "keys", (node_of(host.name) for host in self._all), known
        )

    def _controller_files(self, resolver: str) -> None:
        """Write the files that `ip netns exec` shows instead of this machine's /etc/hosts and
        /etc/resolv.conf. So the controller cannot resolve names of the outside world."""
        etc = Path("/etc/netns") / CONTROLLER.namespace(self.prefix)
        etc.mkdir(parents=True, exist_ok=True)
        (etc / "hosts").write_text("127.0.0.1 localhost\n::1 localhost\n", encoding="ascii")
        (etc / "resolv.conf").write_text(resolver, encoding="ascii")


_NOT_INHERITED = ("ETCD", "SSH_", "XDG_", "PYTEST_")


def _boot_clean(host: Host) -> None:
    host.reset_files()
    host.power_on()


def _all_at_once(hosts: Sequence[Host], do: Callable[[Host], None]) -> None:
    if hosts:
        with ThreadPoolExecutor(len(hosts)) as pool:
            list(pool.map(do, hosts))
