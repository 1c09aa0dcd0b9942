"""Three containers of Compose lose a member, then the majority, and are repaired by the guide."""

import json
import re
from functools import partial

import pytest

from lab.hosts.engine_image import why_no_engines
from lab.hosts.installations.containers import CLUSTER, THREE, booted, site
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import LONG
from lab.support.waits import until
from tests.hosts.etcdctl_ledger import EtcdctlLedger
from tests.hosts.host_option import problems
from tests.support.guides import Guide
from tests.support.way_back import HEADING, WITH_LOSS, printed_way_back

__all__ = ["booted", "site"]
WHY_NOT = why_no_engines()
pytestmark = pytest.mark.skipif(bool(WHY_NOT), reason=str(WHY_NOT))
WITHOUT_PUBLISHED_PORTS = re.sub(r" +ports: .*\n", "", CLUSTER)


@pytest.mark.timeout(1800)
def test_compose_keeps_every_write_through_the_loss_of_a_member_and_of_the_majority(site, tmp_path):
    site.compose(WITHOUT_PUBLISHED_PORTS, *THREE)
    controller = Site(site.lab, tmp_path)
    guide = Guide("deploy/containers", {"docker-host": site.host.address})
    ledger = EtcdctlLedger({name: partial(etcdctl, site, name) for name in THREE})

    ledger.verify()
    examine_the_sound_cluster(controller, guide)
    lose_a_member(site, controller, guide, ledger)
    ledger.verify()
    lose_the_majority(site, controller, guide, ledger)
    ledger.verify()
    if LONG:  # the story of foreign units does the same with the same scripts
        regret(site, controller, guide)
    site.down_and_up(*THREE)
    ledger.verify()


def etcdctl(site, container, words):
    return site.run(f"docker exec {container} etcdctl {words}", check=False).stdout


def doctor(controller, guide):
    arguments = guide.arguments("etcdpilot doctor --host docker-host")
    findings = problems(controller.run(*arguments, "-o", "json", code=None).stdout)
    print(json.dumps(findings, indent=1))
    return findings


def examine_the_sound_cluster(controller, guide):
    until(lambda: all(each["severity"] == "warning" for each in doctor(controller, guide)), 120)
    saved = controller.run(*guide.arguments("etcdpilot backup save etcd.db --host docker-host"))
    assert "103 keys" in saved.stdout


def lose_a_member(site, controller, guide, ledger):
    """Repair it as root on the host. The other members must not restart."""
    processes = "docker inspect -f '{{.State.Pid}}' etcd1 etcd3"
    before = site.run(processes).stdout
    site.damage("etcd2")
    ledger.write("etcd1")
    logs = guide.arguments("etcdpilot logs etcd2 --host docker-host")
    until(lambda: "panic" in controller.run(*logs).stdout, 120)
    words = Guide("recover/repair", {"DIR": "etcd2"}).arguments("etcdpilot repair --data-dir DIR")
    in_place = " ".join(words)
    until(lambda: "docker stop etcd2" in site.pilot(f"{in_place} --yes", code=3).stderr, 120)

    repaired = site.run(Guide("recover/outage").command("etcdpilot repair") + " --yes")

    assert "DATA-016" in repaired.stdout
    assert site.run(processes).stdout == before
    site.run("test -f etcd2/member.aside-*/snap/db")


def lose_the_majority(site, controller, guide, ledger):
    """Only the member that has just rejoined keeps its data. `--yes` alone must not rebuild."""
    site.run("docker stop etcd1")
    ledger.write("etcd2")
    site.run("docker stop etcd3; rm -r etcd1/member etcd3/member; docker start etcd1 etcd3")
    repair = guide.arguments("etcdpilot repair --host docker-host")

    def asks_for_consent():
        done = controller.run(*repair, "--yes", code=None, timeout=600)
        print(done.stdout, done.stderr)
        return done.returncode == 3 and "--rebuild" in done.stderr

    until(asks_for_consent, 180)
    assert "OK" not in etcdctl(site, "etcd2", "put --command-timeout 1s unacknowledged 1")

    rebuild = guide.arguments("etcdpilot repair --host docker-host --rebuild")
    assert HEADING in controller.run(*rebuild, "--yes", timeout=600).stdout


def regret(site, controller, guide):
    """The healthy cluster gets the data from before the rebuild, and then goes back."""
    rebuild = guide.arguments("etcdpilot repair --host docker-host --rebuild")
    path = site.run("realpath etcd2/member.aside-*").stdout.split()[-1]
    wrong = controller.run(*rebuild, "--backup", f"etcd2:{path}", *WITH_LOSS, timeout=600)
    controller.run(*printed_way_back(wrong.stdout).restore, "--yes", timeout=600)
