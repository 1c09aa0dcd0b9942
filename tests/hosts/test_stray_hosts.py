"""`--host` with a host that does not fit the others: it has another CA, or is a clone."""

from copy import replace
from datetime import UTC, datetime

import pytest

from etcdpilot.model.spec.certificates import AuthoritySpec, KeyKind
from etcdpilot.pki.authority import make_authority
from lab.hosts.installations.foreign_layouts import ETCDADM, KUBESPRAY, certify
from lab.hosts.installations.own_cluster import ETCD, Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.host_option import lines_of, problems_over_ssh, selecting, wait_until_healthy
from tests.hosts.tutorial_cluster import Tutorial

pytestmark = [only_long, pytest.mark.timeout(900)]
WITH_CA_KEY = replace(KUBESPRAY, authority=(KUBESPRAY.authority[0], "/etc/ssl/etcd/ssl/ca-key.pem"))
UNIT = """[Service]
ExecStart=/usr/bin/etcd --data-dir /var/lib/etcd --listen-client-urls http://{}:2379 \\
  --advertise-client-urls http://{}:2379
"""


def give_new_ca(site, hosts):
    now = datetime.now(UTC)
    signer = make_authority(AuthoritySpec("ca", "kubernetes", key=KeyKind.RSA_2048), now)
    addresses = tuple(each.address for each in site.hosts)
    for host in hosts:
        name = site.named(site.hosts.index(host) + 1)
        certify(host, site.layout, lambda x, name=name: x.format(name=name), signer, addresses, now)


def first_finding(site):
    print(site.run("doctor", *selecting(site.hosts), code=1).stdout)
    first = problems_over_ssh(site, site.hosts)[0]
    assert first["rule"] == "TLS-021"
    return first


@pytest.mark.parametrize(
    ("layout", "state"), [(WITH_CA_KEY, "rebuilt"), (ETCDADM, "restarted"), (ETCDADM, "running")]
)
def test_a_host_with_another_ca_is_named_and_the_advice_heals_it(
    three_hosts, tmp_path, layout, state
):
    site = Tutorial(three_hosts, tmp_path, layout)
    stray, sound, _ = site.hosts
    if state == "rebuilt":
        rows = site.json_output("status", *selecting([sound]))["members"]
        site.stop(stray)
        until(lambda: site.etcdctl(f"member remove {rows[0]['id']}", at=sound), 60)
        until(
            lambda: site.etcdctl(
                f"member add etcd1 --peer-urls https://{stray.address}:2380", at=sound
            ),
            60,
        )
        stray.run(
            "rm -r /var/lib/etcd/member; echo ETCD_INITIAL_CLUSTER_STATE=existing >>/etc/etcd.env"
        )
    give_new_ca(site, [stray])
    if state != "running":
        site.stop(stray)
        site.start(stray)

    first = first_finding(site)
    assert (
        f"{site.named(1)} has another CA than {site.named(2)} and {site.named(3)}" in first["what"]
    )
    assert "x" in site.run("kv", "get", "/kept/1", *selecting(site.hosts)).stdout
    repair = site.run("repair", "--yes", *selecting(site.hosts), code=1)
    print(repair.stdout, repair.stderr)
    assert "another CA" in repair.stdout + repair.stderr

    ssh = f'ssh() {{ command ssh -F {site.lab.home}/.ssh/config "$@"; }}'  # it ignores $HOME
    *from_here, restart = lines_of(first)
    site.lab.controller(["sh", "-ec", "\n".join((ssh, *from_here))])
    stray.run(restart)
    wait_until_healthy(site, site.hosts)


def test_members_with_the_old_ca_in_memory_are_told_to_restart(three_hosts, tmp_path):
    site = Tutorial(three_hosts, tmp_path, ETCDADM)
    give_new_ca(site, site.hosts)
    restart = lines_of(first_finding(site))[0]
    for host in site.hosts:
        host.run(f"{restart} --no-block")
    wait_until_healthy(site, site.hosts)


def test_the_host_of_a_clone_never_leads_to_the_original(three_hosts, tmp_path):
    """All have the default name and peer URL, and so the same IDs."""
    site, (original, running, failing) = Site(three_hosts, tmp_path), three_hosts.hosts
    for host in three_hosts.hosts:
        listener = original.address if host is failing else "0.0.0.0"
        host.put(ETCD.directory / "etcd", "/usr/bin/etcd", 0o755)
        host.write_offline(
            "etc/systemd/system/etcd.service", UNIT.format(listener, original.address)
        )
        host.run("systemctl daemon-reload; systemctl start etcd")
    for host in (original, running):
        until(
            lambda host=host: (
                not site.run("kv", "put", "/a", host.name, *selecting([host]), code=None).returncode
            ),
            60,
        )

    assert site.run("kv", "del", "/a", *selecting([failing]), code=None).returncode
    for host in (original, running):
        assert site.run("kv", "get", "/a", *selecting([host])).stdout.split()[-1] == host.name
    running.run("systemctl stop etcd")
    before = site.json_output("status", *selecting([original]))["cluster"]["revision"]
    repair = site.run("repair", "--yes", *selecting([running]), code=None, timeout=300)
    print(repair.stdout, repair.stderr)
    assert site.run("kv", "get", "/a", *selecting([running])).stdout.split()[-1] == running.name
    assert site.json_output("status", *selecting([original]))["cluster"]["revision"] == before
