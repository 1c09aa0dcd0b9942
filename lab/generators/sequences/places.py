"""Where a sequence runs: as processes on this machine, or on test hosts with systemd. Both have the
same interface."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from copy import replace
from pathlib import Path
from typing import Any

import yaml

from lab.generators.faults.faults import NEW_DISK
from lab.generators.faults.operations import move_to
from lab.generators.faults.stages import SavedClusters
from lab.generators.sequences.sequence import MOST_MEMBERS, ExpectedState, Sequence, Variant, Words
from lab.hosts.etcd_binaries import etcd_folder
from lab.hosts.host import Host
from lab.hosts.installations import foreign_layouts
from lab.hosts.site import Site
from lab.support.crash_injection import WITH_CRASH
from lab.support.etcd_versions import Etcd
from lab.support.local.changing import Cluster
from lab.support.regret.stories import in_place
from lab.support.waits import until

BOOT = 120.0
LINES = 40  # of a member's log that are kept with a failure
KEYS = {"CACERT": "ca.crt", "CERT": "client.crt", "KEY": "client.key"}
SAVED = "saved.db"  # the backup of a cluster without a cluster file
Undo = Callable[[], object]

FILE = """\
name: dev
etcd:
  version: {release}
  timers: loopback
  options:
    auto-compaction-mode: periodic
    auto-compaction-retention: 1h
  source: {{directory: {folder}}}
hosts: {{kind: local}}
tls: {{mode: {mode}}}
members:
"""
# The writer logs in with etcdpilot's certificate, or without TLS as this user.
WRITER = "writer"
AUTH = f"""\
auth:
  users:
    - {{name: {WRITER}, roles: [root], login: password}}
"""
# Clusters of other tools to which etcdpilot can add members: the CA key is on their hosts.
LAYOUTS = {
    "debian": foreign_layouts.DEBIAN,
    "one-directory": foreign_layouts.ALLBLUE,
    "etcd-conf": foreign_layouts.CONF,
    "etcdadm": foreign_layouts.ETCDADM,
}


def nothing() -> None:
    """Ends a fault that needs no end."""


class Place(ABC):
    """A cluster and its controller. Methods that begin a fault return a function that ends it."""

    name: str  # of the cluster
    folder: Path  # the folder in which the controller runs
    file: Path
    state: Path
    confirmed: Words = ("--yes",)  # for commands that replace the whole cluster
    variant: Variant

    @abstractmethod
    def start(self, sequence: Sequence) -> None:
        """Create the healthy cluster with which the sequence begins."""

    @abstractmethod
    def spawn(self, words: list[str], **more: Any) -> subprocess.Popen[Any]:
        """Start a process on the controller."""

    @abstractmethod
    def endpoints(self) -> list[str]:
        """All client URLs that members may have during the sequence."""

    @abstractmethod
    def client_url(self, name: str) -> str:
        """The present client URL of the member."""

    @abstractmethod
    def log_tails(self) -> str:
        """The end of every member's log."""

    @abstractmethod
    def address_words(self, name: str) -> Words:
        """The arguments that `member add` needs after the name."""

    @abstractmethod
    def running(self) -> set[str]:
        """The members whose etcd runs, as the operating system sees it."""

    @abstractmethod
    def kill(self, name: str) -> Undo: ...

    @abstractmethod
    def suspend(self, name: str) -> Undo: ...

    @abstractmethod
    def wipe(self, name: str) -> Undo:
        """Stop the member, and remove its data directory."""

    def cut_off(self, name: str) -> Undo:
        """Cut the member off from the other members, but not from the controller. Local members are
        suspended instead."""
        return self.suspend(name)

    def cut_off_controller_from(self, name: str) -> Undo:
        return self.suspend(name)

    def crash(self, name: str) -> Undo:
        """Cut the power of its host. Local members are killed instead."""
        return self.kill(name)

    def fill_disk(self, name: str) -> Undo:
        """Fill the disk of a host while a member joins there. Does nothing for local members,
        because other programs use the same disk."""
        return nothing

    @abstractmethod
    def time_passes(self) -> None:
        """Let half a minute pass for the locks of controllers that were killed or suspended, so
        that others can take them over."""

    def as_typed(self, words: Words) -> Words:
        """The command that does the same here, with the options that select the cluster."""
        return words

    def second_controller(self) -> Path:
        """The folder of another controller of the same cluster."""
        return self.folder

    def move(self, name: str) -> Words | None:
        """The arguments of `member update` that give the member another address of its host. None
        if it has no other address."""
        return None

    @abstractmethod
    def close(self) -> None: ...

    # The same for local members and test hosts

    @property
    def scheme(self) -> str:
        return "https" if self.variant.tls else "http"

    def login(self) -> str:
        """USER:PASSWORD, if clients need one."""
        if self.variant.tls or not self.variant.auth:
            return ""
        return f"{WRITER}:{self.password_file(WRITER).read_text().strip()}"

    def password_file(self, user: str) -> Path:
        return self.state / "passwords" / user

    def add_user(self, name: str) -> None:
        line = f"    - {{name: {name}, roles: [root], login: password}}\n"
        self.file.write_text(self.file.read_text().replace(AUTH, AUTH + line))

    def run(self, words: list[str], timeout: float, **more: Any) -> tuple[int | None, str]:
        """Exit code and output. The code is None if the command was killed after `timeout`
        seconds."""
        process = self.spawn(
            words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **more
        )
        try:
            out, _ = process.communicate(timeout=timeout)
            return process.returncode, out
        except subprocess.TimeoutExpired:
            process.kill()
            out, _ = process.communicate()
            return None, out

    def etcdctl(
        self, agreed: ExpectedState, *words: str, login: str = "", certificate: Path | None = None
    ) -> str:
        """The output of etcdctl; empty if it failed. By default, it has etcdpilot's certificate."""
        access = {"ETCDCTL_API": "3"}
        if self.variant.tls:
            access |= {f"ETCDCTL_{name}": str(self.state / file) for name, file in KEYS.items()}
        if certificate:
            key = certificate.with_suffix(".key")
            access |= {"ETCDCTL_CERT": str(certificate), "ETCDCTL_KEY": str(key)}
        if login := login or self.login():
            access["ETCDCTL_USER"] = login
        program = str(etcd_folder() / agreed.release / "etcdctl")
        settings = [f"{name}={value}" for name, value in access.items()]
        process = self.spawn(
            ["env", *settings, program, *words],
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
        )
        out, _ = process.communicate(timeout=60)
        return out if process.returncode == 0 else ""

    def edit(self, option: str, value: str) -> None:
        """Set an option in the cluster file, and change nothing else."""
        text = self.file.read_text()
        if "\n  options:\n" not in text:
            text = text.replace("\netcd:\n", "\netcd:\n  options:\n")
        if f" {option}: " not in text:
            text = text.replace("\n  options:\n", f"\n  options:\n    {option}: \n")
        text, count = re.subn(rf"(?m)^(\s+{option}: ).*$", rf"\g<1>{value}", text)
        assert count == 1, f"{option} is not in {self.file}"
        self.file.write_text(text)


