"""Machines that were given up in a recovery boot again, and continue the old cluster."""

from __future__ import annotations

from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.installations.foreign_layouts import ALLBLUE, build
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD, OLD, adopted


@only_long
@pytest.mark.timeout(900)
@pytest.mark.rotates("origin")
@pytest.mark.parametrize("origin", ["built", "adopted"])
@pytest.mark.parametrize("other", ["removed", "waits"])
def test_apply_stops_an_old_majority_also_on_a_host_that_has_left_the_cluster_file(
    origin: str, other: str, three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(4)
    *hosts, spare = three_hosts.hosts
    site = Site(three_hosts, tmp_path / "site")
    if origin == "built":
        site.init(*(host.address for host in hosts)).apply()
    else:
        build(hosts, ALLBLUE, ETCD[OLD], later=[spare])
        adopted(site, hosts).apply()
    _, replaced, waiting = [row["name"] for row in site.json_output("status")["members"]]
    for host in hosts[1:]:
        host.unplug()
    lost = ("--lost", replaced, "--lost", waiting)
    site.run("recover", "quorum", *lost, "--yes-i-mean", "prod", timeout=400)
    site.run("member", "replace", replaced, spare.address, "--yes", code=5, timeout=400)
    if other == "removed":  # then no change is open, and neither host is in the cluster file
        site.run("member", "remove", waiting, "--yes")
    for host in hosts[1:]:
        host.replug()

    # `apply` would also finish an open change, so then it is not the advice.
    advice = "etcdpilot apply" if other == "removed" else "etcdpilot repair"

    def old_cluster_is_reported() -> bool:
        said = " ".join(site.run("status", code=1).stdout.split())
        said += site.run("status", "-o", "json", code=1).stdout  # it has the manual steps
        return "The old cluster has a quorum" in said and advice in said

    until(old_cluster_is_reported, 60)
    assert "CLU-027" in site.run("doctor", code=1).stdout
    site.run("apply", "--yes", timeout=400)
    assert site.healthy() and site.has_nothing_to_do()
    assert not hosts[1].pids("etcd") and hosts[1].show("etcd", "UnitFileState") != "enabled"
    assert "CLU-02" not in site.run("doctor", code=None).stdout
