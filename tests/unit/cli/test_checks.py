"""`check hosts` and `check perf`: measurements of hosts, and the findings about them."""

from __future__ import annotations

import math
import subprocess
from copy import replace
from pathlib import Path

import pytest

from etcdpilot.cli.check.hosts import as_text as hosts_text
from etcdpilot.cli.check.perf import as_text as speed_text
from etcdpilot.diagnosing.cluster_state import refusal_finding
from etcdpilot.diagnosing.new_hosts.hardware_findings import host_findings
from etcdpilot.hosts.setup.measurements import MEASURE, arguments, measured
from etcdpilot.model.findings import Severity
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.reports.hardware import Load
from etcdpilot.model.reports.host_checks import (
    HostCheck,
    HostReport,
    Link,
    percentile,
)
from etcdpilot.model.reports.performance_limits import Performance, Times
from etcdpilot.model.state.observation import Machine
from etcdpilot.workflows.doctor.performance_check import RAMP_SECONDS, wanted_by

GB = 2**30
MACHINE = Machine("amd64", "Linux", 252, 4, 16 * GB, 0.0, False, (), 100 * GB)
HOSTS = tuple(HostCheck(f"etcd-{n}", MACHINE, 0.01, (0.001,) * 100) for n in range(3))
LINKS = (Link("etcd-0", "etcd-1", "10.0.0.2", 0.0005, 0.0),)


def rules(*hosts: HostCheck, load: Load = Load.SMALL, links: tuple[Link, ...] = LINKS) -> list[str]:
    found = host_findings((*hosts, *HOSTS[len(hosts) :]), links, (), load)
    return [f"{each.rule} {each.severity.value} {each.where}" for each in found]


def test_suitable_hosts_have_no_findings():
    assert rules() == []


@pytest.mark.parametrize(
    ("host", "finding"),
    [
        (replace(HOSTS[0], machine=replace(MACHINE, cores=1)), "HOST-007 warning"),
        (replace(HOSTS[0], machine=replace(MACHINE, rotating_disk=True)), "HOST-007 warning"),
        (replace(HOSTS[0], writes=(0.001,) * 98 + (0.03,) * 2), "DISK-002 warning"),
        (replace(HOSTS[0], writes=(0.2,) * 100), "DISK-002 error"),
        (replace(HOSTS[0], machine=replace(MACHINE, free_bytes=GB)), "DATA-012 warning"),
        (replace(HOSTS[0], clock_ahead=90.0), "HOST-001 error"),
    ],
)
def test_each_weakness_of_a_host_is_one_finding(host: HostCheck, finding: str):
    assert rules(host) == [f"{finding} etcd-0"]


def test_a_larger_load_needs_better_machines():
    assert rules(load=Load.MEDIUM) == []
    assert {each.split()[0] for each in rules(load=Load.LARGE)} == {"HOST-007"}
    slower = replace(HOSTS[0], writes=(0.005,) * 100)
    assert "DISK-002 warning etcd-0" in rules(slower, load=Load.LARGE)
    assert rules(slower) == []


def test_slow_links_and_packet_loss_are_reported():
    assert rules(links=(replace(LINKS[0], round_trip=0.08),)) == ["CLU-019 warning cluster"]
    assert rules(links=(replace(LINKS[0], loss=0.2),)) == ["CLU-019 error etcd-0"]


def test_a_refusal_of_apply_is_among_the_findings():
    refusal = Refusal("There is an etcd on etcd-0.", "It was not built here.", "Remove it.", "I24")
    (finding,) = host_findings(HOSTS, LINKS, (refusal_finding(refusal),), Load.SMALL)
    assert (finding.rule, finding.severity) == ("I24", Severity.ERROR)


def test_the_report_shows_the_measurements_of_each_host():
    text = hosts_text(HostReport(Load.SMALL, HOSTS, LINKS))
    assert "etcd-0  4      16.0 GiB  SSD   100.0 GiB  1 ms       +0.0 s" in text
    assert "good enough for a small load" in text


