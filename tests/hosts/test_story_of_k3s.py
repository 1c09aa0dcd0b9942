"""Three servers of the imitation of k3s lose their majority, and are restored as the guide says."""

from functools import partial

import pytest

from lab.hosts.installations.distributions import build_rancher, etcdctl, wait_for_voters
from lab.hosts.installations.own_cluster import Site
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD, NEW
from tests.hosts.embedded_user import User
from tests.hosts.etcdctl_ledger import EtcdctlLedger
from tests.hosts.host_option import problems
from tests.support.guides import Guide

DATABASE = "/var/lib/rancher/k3s/server/db"


@pytest.mark.timeout(1800)
def test_k3s_keeps_every_write_through_the_loss_of_its_majority(three_hosts, tmp_path):
    hosts = list(three_hosts.hosts)
    build_rancher(hosts, "k3s", ETCD[NEW])
    user = User(Site(three_hosts, tmp_path), "k3s", hosts)
    guide = Guide("deploy/k3s", {"HOST…": " ".join(host.address for host in hosts)})
    ledger = EtcdctlLedger({host.name: partial(etcdctl, host, "k3s") for host in hosts})

    ledger.verify()
    lose_the_majority(user, ledger)
    see_that_a_running_server_is_not_rebuilt(user, guide)
    rebuild_and_follow_the_printed_steps(user, guide)
    ledger.verify()
    regret(user, guide)
    ledger.verify()
    see_that_doctor_finds_nothing(user, guide)


def lose_the_majority(user, ledger):
    """The first server keeps old data, the second loses its own, and only the third has it all."""
    outdated, emptied, survivor = user.hosts
    outdated.run("systemctl stop k3s")
    ledger.write(survivor.name)
    emptied.run(f"systemctl stop k3s; rm -r {DATABASE}/etcd/member")
    outdated.run(f"rm -r {DATABASE}/etcd/member/wal")


def see_that_a_running_server_is_not_rebuilt(user, guide):
    refused = user.site.run(*guide.arguments("etcdpilot repair --rebuild --host"), code=3)
    assert "is not stopped" in refused.stderr


def rebuild_and_follow_the_printed_steps(user, guide):
    user.type(guide.command("systemctl stop k3s"), user.hosts)
    user.type(guide.command("etcdpilot repair --rebuild --host"), [])
    assert user.kept is user.hosts[2]
    wait_for_voters(user.kept, "k3s", 3)


def regret(user, guide):
    """A snapshot of the data from before the rebuild is built, but the user goes back instead."""
    assert len(user.ways_back) == 1
    path = user.kept.output_of(f"ls -d {DATABASE}/etcd-old-*").strip()
    user.type(guide.command("systemctl stop k3s"), user.hosts)
    rebuild = (*guide.arguments("etcdpilot repair --rebuild --host"), "--accept-data-loss")
    wrong = user.site.json_output(*rebuild, "--backup", f"{user.kept.address}:{path}")
    (way,) = wrong["way_back"]
    user.type(f"{way['restore']['line']} --accept-data-loss", [])
    wait_for_voters(user.kept, "k3s", 3)


def see_that_doctor_finds_nothing(user, guide):
    doctor = [*guide.arguments("etcdpilot doctor --host HOST…"), "-o", "json"]

    def finds_nothing():
        findings = problems(user.site.run(*doctor, code=None).stdout)
        print(findings)
        return not findings

    until(finds_nothing, 120)
