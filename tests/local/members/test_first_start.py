"""The first start of a cluster: members ask each other whether it exists, so one of them must
listen before the others start. Also, what commands show while they wait for members, and when they
stop waiting."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from copy import replace
from dataclasses import dataclass, field
from typing import Any, cast

import pytest

from etcdpilot.applying.services import start_all
from etcdpilot.applying.waits import is_wait_hopeless, waiting_for
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.observing.clock import SystemClock
from lab.support.etcd_versions import all_versions
from lab.support.local.changing import Cluster, reserve_port_pairs
from lab.support.local.raw_etcd import free_ports
from tests.unit.clusters import cluster

pytestmark = pytest.mark.local


@dataclass
class SlowHosts:
    """Hosts whose members open their peer ports 0.1 s after their start. `seen` maps each member to
    those that listened when it was started."""

    ports: dict[str, int]
    seen: dict[str, set[str]] = field(default_factory=dict)
    opened: dict[str, asyncio.Server] = field(default_factory=dict)
    tasks: list[asyncio.Task[None]] = field(default_factory=list)

    def driver(self, name: str) -> Any:
        hosts = self

        class Driver:
            async def start(self) -> None:
                hosts.seen[name] = set(hosts.opened)
                hosts.tasks.append(asyncio.create_task(hosts.open_later(name)))

        return Driver()

    async def open_later(self, name: str) -> None:
        await asyncio.sleep(0.1)
        self.opened[name] = await asyncio.start_server(hang_up, "127.0.0.1", self.ports[name])

    async def close(self) -> None:
        for task in self.tasks:
            with suppress(asyncio.CancelledError):
                await task
        for server in self.opened.values():
            server.close()


async def hang_up(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.close()


@dataclass
class World:
    wanted: Any
    recorded: RecordedState
    hosts: SlowHosts
    clock: SystemClock = field(default_factory=SystemClock)

    def driver(self, name: str) -> Any:
        return self.hosts.driver(name)


def context(formed: bool) -> World:
    names = ("etcd-0", "etcd-1", "etcd-2")
    ports = dict(zip(names, free_ports(3), strict=True))
    spec = cluster()
    members = [
        replace(each, advertise_peer_urls=(f"https://127.0.0.1:{ports[each.name]}",))
        for each in spec.members
    ]
    return World(
        replace(spec, members=tuple(members)),
        RecordedState("token", "1", (), formed),
        SlowHosts(ports),
    )


async def started(here: World) -> dict[str, set[str]]:
    """Start all members. Returns for each of them which members listened at that moment."""
    try:
        await start_all(here.wanted.names, cast(Any, here))
        return here.hosts.seen
    finally:
        await here.hosts.close()


async def test_the_member_that_is_asked_first_listens_before_the_others_are_started():
    here = context(formed=False)
    first = min(here.wanted.members, key=lambda member: member.advertise_peer_urls).name
    seen = await started(here)
    assert seen.pop(first) == set() and list(seen.values()) == [{first}, {first}]


async def test_members_that_were_there_before_are_started_at_once():
    assert list((await started(context(formed=True))).values()) == [set()] * 3


NAMES = ("etcd-0", "etcd-1", "etcd-2")
NOBODY = EtcdObservation(
    Unknown("no member answers"), tuple((name, Unknown("no connection")) for name in NAMES)
)


def test_while_members_cannot_start_it_is_said_how_many_have_come_up_and_what_keeps_the_others():
    said = waiting_for(
        NAMES, list(NAMES), {"etcd-1": "the port is taken", "etcd-2": "the disk is full"}, NOBODY
    )
    assert said == (
        "waiting: 1 of 3 members ready — etcd-0: it runs and waits for the other members; "
        "etcd-1: the port is taken; etcd-2: the disk is full"
    )
    assert waiting_for(NAMES, list(NAMES), {}, NOBODY).startswith(
        "waiting: 0 of 3 members ready — etcd-0: no connection;"
    )


@pytest.mark.parametrize(
    ("broken", "silent", "enough"),
    [
        (["etcd-2"], ["etcd-2"], True),
        (["etcd-1", "etcd-2"], list(NAMES), True),
        (["etcd-2"], list(NAMES), False),
    ],
)
def test_commands_do_not_wait_if_a_quorum_is_impossible(
    broken: list[str], silent: list[str], enough: bool
):
    assert is_wait_hopeless(broken, silent, cast(Any, context(formed=False))) is enough


def test_after_a_failed_first_start_up_and_doctor_quote_the_last_lines(tmp_path):
    (binaries := tmp_path / "bin").mkdir()
    real = all_versions()[-1].directory
    for tool in real.glob("etcd?tl"):
        (binaries / tool.name).symlink_to(tool)
    (binaries / "etcd").write_text(
        f'#!/bin/sh\n[ "$1" != --version ] || exec {real}/etcd --version\n'
        "echo vault.internal is sealed; echo See vault --help.; exit 3\n"
    )
    (binaries / "etcd").chmod(0o755)
    site = Cluster.at(tmp_path, ETCDPILOT_ETCD=str(binaries))
    try:
        failed = site.run("up", "--port", str(reserve_port_pairs()[0][0]), code=6)
        assert failed.err.count("vault.internal is sealed") == 1
        assert "vault.internal is sealed" in site.run("doctor", code=1).out
    finally:
        site.destroy()
