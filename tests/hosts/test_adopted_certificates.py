"""The certificates with which a cluster was adopted become a problem, and the first remedy
works."""

import json
from copy import replace

from lab.hosts.installations.foreign_layouts import ALLBLUE, KUBEADM, build
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD, OLD, adopted
from tests.hosts.certificate_dates import redate


def findings(site):
    return json.loads(site.run("doctor", "-o", "json", code=1).stdout)["findings"]


@only_long
def test_expired_certificates_of_adopted_members_are_named_and_rescued(three_hosts, tmp_path):
    hosts, paths = three_hosts.hosts, [path for path, _ in ALLBLUE.certificates]
    build(hosts, ALLBLUE, ETCD[OLD])
    site = adopted(Site(three_hosts, tmp_path), hosts)
    site.run("env")

    redate(hosts, ALLBLUE, paths, 300, like_its_ca=True)
    first = findings(site)[0]
    assert (first["rule"], first["commands"][0]["line"]) == ("TLS-014", "etcdpilot restart")

    redate(hosts, ALLBLUE, paths, -1)
    for host in hosts:
        host.run(f"systemctl restart --no-block {ALLBLUE.starts}")
    until(lambda: all(host.pids("etcd") for host in hosts))
    assert "expired on" in site.run("upkeep", "run", "--only", "certificates", code=1).stdout
    assert "etcdpilot pki rescue" in site.run("status", "-o", "json", code=1).stdout
    site.run(*findings(site)[0]["commands"][0]["argv"][1:], "--yes")
    site.check_health()
    assert "nothing expires soon" in site.run("pki", "status").stdout


@only_long
def test_the_files_of_kubeadm_are_checked_on_its_nodes(three_hosts, tmp_path):
    hosts, client = three_hosts.hosts[:1], KUBEADM.client[0]
    api_server = (
        "spec:\n  containers:\n  - command:\n    - /usr/bin/true\n    - --etcd-servers=https://127.0.0.1:2379\n"
        f"    - --etcd-cafile={KUBEADM.authority[0]}\n    - --etcd-certfile={client}\n"
        f"    - --etcd-keyfile={KUBEADM.client[1]}\n"
    )
    files = {**KUBEADM.files, "/etc/kubernetes/manifests/kube-apiserver.yaml": api_server}
    build(hosts, replace(KUBEADM, files=files), ETCD[OLD])
    site, new = Site(three_hosts, tmp_path), three_hosts.hosts[1]
    # The change is not confirmed, so only the cluster file is written.
    words = ("migrate", "--from", hosts[0].address, "--to", new.address)
    until(lambda: site.run(*words, code=None) and site.file.exists(), 60)

    redate(hosts, KUBEADM, [client], -1)
    first = findings(site)[0]
    assert first["where"] == f"kube-apiserver on {hosts[0].address}"
    assert first["severity"] == "critical" and first["what"].startswith(f"{client} expired on")

    redate(hosts, KUBEADM, [path for path, _ in KUBEADM.certificates], -1)
    lines = [each["line"] for each in findings(site)[0]["commands"]]
    assert len(lines) == 4 and "kubeadm certs renew etcd-peer" in lines
