"""All members fail at once with sound data. One command repairs that, after `adopt` if needed."""

import pytest

from lab.hosts.installations.foreign_layouts import DEBIAN
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD
from tests.hosts.printed_remedies import SETTINGS
from tests.hosts.tutorial_cluster import KEYS, Tutorial

pytestmark = only_long
RECOVER = ["recover", "quorum"]


def wait_until_failed(site):
    for host in site.hosts:
        until(lambda host=host: host.show("etcd", "Result") == "exit-code", 60)


@pytest.mark.parametrize("options", ["corrected", "old"])
def test_all_members_get_new_addresses(three_hosts, tmp_path, options):
    site = Tutorial(three_hosts, tmp_path, DEBIAN)
    site.stop()
    # Each machine gets the data of its neighbour, so all members have another address.
    neighbours = [*site.hosts[1:], site.hosts[0]]
    archives = []
    for host in site.hosts:
        host.run(f"tar cPf /root/member.tar {DEBIAN.data} {SETTINGS}; rm -r {DEBIAN.data}")
        archives.append((host.root / "root/member.tar").read_bytes())
    for old, new, archive in zip(site.hosts, neighbours, archives, strict=True):
        (new.root / "root/member.tar").write_bytes(archive)
        new.run("tar xPf /root/member.tar")
        if options == "corrected":
            new.run(f"sed -i '/_URLS=/s/{old.address}:/{new.address}:/g' {SETTINGS}")
    if options == "old":
        site.start()
        wait_until_failed(site)
    assert site.adopt()[0] == RECOVER
    assert "etcdpilot repair\n" in site.apply(code=3)
    assert "etcdpilot repair --yes --rebuild\n" in site.run("repair", "--yes", code=3).stderr
    site.follow(["repair", "--rebuild"])
    assert site.is_repaired()


@pytest.mark.parametrize("ids", ["equal", "different"])
def test_separate_clusters_become_the_chosen_one(three_hosts, tmp_path, ids):
    site = Tutorial(three_hosts, tmp_path, DEBIAN)
    site.stop()
    dropped = "" if ids == "equal" else "/^ETCD_INITIAL_CLUSTER=/"
    for number, host in enumerate(site.hosts, 1):
        host.run(f"rm -r {DEBIAN.data}/member; sed -i.all '{dropped}d' {SETTINGS}")
        host.run(f"systemctl start etcd; mv {SETTINGS}.all {SETTINGS}; systemctl restart etcd")
        puts = "".join(f"put /kept/{key} {number}\n" for key in range(KEYS - 2 + number))
        assert site.etcdctl(f"txn <<END\n\n{puts}\n\nEND", at=host)
    assert site.adopt()[0][:2] == ["repair", "--member"]
    assert "repair --member etcd-2" in site.apply(code=3)
    assert "repair --member etcd-2" in site.run("doctor", "-o", "json", code=1).stdout
    assert f"etcd-3: {KEYS + 1} certain keys" in site.run(*RECOVER, code=3).stderr
    site.follow([*(["repair"] if ids == "equal" else RECOVER), "--member", "etcd-2"])
    assert site.is_repaired()
    (saved,) = site.state.glob("set-aside/etcd-3-*.db")
    site.run("kv", "undo", "/kept/", "--backup", str(saved), "--only-missing", "--yes")
    assert site.ctl("get", f"/kept/{KEYS}", "--print-value-only").strip() == "3"


def test_a_binary_that_the_data_rejects_is_replaced(three_hosts, tmp_path):
    site = Tutorial(three_hosts, tmp_path, DEBIAN)
    site.wait_for_cluster_version()

    def downgrade(program):
        site.stop()
        for host in site.hosts:
            path = host.output_of(f"readlink -f {program}").strip()
            host.run(f"rm {path}")
            host.put(ETCD["3.4.23"].directory / "etcd", path, 0o755)
        site.start()
        wait_until_failed(site)

    downgrade(DEBIAN.program)
    assert site.adopt() == [["apply"]]
    site.follow(["apply"])
    assert site.is_repaired()
    downgrade("/usr/local/bin/etcd")  # which etcdpilot has installed
    site.follow(["apply"])
    assert site.is_repaired()
