"""A released commit builds a cluster on hosts, and today's code restarts none of its members."""

from __future__ import annotations

import sys
from itertools import product

import pytest

from lab.hosts.installations.own_cluster import Site, pid
from lab.support.commits import unpack
from lab.support.extent import LONG
from tests.hosts.other_systems import make_unusual
from tests.released.program import NO_HISTORY, RELEASES

FLAGS = ("style: env-file}", "style: flags, env-file: /etc/default/etcd}")
TLS = "tls:\n"
WITH_BINARIES_IN_LIB = ("804df4f", "e9ccf877")
VARIANTS = ("as init writes it", "with flags and without TLS")
# The short form tries each variant once. tests/local has a cluster of every release.
CASES = list(
    product(RELEASES, VARIANTS) if LONG else zip(("804df4f", "da6460ba"), VARIANTS, strict=True)
)


@pytest.mark.parametrize(("release", "variant"), CASES)
def test_a_cluster_of_a_release_needs_no_restart(three_hosts, tmp_path, release, variant):
    tree = unpack(release, tmp_path / "release") or pytest.skip(NO_HISTORY)
    site = Site(three_hosts, tmp_path / "site").init(bare=True)

    def released(*words: str) -> None:
        done = three_hosts.controller(
            [sys.executable, "-m", "etcdpilot", *words],
            cwd=site.folder,
            env={"PYTHONPATH": str(tree / "src")},
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr

    if variant != "as init writes it":
        before, _, rest = site.edit(FLAGS).file.read_text().partition(TLS)
        site.write(before + "tls: {mode: off}\n" + rest[rest.index("\nmembers:") :])
    released("plan", "--out", "plan.json")
    assert "--yes" in site.run("apply", "plan.json", code=3).stderr  # it would be carried out
    released("apply", "--yes")
    released("backup", "schedule", "--on-members", "--yes")
    processes = [pid(host) for host in three_hosts.hosts]
    steps = [each["step"] for each in site.json_output("plan")["steps"]]
    assert set(steps) <= {"WriteFiles", "EnableTimers"}, steps
    site.apply()
    assert site.has_nothing_to_do() and site.healthy()
    assert [pid(host) for host in three_hosts.hosts] == processes
    if variant == "as init writes it" and release in WITH_BINARIES_IN_LIB:
        moves_its_binaries_at_a_restart(site)


def moves_its_binaries_at_a_restart(site: Site) -> None:
    def places() -> list[str]:
        running = (host.output_of(f"readlink /proc/{pid(host)}/exe") for host in site.lab.hosts)
        return [each.split("/")[3] for each in running]

    make_unusual(site.lab.hosts)
    assert places() == ["lib"] * 3
    site.run("restart", "--member", "etcd-1", "--yes")
    assert places() == ["lib", "libexec", "lib"] and site.has_nothing_to_do()
    if LONG:
        site.run("backup", "save", "s.db")
        site.run("restore", "s.db", "--yes-i-mean", "prod")
        assert places() == ["libexec"] * 3 and site.healthy()
    site.run("destroy", "--yes-i-mean", "prod")
    for host in site.lab.hosts:
        assert host.output_of("ls -d /usr/local/*/etcd* 2>/dev/null || :") == ""