class LocalPlace(Place):
    name = "dev"

    def __init__(self, folder: Path) -> None:
        self.cluster = Cluster.at(folder)
        self.folder, self.state, self.file = folder, self.cluster.state, self.cluster.file

    def start(self, sequence: Sequence) -> None:
        from lab.support.local.changing import reserve_port_pairs

        self.cluster.ports = reserve_port_pairs()
        self.state.mkdir(parents=True, mode=0o700)
        self.state.parent.chmod(0o700)
        self.variant, release = sequence.variant, sequence.release
        mode = "mutual" if self.variant.tls else "off"
        text = FILE.format(release=release, folder=etcd_folder() / release, mode=mode)
        text += "".join(self.cluster.line(number) + "\n" for number in range(sequence.members))
        self.file.write_text(text + (AUTH if self.variant.auth else ""))
        self.cluster.run("up")

    def spawn(self, words: list[str], **more: Any) -> subprocess.Popen[Any]:
        return subprocess.Popen(
            words,
            **{"stdin": subprocess.DEVNULL, "cwd": self.folder, **more},
            env=self.cluster.environment,
        )

    def endpoints(self) -> list[str]:
        return [f"{self.scheme}://127.0.0.1:{client}" for client, _ in self.cluster.ports]

    def client_url(self, name: str) -> str:
        return self.endpoints()[number_of(name)]

    def log_tails(self) -> str:
        logs = sorted(self.state.glob("members/*/etcd.log"))
        return "\n".join(
            f"{log.parent.name}:\n{''.join(log.read_text().splitlines(True)[-LINES:])}"
            for log in logs
        )

    def address_words(self, name: str) -> Words:
        client, peer = self.cluster.ports[number_of(name)]
        return ("--client-port", str(client), "--peer-port", str(peer))

    def running(self) -> set[str]:
        return set(self.cluster.members())

    def kill(self, name: str) -> Undo:
        self.signal(name, signal.SIGKILL)
        while name in self.cluster.members():
            time.sleep(0.01)
        return nothing

    def suspend(self, name: str) -> Undo:
        pid = self.signal(name, signal.SIGSTOP)
        return lambda: pid == self.cluster.members().get(name) and self.signal(name, signal.SIGCONT)

    def wipe(self, name: str) -> Undo:
        self.kill(name)
        data = self.state / "members" / name / "data"
        if data.exists():
            shutil.rmtree(data)
        return nothing

    def time_passes(self) -> None:
        """Nothing to do: the kernel releases the lock when the controller ends."""

    def signal(self, name: str, sent: signal.Signals) -> int | None:
        pid = self.cluster.members().get(name)
        if pid is not None:
            os.kill(pid, sent)
        return pid

    def close(self) -> None:
        self.cluster.destroy()


