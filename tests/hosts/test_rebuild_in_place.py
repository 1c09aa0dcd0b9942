"""`repair` changes only the data of other people's members, whatever starts them."""

import json
import re
import shlex
import signal
from itertools import pairwise

import pytest

from lab.hosts.installations import field_layouts
from lab.hosts.kubernetes.cluster import install_etcdpilot
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.broken_cluster import USUAL, WIPE, Broken, files_of
from tests.hosts.host_option import problems, selecting
from tests.hosts.printed_remedies import SETTINGS
from tests.support.way_back import printed_way_back

pytestmark = [pytest.mark.timeout(1200), only_long]
LOST = ("--lost", "etcd-2", "--lost", "etcd-3")
LAYOUTS = (
    "DEBIAN_PACKAGE",
    "RPM_WITH_FLAGS",
    "WRAPPER_WITHOUT_EXEC",
    "SUPERVISORD",
    "DATA_BEHIND_LINK",
    "DATA_IS_HOME",
    "DATA_IS_WORKING_DIRECTORY",
)


@pytest.fixture
def site(three_hosts, tmp_path):
    return Broken(three_hosts, tmp_path, USUAL)


def lose_data(site, *hosts):
    """Delete the whole directory, unless it is a link."""
    site.stop(*hosts)
    for host in hosts:
        host.run(f"d={site.layout.data}; rm -r $d/member; [ -L $d ] || rm -r $d")


@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_lost_member_and_a_lost_majority_leave_the_installation_alone(
    three_hosts, tmp_path, layout
):
    site = Broken(three_hosts, tmp_path, getattr(field_layouts, layout))

    def installations():
        return [(files_of(x), x.output_of(f"readlink -m {site.layout.data}")) for x in site.hosts]

    before = installations()
    lose_data(site, site.hosts[0])
    until(lambda: site.etcdctl("put two x", at=site.hosts[1]), 60)
    site.repair()
    lose_data(site, *site.hosts[1:])
    site.repair("--rebuild")
    site.assert_whole()
    assert installations() == before


@pytest.mark.parametrize("has_late_write", [False, True])
def test_old_members_that_return_are_stopped_and_rejoin(site, has_late_write):
    gone = site.hosts[1:]
    for host in gone:
        host.power_cut()
    assert "rebuilt without etcd-2 and etcd-3" in site.repair(*LOST, code=1)
    assert site.etcdctl("put new x")
    file = site.folder / "adopted.yaml"
    file.write_text(site.run("adopt", site.hosts[0].address).stdout)
    for host in gone:
        host.start_booting()  # alone, its etcd would hold up the boot until it has a quorum
    for host in gone:
        host.wait_until_up()
    site.start(*gone)
    until(lambda: site.etcdctl("put late x" if has_late_write else "get a", at=gone[0]), 90)

    for cluster in (selecting(site.hosts), selecting(site.hosts[:1]), ("-f", str(file))):
        found = problems(site.run("doctor", *cluster, "-o", "json", code=1).stdout)
        # With a cluster file, the choice between separate histories comes first.
        first = "CLU-001" if has_late_write and "-f" in cluster else "CLU-027"
        assert (found[0]["rule"], found[0]["severity"]) == (first, "critical"), cluster
    if has_late_write:
        assert "--member etcd-1" in site.repair(code=3)
        assert not any(host.runs("etcd") for host in gone)
        site.run(*printed_way_back(site.repair("--member", "etcd-1")).keys, "--yes")
        assert site.etcdctl("get late | grep -qx x")
    else:
        site.run("repair", "--yes", *selecting(site.hosts[:1]))
    assert site.etcdctl("get new | grep -qx x", at=gone[1])
    site.assert_whole()


def test_one_host_leads_to_the_others_and_v2_keys_can_be_written_back(site):
    site.restart_after(f"echo ETCD_ENABLE_V2=true >>{SETTINGS}")
    first, v2 = site.hosts[0], "ETCDCTL_API=2 /usr/sbin/etcdctl --endpoints http://{}:2379 "
    v2 = v2.format(first.address)
    until(lambda: first.run(v2 + "set /old kept", check=False).returncode == 0, 60)
    lose_data(site, *site.hosts[1:])
    words = ("repair", "--yes", "--rebuild", *selecting([first]))
    assert "--accept-data-loss" in site.run(*words, code=3).stderr
    report = json.loads(site.run(*words, "--accept-data-loss", "-o", "json").stdout)
    site.run(*report["afterwards"][0]["commands"][0]["argv"][1:])
    assert first.output_of(v2 + "get /old").strip() == "kept"
    site.assert_whole()


