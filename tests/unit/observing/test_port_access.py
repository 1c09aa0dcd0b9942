"""A port is called closed only with proof. Scripted hosts answer, and nothing is connected to."""

import asyncio
import subprocess
from copy import replace

import pytest

from etcdpilot.hosts.setup.measurements import KNOCK
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.reports.reachability import PortReach
from etcdpilot.observing.probes.port_access import AdvertisedPort, best_access, parse_sockets
from etcdpilot.workflows.doctor.firewalls import outer_urls
from tests.unit.diagnosing.sound_members import member

URL = MemberUrl("http", "10.0.0.11", 2379)
REMOTE = "0 0 10.0.0.11:2379 10.0.0.50:4000"
OWN = "0 0 [::ffff:10.0.0.11]:2379 [::ffff:10.0.0.11]:4000"
CALLER = '0 0 127.0.0.1:4000 127.0.0.1:2379 users:(("{}",pid=7,fd=3))'


def host(knock, listeners=("ino:1", "ino:1"), accepted="", calling=""):
    looks = iter(listeners)

    async def run(doing, script, *arguments):
        sockets = "listening\0{}\0accepted\0{}\0calling\0{}\0"
        said = knock if script == KNOCK else sockets.format(next(looks), accepted, calling)
        return said.encode()

    return run


def reach(own, second="closed", **more):
    port = AdvertisedPort("m1", URL, own, {"a": host("closed"), "b": host(second)}, 2379)
    return asyncio.run(best_access([replace(port, **more)])).reach


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        ("open", PortReach.OPEN),
        ("closed", PortReach.BLOCKED),
        ("", PortReach.UNDECIDED),
        ("unable", PortReach.UNTRIED),
    ],
)
def test_a_port_is_blocked_only_if_every_other_host_has_tried_in_vain(second, expected):
    assert reach(host("open"), second) is expected


@pytest.mark.parametrize("listeners", [("", "ino:1"), ("ino:1", "ino:2"), ("ino:1", ""), ("", "")])
def test_a_member_that_restarts_during_the_probe_has_no_firewall(listeners):
    assert reach(host("open", listeners)) is PortReach.UNDECIDED


def test_a_port_that_its_own_host_does_not_reach_is_not_called_blocked():
    assert reach(host("closed")) is PortReach.DEAD_END


def test_only_real_clients_excuse_a_closed_port():
    assert reach(host("open", accepted=REMOTE)) is PortReach.IN_USE
    assert reach(host("open", accepted=OWN, calling=CALLER.format("patroni"))) is PortReach.BLOCKED
    for program, expected in (
        ("sshd", PortReach.BLOCKED),
        ("kube-apiserver", PortReach.USED_LOCALLY),
    ):
        assert reach(host("open", calling=CALLER.format(program)), serves_its_host=True) is expected


def test_no_machine_is_asked_to_call_itself(tmp_path):
    urls = ["http://127.0.0.1:2379", "http://localhost:2379", "http://0.0.0.0:2379"]
    assert outer_urls(member(tmp_path, 1), urls) == [URL]


@pytest.mark.parametrize(
    ("rules", "admitted"),
    [
        ("-s 10.0.0.5/32 --dport 2379 -j ACCEPT\n--dport 2379 -j DROP", ("10.0.0.5",)),
        ("ip saddr 10.1.0.0/16 tcp dport 2379 accept", ("10.1.0.0/16",)),
        ("--dport 2379 -j DROP\n-s 10.0.0.5/32 --dport 2379 -j ACCEPT", ()),
        ("-s 127.0.0.0/8 --dport 2379 -j ACCEPT", ()),
    ],
)
def test_the_clients_that_a_firewall_admits_are_read(rules, admitted):
    assert parse_sockets(f"rules\0{rules}\0".encode()).admitted == admitted


def test_a_shell_that_hangs_before_it_calls_proves_no_closed_port(tmp_path):
    bash = tmp_path / "bash"
    bash.write_text("#!/bin/sh\nexec sleep 30\n")
    bash.chmod(0o755)
    command = ["sh", "-c", KNOCK, "knock", "127.0.0.1", "1", "0.05"]
    assert subprocess.check_output(command, env={"PATH": f"{tmp_path}:/usr/bin:/bin"}) == b""
