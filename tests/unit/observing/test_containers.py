"""What the answer of an engine says about the members in its containers."""

import json

import pytest

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.hosts.this_machine import LocalMachine
from etcdpilot.lint.member_files import MemberFiles
from etcdpilot.model.state.installed import FileRole, StartFile
from etcdpilot.observing.installed.containers import find_containers
from etcdpilot.observing.installed.own_machine import members_at
from etcdpilot.workflows.repair.containers import rebuild_of


def found(*words, mount="/d", labels=None, **host):
    container = {
        "Name": "/store",
        "Path": words[0],
        "Args": words[1:],
        "Config": {"Env": ["DATA=/d/x", "ETCD_ROOT_PASSWORD=secret"], "Labels": labels},
        "State": {"Status": "restarting", "Pid": 0},
        "Mounts": [{"Destination": mount, "Source": "/volume"}],
        "HostConfig": {"NetworkMode": "bridge", **host},
        "NetworkSettings": {"Networks": None},
    }

    class Machine(LocalMachine):
        async def run(self, *_):
            return f"docker\0{json.dumps([container])}\0podman\0\0".encode()

    return find_containers(Machine())


@pytest.mark.parametrize(
    "words",
    [
        ("/usr/local/bin/etcd", "-data-dir", "/d/x"),
        ("tini", "--", "etcd", "--data-dir=d/x/"),
        ("/bin/sh", "-c", 'echo starting\nexec etcd \\\n --data-dir "$DATA"'),
    ],
)
def test_the_data_is_found_on_the_host(words):
    assert [each.options for each in found(*words)] == [{"data-dir": "/volume/x"}]


def test_bitnamis_script_has_its_own_defaults():
    (member,) = found("entrypoint.sh", "/opt/bitnami/scripts/etcd/run.sh", mount="/bitnami/etcd")
    assert member.data == "/volume/data"


def test_clients_proxies_and_pods_are_no_members():
    assert not found("ping", "etcd")
    assert not found("etcd", "grpc-proxy", "start")
    assert not found("etcd", labels={"io.kubernetes.pod.name": "etcd"})


def test_a_container_that_a_stop_would_remove_or_that_has_no_volume_is_not_rebuilt():
    assert rebuild_of(found("etcd", "--data-dir=/d"))
    assert not rebuild_of(found("etcd", "--data-dir=/d", AutoRemove=True))
    assert not rebuild_of(found("etcd", "--data-dir=/data"))


def test_a_local_endpoint_stands_for_it_only_by_a_published_port():
    members = found("etcd", PortBindings={"2379/tcp": [{"HostPort": "12379"}]})
    assert members_at([Endpoint.parse("127.0.0.1:12379")], members) == members
    assert not members_at([Endpoint.parse("127.0.0.1:2379")], members)


@pytest.mark.parametrize(
    "body",
    [
        "command: etcd --name n",
        "command:\n      - etcd\n      - --name=n",
        "environment:\n      - ETCD_NAME=n",
        "environment:\n      ETCD_NAME: n",
    ],
)
def test_an_option_is_added_only_to_its_own_service(body):
    own, other = (f"  {name}:\n    image: etcd\n    {body}\n" for name in "ab")
    file = StartFile("/compose.yaml", FileRole.COMPOSE, f"services:\n{own}{other}", "a")
    (changed,) = MemberFiles([file]).with_options({"snapshot-count": "777"}).files
    assert "777" in changed.text
    assert changed.text.endswith(other)
