"""Two containers share a host and call each other at localhost. The third is on another host."""

import json

import pytest

from lab.hosts import Lab
from lab.hosts.engine_image import engine_folder, why_no_engines
from lab.hosts.installations.container_images import load_images
from lab.hosts.installations.containers import IMAGE, RELEASE
from lab.hosts.kubernetes.cluster import ETCDPILOT
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.printed_remedies import edit_files

WHY_NOT = why_no_engines()
pytestmark = [pytest.mark.skipif(bool(WHY_NOT), reason=str(WHY_NOT)), pytest.mark.timeout(900)]
PLACES = {1: "h1", 2: "h1", 3: "h2"}
SERVICE = """\
  node{n}:
    container_name: node{n}
    image: {image}
    network_mode: host
    command: etcd
    volumes: ["./node{n}:/store"]
    environment:
      ETCD_NAME: node{n}
      ETCD_DATA_DIR: /store
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:1080{n}
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2080{n}
      ETCD_ADVERTISE_CLIENT_URLS: http://{address}:1080{n}
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://localhost:2080{n}
      ETCD_INITIAL_CLUSTER: {peers}
"""


def start(lab, name):
    host = lab.host(name)
    load_images(host, [RELEASE])
    addresses = {n: "localhost" if on == name else lab.host(on).address for n, on in PLACES.items()}
    peers = ",".join(f"node{n}=http://{address}:2080{n}" for n, address in addresses.items())
    services = (
        SERVICE.format(n=n, image=IMAGE, address=host.address, peers=peers)
        for n, on in PLACES.items()
        if on == name
    )
    (host.root / "srv/compose.yml").write_text("services:\n" + "".join(services))
    host.run("cd /srv && docker compose up -d", timeout=300)


def etcdctl(lab, number, words):
    command = f"docker exec node{number} etcdctl --endpoints 127.0.0.1:1080{number} {words}"
    return lab.host(PLACES[number]).run(command, check=False).stdout


def pilot(lab, words):
    hosts = [f"--host=root@{lab.host(each).address}" for each in ("h2", "h1")]
    return lab.controller([ETCDPILOT, *words.split(), *hosts], check=False, timeout=600)


def findings(lab):
    report = json.loads(pilot(lab, "doctor -o json").stdout)
    assert "findings" in report, report
    return report["findings"]


@only_long
def test_the_quorum_is_corrected_first_and_the_rejoin_waits_for_a_connection():
    with Lab.up(2, node_image=str(engine_folder())) as lab:
        start(lab, "h1")
        start(lab, "h2")
        until(lambda: "OK" in etcdctl(lab, 1, "put key kept"), 120)
        first = [(each["rule"], each["where"]) for each in findings(lab)[:2]]
        assert first == [("CLU-028", "node1"), ("CLU-028", "node2")]

        pilot(lab, "repair --yes")
        assert "localhost" not in etcdctl(lab, 1, "member list")
        assert "member remove node3" in findings(lab)[0]["remedy"]
        pilot(lab, "member remove node3 --yes")
        for name, count in (("h1", 2), ("h2", 1)):
            for finding in findings(lab)[:count]:
                edit_files(finding, lab.host(name))
            lab.host(name).run("cd /srv && docker compose up -d", timeout=300)
            until(lambda: "kept" in etcdctl(lab, 1, "get key"), 120)

        lab.isolate("h2", keep=["ctl"])
        assert "do not reach each other" in pilot(lab, "repair --yes --accept-guess").stderr
        assert len(etcdctl(lab, 1, "member list").splitlines()) == 2

        lab.heal()
        assert pilot(lab, "repair --yes --accept-guess").returncode == 0
        assert "kept" in etcdctl(lab, 3, "get key")
