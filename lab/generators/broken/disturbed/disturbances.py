"""Makes a probe fail, time out, or meet a restart. etcdpilot itself is not changed.

Programs that probes call get a shim in /usr/local/sbin, which acts only in login sessions. An
undisturbed look records their calls, so the call that is drawn afterwards is one that happens.
Connections are disturbed with nftables, and only those of etcdpilot: members and clients go on.
"""

from __future__ import annotations

import fcntl
import shutil
import signal
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from copy import replace
from dataclasses import dataclass
from pathlib import Path
from random import Random

from lab.generators.broken.disturbed.sites import Site, packet_rule
from lab.generators.broken.installation import Member
from lab.hosts import Host
from lab.hosts.perimeter import DROP, REJECT

PROGRAMS = {
    "manager": ("systemctl", "supervisorctl"),
    "engine": ("docker",),
    "log": ("journalctl", "tail"),
    "sockets": ("ss", "ip"),
    "processes": ("pidof", "find", "base64"),
    "files": ("head", "stat", "dd", "readlink", "setpriv"),
    "mounts": ("findmnt", "mountpoint", "df"),
    "knock": ("bash", "nft", "iptables-save"),
}
PORTS = {"login": 22, "client-port": 2379, "peer-port": 2380}
PROBES = (*PROGRAMS, *PORTS, "session", "tunnel")
FAILS_ONCE, FAILS, HANGS = "fails-once", "fails", "hangs"
# What the member does at the probe: it dies, is replaced by a new process, comes up, or freezes.
RESTARTS = DIES, REPLACED, RETURNS, FREEZES = "dies", "replaced", "returns", "freezes"
EFFECTS = (FAILS_ONCE, FAILS, HANGS, *RESTARTS)
DOWN_SECONDS, FROZEN_SECONDS = 1.5, 4
# These exit with 1 if their daemon fails. For most others, 1 is an answer, so they are killed.
CLIENTS_OF_DAEMONS = ("systemctl", "supervisorctl", "docker", "journalctl")

FOLDER = "/run/lab-probes"
SHIM = """#!/bin/sh
if [ -n "$SSH_CONNECTION" ] && [ -w {folder}/calls ]; then
    echo {program} >>{folder}/calls
    {action}
fi
exec {path} "$@"
"""
IS_DUE = f'[ "$(wc -l <{FOLDER}/calls)" -ge {{call}} ]'
IS_FIRST = f"mkdir {FOLDER}/reached 2>/dev/null"
ACTIONS = {
    FAILS_ONCE: f"{IS_DUE} && {IS_FIRST} && exit {{code}}",
    FAILS: f"{IS_DUE} && mkdir -p {FOLDER}/reached && exit {{code}}",
    HANGS: f"{IS_DUE} && {IS_FIRST} && exec flock -s {FOLDER}/gate false",
}
WAIT_FOR_THE_LAB = f"{IS_DUE} && {IS_FIRST} && flock -s {FOLDER}/gate true"


@dataclass(frozen=True)
class Disturbance:
    probe: str
    effect: str
    member: str
    program: str = ""
    call: int = 0  # of that program on the member's host, from 1
    seconds: float = 0  # after the start of the look, for a restart without a program

    def __str__(self) -> str:
        moment = f" (call {self.call} of {self.program})" if self.program else ""
        moment += f" (after {self.seconds} s)" if self.seconds else ""
        if self.effect in RESTARTS:
            return f"{self.member} {self.effect} at {self.probe}{moment}"
        return f"{self.probe} of {self.member} {self.effect}{moment}"


def draw_failure(
    random: Random, calls: Mapping[str, Sequence[str]], connections: Sequence[str], wish: str
) -> Disturbance | None:
    """Draw a probe that fails. `calls` has the programs that ran on the host of each member."""
    member = random.choice(sorted(calls))
    options = [(x, y) for x in used(calls[member]) for y in (FAILS_ONCE, FAILS) * 2 + (HANGS,)]
    options += [(x, y) for x in connections for y in (FAILS, HANGS if x in PORTS else FAILS) * 2]
    return choose(random, options, member, calls[member], wish)


def draw_restart(
    random: Random, calls: Mapping[str, Sequence[str]], seconds: float, wish: str
) -> Disturbance | None:
    """Draw a restart. Requests to etcd call no program, so it meets these at a random time."""
    if not calls:
        return None
    member = random.choice(sorted(calls))
    options = [(x, y) for x in (*used(calls[member]), *["client-port"] * 3) for y in RESTARTS]
    drawn = choose(random, options, member, calls[member], wish)
    if drawn is None or drawn.program:
        return drawn
    return replace(drawn, seconds=round(random.uniform(0.2, 0.8) * seconds, 2))


def used(calls: Sequence[str]) -> list[str]:
    return [probe for probe, programs in PROGRAMS.items() if set(programs) & set(calls)]


def choose(
    random: Random, options: list[tuple[str, str]], member: str, calls: Sequence[str], wish: str
) -> Disturbance | None:
    wished = [each for each in options if set(wish.split("/")) <= {"", *each}]
    if not wished:
        return None
    probe, effect = random.choice(wished)
    programs = sorted({x for x in calls if probe == "session" or x in PROGRAMS.get(probe, ())})
    if not programs:
        return Disturbance(probe, effect, member)
    program = random.choice(programs)
    call = 1 + int(random.random() * calls.count(program))
    return Disturbance(probe, effect, member, program, call)