class HostsPlace(Place):
    """Members on test hosts, `etcd-0` on the first one. A cluster that etcdpilot has built with TLS
    begins as a saved one of three members, to which members are added, or from which they are
    removed. The others are built for each sequence."""

    name = "prod"

    def __init__(self, stages: SavedClusters) -> None:
        self.stages = stages
        self.site: Site = stages.site()
        self.wiped = 0

    def start(self, sequence: Sequence) -> None:
        self.variant, self.data = sequence.variant, "/var/lib/etcd"
        if self.variant.without_file:
            self.install_without_file(sequence)
        elif self.variant.adopted:
            self.adopt(sequence)
        elif self.variant.tls:
            self.copy_saved_cluster(sequence)
        else:
            self.build_without_tls(sequence)
        self.folder, self.file, self.state = self.site.folder, self.site.file, self.site.state
        if self.variant.without_file:
            self.state = self.keys
        if self.variant.auth:
            self.site.write(self.file.read_text() + AUTH).apply()

    def install(self, sequence: Sequence, kind: str) -> foreign_layouts.Layout:
        """Install and start the members as another tool does."""
        layout = replace(LAYOUTS[kind], members="etcd-{number}")
        self.site, self.data = self.stages.begin_empty(), layout.data
        hosts, folder = self.site.lab.all_hosts, etcd_folder() / sequence.release
        members, later = hosts[: sequence.members], hosts[sequence.members :]
        foreign_layouts.build(members, layout, Etcd(sequence.release, folder), later=later, first=0)
        self.addresses = [host.address for host in members]
        return layout

    def install_without_file(self, sequence: Sequence) -> None:
        """The judge gets a member's certificate, in a folder that etcdpilot does not know."""
        layout = self.install(sequence, self.variant.without_file)
        self.keys = self.site.folder / "keys-of-the-judge"
        self.keys.mkdir(parents=True)
        if layout.certificates:
            paths = (layout.authority[0], *layout.certificates[0])
            for name, path in zip(KEYS.values(), paths, strict=True):
                (self.keys / name).write_text(self.host("etcd-0").read(path))

    def as_typed(self, words: Words) -> Words:
        if not self.variant.without_file:
            return words
        if words == ("backup", "save"):
            words = (*words, SAVED)
        selection = () if "--host" in words else ("--host", ",".join(self.addresses))
        return (*in_place(words, SAVED), *selection)

    @property
    def confirmed(self) -> Words:
        return ("--yes",) if self.variant.without_file else ("--yes", "--yes-i-mean", self.name)

    def adopt(self, sequence: Sequence) -> None:
        self.install(sequence, self.variant.adopted)
        folder, words = etcd_folder() / sequence.release, ("adopt", *self.addresses)
        until(lambda: is_adopted_at_work(self.site.run(*words, code=None)), BOOT)
        described = self.site.run(*words).stdout
        section = re.search(r"(?m)^etcd:.*\n(?: .*\n)*", described)
        assert section is not None, described
        etcd = yaml.safe_load(section[0])["etcd"]
        etcd["source"] = {"directory": str(folder)}
        self.site.write(described.replace(section[0], yaml.safe_dump({"etcd": etcd})))
        self.site.run("env")  # the load needs the certificates as files

    def build_without_tls(self, sequence: Sequence) -> None:
        self.site = self.stages.begin_empty()
        addresses = (host.address for host in self.site.lab.all_hosts[: sequence.members])
        self.site.init_with(etcd_folder() / sequence.release, *addresses)
        text = re.sub(r"(?m)^tls:\n(?: .*\n)*", "tls: {mode: off}\n", self.site.file.read_text())
        self.site.write(text).apply()

    def copy_saved_cluster(self, sequence: Sequence) -> None:
        faults = (fault.words for command in sequence.commands for fault in command.faults)
        small = next(
            ((number_of(words[1]), *NEW_DISK) for words in faults if words[0] == "fill-disk"), None
        )
        self.site = self.stages.begin(self.stages.stage(sequence.release), MOST_MEMBERS, small)
        for number in range(3, sequence.members):
            self.site.run(
                "member", "add", f"etcd-{number}", self.host(f"etcd-{number}").address, "--yes"
            )
        for number in range(sequence.members, 3):
            self.site.run("member", "remove", f"etcd-{number}", "--yes")

    def spawn(self, words: list[str], **more: Any) -> subprocess.Popen[Any]:
        return self.site.lab.start(words, **{"cwd": self.folder, **more})

    def endpoints(self) -> list[str]:
        addresses = [host.address for host in self.site.lab.all_hosts[:MOST_MEMBERS]]
        return [f"{self.scheme}://{each}:2379" for each in (*addresses, move_to(self.site))]

    def client_url(self, name: str) -> str:
        moved = name == "etcd-1" and self.file.exists()
        moved = moved and f"host: {move_to(self.site)}" in self.file.read_text()
        return self.endpoints()[-1 if moved else number_of(name)]

    def log_tails(self) -> str:
        hosts = [host for host in self.site.lab.hosts if host.on]
        return "\n".join(
            f"{host.name}:\n{host.output_of(f'journalctl -u etcd -o cat -n {LINES}')}"
            for host in hosts
        )

    def address_words(self, name: str) -> Words:
        return (self.host(name).address,)

    def running(self) -> set[str]:
        hosts = enumerate(self.site.lab.all_hosts)
        return {f"etcd-{number}" for number, host in hosts if host.on and host.runs("etcd")}

    def kill(self, name: str) -> Undo:
        self.host(name).kill("etcd")
        return nothing

    def suspend(self, name: str) -> Undo:
        host = self.host(name)
        host.kill("etcd", signal.SIGSTOP)
        return lambda: host.on and host.kill("etcd", signal.SIGCONT)

    def wipe(self, name: str) -> Undo:
        self.wiped += 1
        lost = f"{self.data}.lost-{self.wiped}"
        self.host(name).run(f"systemctl stop etcd; test ! -e {self.data} || mv {self.data} {lost}")
        return nothing

    def cut_off(self, name: str) -> Undo:
        self.site.lab.isolate(self.host(name).name, keep=["ctl"])
        return self.site.lab.heal

    def cut_off_controller_from(self, name: str) -> Undo:
        self.site.lab.cut("ctl", self.host(name).name)
        return self.site.lab.heal

    def crash(self, name: str) -> Undo:
        host = self.host(name)
        host.power_cut()
        return lambda: host.power_on(BOOT)

    def fill_disk(self, name: str) -> Undo:
        """Only for hosts with a small disk of their own. The others would fill the disk of this
        machine."""
        host = self.host(name)
        if not host.has_disks:
            return nothing
        host.fill_disk(NEW_DISK[0])
        return lambda: host.delete_filler(NEW_DISK[0])

    def time_passes(self) -> None:
        self.site.expire_locks()

    def second_controller(self) -> Path:
        other = self.folder.with_name("other-controller")
        shutil.rmtree(other, ignore_errors=True)
        shutil.copytree(self.folder, other)
        return other

    def move(self, name: str) -> Words | None:
        if name != "etcd-1":
            return None
        address = move_to(self.site)
        if f"host: {address}" in self.file.read_text():
            return ("--host", self.host(name).address)
        self.site.lab.add_second_address(self.host(name), address)
        return ("--host", address)

    def host(self, name: str) -> Host:
        return self.site.lab.all_hosts[number_of(name)]

    def close(self) -> None:
        """Nothing to do: the next sequence uses the same hosts."""


def number_of(name: str) -> int:
    return int(name.rpartition("-")[2])


def run_etcdpilot(*words: str) -> list[str]:
    return [sys.executable, "-m", "etcdpilot", *words]


def interrupted_command(moment: str, *words: str) -> list[str]:
    """Runs etcdpilot, and stops or kills it at a moment of its journal (see `crash_injection`)."""
    return [sys.executable, *WITH_CRASH, moment, *words]


def is_adopted_at_work(done: subprocess.CompletedProcess[str]) -> bool:
    """`adopt` also describes members that have not met yet, and then suggests a repair."""
    return done.returncode == 0 and "Nothing was changed" not in done.stderr