@pytest.mark.parametrize("moment", ["after:4", "after:6", "after:8", "after:9+0.1", "after:12"])
def test_a_killed_rebuild_is_finished_also_after_a_reboot(site, moment):
    lose_data(site, *site.hosts[1:])
    killed = site.run_and_kill(moment, "repair", "--yes", "--rebuild", *selecting(site.hosts))
    assert killed.returncode == -signal.SIGKILL, killed
    site.hosts[0].power_cut()
    site.hosts[0].power_on()
    site.expire_locks()
    site.repair("--rebuild")
    site.assert_whole()


def test_a_killed_rebuild_is_not_finished_against_another_choice(site):
    site.restart_after(f"cp -a {USUAL.data}/member /root/early")
    until(lambda: site.etcdctl("put first x"), 60)
    site.stop(*site.hosts)
    for host in site.hosts[1:]:
        host.run(f"rm -r {USUAL.data}/member; mv /root/early {USUAL.data}/member")
    site.start(*site.hosts[1:])
    until(lambda: site.etcdctl("put second x", at=site.hosts[1]), 60)
    choice = ("--member", "etcd-1", "--rebuild")
    words = ("repair", "--yes", *choice, *selecting(site.hosts))
    killed = site.run_and_kill("after:8", *words, env={"XDG_STATE_HOME": f"{site.folder}/state"})
    assert killed.returncode == -signal.SIGKILL, killed
    site.expire_locks()
    assert "has chosen other data" in site.repair("--member", "etcd-2", code=3)
    site.run(*printed_way_back(site.repair(*choice)).keys, "--yes")
    assert all(site.etcdctl(f"get {key} | grep -qx x") for key in ("first", "second"))


@pytest.mark.parametrize("moment", ["after:6", "after:8", "after:10"])
def test_a_killed_rejoin_is_finished_up_to_its_promotion(site, moment):
    lose_data(site, site.hosts[2])
    until(lambda: site.etcdctl("put two x"), 60)
    killed = site.run_and_kill(moment, "repair", "--yes", *selecting(site.hosts))
    assert killed.returncode == -signal.SIGKILL, killed
    site.start(site.hosts[2])
    site.repair()
    assert site.etcdctl("member list | grep -c 'false$' | grep -qx 3")
    site.assert_whole()


def test_emptied_members_that_tried_to_start_are_no_further_loss(site):
    lost = site.hosts[1:]
    site.restart_after(WIPE, *lost)
    site.wait_for_failure(*lost)
    site.repair("--rebuild")
    site.assert_whole()


def test_a_survivor_whose_files_were_deleted_gives_a_snapshot(site):
    lose_data(site, *site.hosts[1:])
    site.hosts[0].run(f"rm {USUAL.data}/member/snap/db {USUAL.data}/member/wal/*.wal")
    assert "-rescued" in site.repair("--rebuild", "--accept-data-loss")
    site.assert_whole()


def test_lost_members_get_new_hosts_while_the_survivor_keeps_its_unit(five_hosts, tmp_path):
    site = Broken(five_hosts, tmp_path, USUAL)
    survivor, new = site.hosts[0], five_hosts.hosts[3:]
    for host in site.hosts[1:]:
        host.power_cut()
    said = site.repair(*LOST, "--new-host", *(host.address for host in new), code=1)
    site.adopt_as_advised(said)
    assert USUAL.unit.endswith(survivor.show("etcd", "FragmentPath"))
    site.hosts = [survivor, *new]
    site.assert_whole()


def test_the_printed_steps_rebuild_a_member_under_nohup(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, field_layouts.NOHUP, members=2)
    survivor, lost = site.hosts
    install_etcdpilot(survivor)
    lose_data(site, lost)
    steps = site.repair("--rebuild", code=1).partition("rebuild the cluster.")[2].splitlines()
    for before, line in pairwise(steps):
        if before.strip().startswith((f"On {survivor.address}", "Start ")):
            survivor.run(line + " --yes" * ("--rebuild" in line), timeout=200)
        elif before.strip().startswith(f"On {lost.address}, rename"):
            lost.run(line)
    until(lambda: site.etcdctl("get /kept/0 | grep -qx x"), 60)

    (add,) = (shlex.split(line)[1:] for line in steps if "member add" in line)
    old, new = re.findall(r"(?m)^    [-+] (.*)", site.run(*add, "--yes").stdout)
    script = lost.root / site.layout.unit[1:]
    script.write_text(script.read_text().replace(old, new))
    site.start(lost)
    until(lambda: "2 of 2 voters" in site.run(*add, "--yes", code=None).stdout, 180)
    site.assert_whole()
