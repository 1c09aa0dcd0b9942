"""Before all members stop, their new units must be able to use their files."""

import pytest

from lab.hosts.installations.foreign_layouts import KUBERNETES
from lab.hosts.installations.own_cluster import ETCD, pid
from lab.support.extent import only_long
from tests.hosts.host_option import selecting
from tests.hosts.tutorial_cluster import Tutorial

pytestmark = pytest.mark.timeout(600)
FOLDER = "/etc/kubernetes/ssl"
GIVE_AWAY = f"chown -R etcd: {FOLDER}; chmod -R go= {FOLDER}"


@pytest.fixture
def site(three_hosts, tmp_path):
    """Root runs its members, and the key of the CA is not on the hosts."""
    site = Tutorial(three_hosts, tmp_path, KUBERNETES)
    site.save_snapshot()
    return site


def restore(site, code=0):
    done = site.run("restore", "FILE", "--yes-i-mean", site.name, code=code, timeout=300)
    print(done.stdout, done.stderr)
    return done.stdout + done.stderr


@only_long
def test_certificates_of_another_user_stop_no_member_and_work_once_they_are_known(site):
    first, second, _ = site.hosts
    first.run(GIVE_AWAY)
    site.adopt()
    second.run(GIVE_AWAY)
    before = [pid(each) for each in site.hosts]
    assert f"etcd-2 could not read {FOLDER}/" in restore(site, code=5)
    assert [pid(each) for each in site.hosts] == before
    assert "etcdpilot-trial" not in second.output_of("ls /run /run/systemd/system; systemctl -a")

    second.run(f"chown -R root: {FOLDER}")  # as advised
    assert "previous unit" not in restore(site)
    assert site.has_its_keys()
    capabilities = [each.show("etcd", "CapabilityBoundingSet") for each in site.hosts]
    assert capabilities == ["cap_dac_override", "", ""]


@only_long
def test_members_return_to_their_own_units_if_the_new_ones_fail_all_the_same(site):
    site.adopt()
    text = (site.folder / "cluster.yaml").read_text()
    site.write(text.replace("{user: root}", "{user: root, settings: {LimitNOFILE: 8}}"))
    assert "The previous unit runs etcd-1, etcd-2 and etcd-3 again" in restore(site)
    assert site.has_its_keys()
    for host in site.hosts:
        assert "Written by etcdpilot" not in host.output_of("systemctl cat etcd")
        assert host.show("etcd", "UnitFileState") == "enabled"


@only_long
def test_repair_unites_separate_clusters_whose_certificates_belong_to_another_user(site):
    site.stop()
    for number, host in enumerate(site.hosts):
        alone = f"sed -i -E 's/--initial-cluster [^ ]+/--initial-cluster etcd-{number + 1}=https:\\/\\/{host.address}:2380/'"
        host.run(f"{GIVE_AWAY}; cp {KUBERNETES.unit} /root/unit; {alone} {KUBERNETES.unit}")
        host.run(f"rm -r {KUBERNETES.data}/member; systemctl daemon-reload; systemctl start etcd")
        assert site.etcdctl(f"put from {number}", at=host)
        host.run(
            f"cp /root/unit {KUBERNETES.unit}; systemctl daemon-reload; systemctl restart etcd"
        )
    words = ("--yes", "--member", "etcd-1", "--etcd-dir", str(ETCD.directory))
    home = {"XDG_STATE_HOME": str(site.folder / "state")}
    print(site.run("repair", *selecting(site.hosts), *words, env=home, timeout=300).stdout)
    kept = site.run("kv", "get", "from", *selecting(site.hosts[2:])).stdout
    assert kept.split()[-1] == "0"