def test_a_report_with_findings_ends_by_saying_whether_the_hosts_pass():
    def verdict(link):
        findings = host_findings(HOSTS, (link,), (), Load.SMALL)
        return hosts_text(HostReport(Load.SMALL, HOSTS, (link,), findings)).splitlines()[-1]

    assert verdict(replace(LINKS[0], round_trip=0.08)).startswith("! The hosts pass")
    assert "do not pass" in verdict(replace(LINKS[0], loss=0.2))


def test_the_report_says_once_what_several_hosts_share_and_keeps_what_differs():
    hosts = tuple(replace(host, writes=(0.02 + n / 100,) * 100) for n, host in enumerate(HOSTS))
    findings = host_findings(hosts, LINKS, (), Load.SMALL)
    text = " ".join(hosts_text(HostReport(Load.SMALL, hosts, LINKS, findings)).split())
    assert text.count("etcd-2 DISK-002") == text.count("Give etcd an SSD") == 1
    assert "etcd-2: The disk is slow: fsync p99 is above 40 ms" in text


def test_measuring_a_disk_leaves_no_files(tmp_path: Path):
    data = tmp_path / "does" / "not" / "exist"
    words = ["sh", "-c", MEASURE, "sh", *arguments(str(data), [])]
    found = measured(subprocess.run(words, capture_output=True, check=True).stdout)
    assert len(found.writes) > 10 and all(0 < each < 10 for each in found.writes)
    assert list(tmp_path.iterdir()) == []


def test_measuring_a_disk_leaves_no_files_if_the_connection_is_lost(tmp_path: Path):
    """A file in an empty data directory would look like data of somebody else."""
    words = ["sh", "-c", MEASURE, "sh", *arguments(str(tmp_path), [])]
    with subprocess.Popen(words, stdout=subprocess.PIPE) as measuring:
        assert measuring.stdout is not None
        measuring.stdout.read(1)
        assert list(tmp_path.iterdir())
        measuring.stdout.close()
    assert not list(tmp_path.iterdir())


def test_the_output_of_ping_is_parsed():
    printed = (
        b"ping\x0010.0.0.2 PING 10.0.0.2 56(84) bytes of data.\n\n--- 10.0.0.2 ping statistics ---\n"
        b"20 packets transmitted, 19 received, 5% packet loss, time 960ms\n"
        b"rtt min/avg/max/mdev = 0.030/0.250/0.700/0.011 ms\0"
    )
    assert measured(printed).ways == (("10.0.0.2", 0.00025, 0.05),)


def test_a_percentile_is_a_measured_value():
    values = [float(number) for number in range(1, 101)]
    assert [percentile(values, share) for share in (0.5, 0.99, 1.0)] == [50.0, 99.0, 100.0]
    assert percentile([7.0], 0.99) == 7.0
    assert math.isnan(Times(()).at(0.5))


def test_the_write_rate_of_a_test_rises_slowly_and_then_stays():
    assert wanted_by(0, 100) == 0
    assert wanted_by(RAMP_SECONDS, 100) == RAMP_SECONDS / 2 * 100
    assert wanted_by(RAMP_SECONDS + 1, 100) - wanted_by(RAMP_SECONDS, 100) == 100


def test_a_slow_cluster_is_reported_with_the_reasons():
    times = Times((0.001, 0.002, 0.003))
    good = Performance(150, 149.0, 10.0, 3.0, times, times, times, 2**20)
    assert good.problems == ()
    assert "fast enough for a small load" in speed_text(good, "small")
    slow = replace(good, reached=100.0, put=Times((0.001, 0.6)))
    assert [problem.split()[0] for problem in slow.problems] == ["It", "The", "The"]
    assert "100 of 150 writes per second" in speed_text(slow, "small")