@contextmanager
def shims(host: Host, programs: Sequence[str], action: str = "") -> Iterator[Path]:
    """Put shims before those of the programs that the host has. Yield the folder of their files."""
    root, made = host.root, []
    folder = root / FOLDER[1:]
    folder.mkdir()
    (folder / "calls").touch()
    for program in programs:
        paths = [f"/usr/{each}/{program}" for each in ("sbin", "bin")]
        present = [x for x in paths if (root / x[1:]).is_symlink() or (root / x[1:]).exists()]
        if present:
            made.append(root / "usr/local/sbin" / program)
            text = SHIM.format(folder=FOLDER, program=program, action=action, path=present[0])
            made[-1].write_text(text)
            made[-1].chmod(0o755)
    try:
        yield folder
    finally:
        for path in made:
            path.unlink()
        shutil.rmtree(folder)


@contextmanager
def recording(site: Site) -> Iterator[dict[str, list[str]]]:
    """Yield what has, after the block, the programs that were called on each member's host."""
    programs = [program for each in PROGRAMS.values() for program in each]
    hosts = {each.name: site.host_of(each) for each in site.case.sound}
    calls: dict[str, list[str]] = {}
    with ExitStack() as stack:
        folders = {x: stack.enter_context(shims(x, programs)) for x in set(hosts.values())}
        yield calls
        for name, host in hosts.items():
            calls[name] = (folders[host] / "calls").read_text().split()


class Disturber:
    """Carries out one disturbance. `has_struck` is false if the look ended before its moment."""

    def __init__(self, site: Site, disturbance: Disturbance) -> None:
        self.site, self.disturbance = site, disturbance
        self.member: Member = next(x for x in site.case.sound if x.name == disturbance.member)
        self.host = site.host_of(self.member)
        self.has_struck = disturbance.effect == RETURNS
        self.ended = threading.Event()

    def active(self) -> AbstractContextManager[None]:
        if self.disturbance.program:
            return self.at_a_call()
        if self.disturbance.effect in RESTARTS:
            return self.beside(lambda: not self.ended.wait(self.disturbance.seconds), lambda: None)
        self.has_struck = True
        return self.without_tunnels() if self.disturbance.probe == "tunnel" else self.closed_port()

    @contextmanager
    def at_a_call(self) -> Iterator[None]:
        what = self.disturbance
        needs_the_lab = what.effect in RESTARTS or what.probe == "session"
        code = 1 if what.program in CLIENTS_OF_DAEMONS else 128 + signal.SIGKILL
        action = WAIT_FOR_THE_LAB if needs_the_lab else ACTIONS[what.effect]
        with (
            shims(self.host, [what.program], action.format(call=what.call, code=code)) as folder,
            (folder / "gate").open("w") as gate,
            ExitStack() as stack,
        ):
            fcntl.flock(gate, fcntl.LOCK_EX)
            if needs_the_lab:
                stack.enter_context(self.beside(lambda: self.await_call(folder), gate.close))
            yield
            self.has_struck |= (folder / "reached").exists()

    def await_call(self, folder: Path) -> bool:
        while not (folder / "reached").exists():
            if self.ended.wait(0.02):
                return False
        return True

    @contextmanager
    def beside(self, await_moment: Callable[[], bool], go_on: Callable[[], None]) -> Iterator[None]:
        def act() -> None:
            if await_moment() or self.disturbance.effect == RETURNS:
                self.has_struck = True
                self.strike(go_on)

        if self.disturbance.effect == RETURNS:
            self.site.kill(self.member)
        with ThreadPoolExecutor(1) as pool:
            acting = pool.submit(act)
            try:
                yield
            finally:
                self.ended.set()
                acting.result()

    def strike(self, go_on: Callable[[], None]) -> None:
        """Act while the probe waits, let it go on, and bring the member back."""
        site, member, effect = self.site, self.member, self.disturbance.effect
        if effect == FAILS:
            self.host.drop_ssh()
        if effect == FREEZES:
            site.send(member, signal.SIGSTOP)
        if effect in (DIES, REPLACED):
            site.kill(member)
        if effect in (REPLACED, RETURNS):
            site.start(member)
            self.ended.wait(0.3)  # until it has opened its ports and files
        go_on()
        if effect == DIES:
            self.ended.wait(DOWN_SECONDS)
            site.start(member)
        if effect == FREEZES:
            self.ended.wait(FROZEN_SECONDS)
            site.send(member, signal.SIGCONT)

    @contextmanager
    def closed_port(self) -> Iterator[None]:
        """Stop new connections from the controller, and from the host, where tunnels end."""
        lab, what = self.site.lab, self.disturbance
        verdict = DROP if what.effect == HANGS else REJECT
        rule = f"tcp dport {PORTS[what.probe]} tcp flags == syn {verdict}"
        with ExitStack() as stack:
            outside = f"ip daddr {self.host.address} {rule}"
            stack.enter_context(packet_rule(lab, "ctl", "output", outside))
            if addresses := self.site.addresses_of(self.member):
                inside = f"meta skuid 0 ip daddr {{ {addresses} }} {rule}"
                stack.enter_context(packet_rule(lab, self.host.name, "output", inside))
            yield

    @contextmanager
    def without_tunnels(self) -> Iterator[None]:
        file = self.host.root / "root/.ssh/authorized_keys"
        key = file.read_text()
        file.write_text(f"no-port-forwarding {key}")
        try:
            yield
        finally:
            file.write_text(key)
