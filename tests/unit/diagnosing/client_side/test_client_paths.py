"""Peer URLs that are outdated and those that only look so, and requests on one connection."""

from __future__ import annotations

import asyncio
import json
from datetime import UTC, datetime

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.diagnosing.summary.evidence_gaps import gaps
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.http_session import HttpResponse, HttpSession
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.findings import Severity
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.client_path_results import (
    Addresses,
    ClientAdmission,
    Obstacle,
    PeerPorts,
)
from etcdpilot.observing.members.client_path_probes import gateway_at
from tests.unit.doctor_evidence import cluster_evidence, entry, member

LISTED, OTHER, EVERY = "https://10.0.0.12:2380", "https://10.0.0.99:2380", "https://0.0.0.0:2380"


def started_with(advertised: str, listening: str, ports: PeerPorts | None, *more: str):
    flags = ("--initial-advertise-peer-urls", advertised, "--listen-peer-urls", listening, *more)
    return member(2, arguments=Known(flags), addresses=Addresses(peer_ports=ports))


@pytest.mark.parametrize(
    ("advertised", "listening", "ports", "is_outdated"),
    [
        (OTHER, OTHER, None, True),
        ("http://10.0.0.12:2380", "http://0.0.0.0:2380", None, True),
        (OTHER, EVERY, PeerPorts(None, True), True),
        (OTHER, EVERY, PeerPorts(True, True), False),  # it has both addresses
        (OTHER, EVERY, PeerPorts(None, None), False),  # a firewall
        (OTHER, LISTED, PeerPorts(True, False), False),  # only the option is outdated
        (LISTED, OTHER, None, False),  # NAT
    ],
)
def test_a_peer_url_is_outdated_only_with_evidence(advertised, listening, ports, is_outdated):
    findings = diagnose(cluster_evidence(started_with(advertised, listening, ports)))
    assert [each.rule for each in findings] == ["CLU-028"] * is_outdated


def test_a_peer_network_that_refuses_only_this_machine_is_not_outdated():
    def elsewhere(number):
        moved = entry(number, peer_urls=(f"https://10.9.9.{number}:2380",))
        return member(number, entry=moved, addresses=Addresses(peer_ports=PeerPorts(False, True)))

    def rules(*members):
        return [each.rule for each in diagnose(cluster_evidence(*members))]

    assert "CLU-028" in rules(elsewhere(2))
    assert "CLU-028" not in rules(elsewhere(1), elsewhere(2), elsewhere(3))


def test_flags_beside_a_configuration_file_do_not_count():
    ignored = started_with(OTHER, OTHER, None, "--force-new-cluster", "--config-file", "/etcd.yml")
    assert diagnose(cluster_evidence(ignored)) == ()


def test_an_advertised_url_that_only_this_machine_may_not_reach_is_a_note():
    blocked = Addresses((("https://etcd-2.etcd.svc:2379", Obstacle.UNKNOWN_NAME),))
    (finding,) = diagnose(cluster_evidence(member(2, addresses=blocked)))
    assert (finding.rule, finding.severity) == ("CLU-029", Severity.INFO)


@pytest.mark.parametrize("enabled", [True, False, None])
def test_a_client_port_without_certificates_is_a_warning_unless_auth_is_on(enabled):
    findings = diagnose(cluster_evidence(admission=ClientAdmission(enabled, ("m2",))))
    assert [each.rule for each in findings] == ([] if enabled else ["AUTH-002"])


def test_a_gateway_that_could_not_be_asked_is_listed_as_not_checked():
    evidence = cluster_evidence(member(2, gateway=Unknown("/version answered 403")))
    assert "the HTTP gateway of m2: /version answered 403" in gaps(evidence)


async def test_a_connection_is_used_again_until_an_answer_is_cut_short():
    answers = [
        b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\none",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nt\r\n2\r\nwo\r\n0\r\nA: b\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n9\r\nthree....\r\n0\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nfour",
    ]
    connections = []

    def answering(reader, writer):
        async def answer():
            while answers and await reader.read(1000):
                writer.write(answers.pop(0))

        connections.append((writer, asyncio.create_task(answer())))

    async with await asyncio.start_server(answering, "127.0.0.1", 0) as server:
        with HttpSession(Endpoint(*server.sockets[0].getsockname(), False), None) as session:
            bodies = [(await session.request("GET", "/", first=5)).body for _ in range(4)]
        for writer, task in connections:
            task.cancel()
            writer.close()
    assert (bodies, len(connections)) == (["one", "two", "three", "four"], 2)


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        ("transport: Error while dialing: dial tcp 10.0.0.1:3128: i/o timeout", "NO_PROXY"),
        ("error reading server preface: remote error: tls: bad certificate", "client auth"),
    ],
)
async def test_the_certificate_is_blamed_only_if_the_gateway_reaches_its_member(error, cause):
    class Broken(HttpSession):
        async def request(self, *_, **__):
            return HttpResponse(503, json.dumps({"message": error}), "", datetime.now(UTC))

    session = Broken(Endpoint.parse("https://10.0.0.12:2379"), None)
    gateway = Known(await gateway_at(session, Version(3, 5, 30)))
    (finding,) = diagnose(cluster_evidence(member(2, gateway=gateway)))
    assert finding.rule == "CONS-004" and cause in str(finding.remedy)
