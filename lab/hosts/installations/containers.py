"""Runs etcd with Docker, Compose and Podman on a test host. The image has no shell."""

import json
import os
import shlex
from dataclasses import dataclass

import pytest

from lab.hosts import Lab
from lab.hosts.engine_image import engine_folder
from lab.hosts.installations.container_images import load_images
from lab.hosts.kubernetes.cluster import ETCDPILOT, install_etcdpilot
from lab.support.waits import until

RELEASE = "3.5.30"
IMAGE = f"lab.invalid/etcd:v{RELEASE}"
APP = "/srv/app"
KEYS = 100
THREE = ("etcd1", "etcd2", "etcd3")

# A directory of the host, no published port, and a URL that is useless outside, as Milvus has it.
CLOSED = f"""\
services:
  etcd:
    container_name: etcd
    image: {IMAGE}
    restart: always
    environment:
      - ETCD_QUOTA_BACKEND_BYTES=4194304
    volumes:
      - ./etcd:/etcd
    command: etcd -advertise-client-urls=http://127.0.0.1:2379 -listen-client-urls http://0.0.0.0:2379 --data-dir /etcd
"""
SERVICE = """\
  {name}:
    container_name: {name}
    image: {image}
    restart: always
    user: "1001"
    command: etcd
    ports: ["2379{number}:2379"]
    volumes: ["./{name}:/store"]
    environment:
      ETCD_NAME: {name}
      ETCD_DATA_DIR: /store
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://{name}:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://{name}:2380
      ETCD_INITIAL_CLUSTER: etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
"""
CLUSTER = "services:\n" + "".join(SERVICE.format(name=x, number=x[-1], image=IMAGE) for x in THREE)


@dataclass
class EngineHost:
    lab: Lab

    @property
    def host(self):
        return self.lab.host("h1")

    def prepare(self):
        install_etcdpilot(self.host)
        load_images(self.host, [RELEASE])

    def run(self, script, *, check=True):
        return self.host.run(f"mkdir -p {APP}; cd {APP}; {script}", check=check, timeout=300)

    def clean(self):
        self.run(f"docker ps -aq | xargs -r docker rm -f; rm -rf {APP} /var/lib/etcd-etcd*")

    def compose(self, text, *names):
        self.run(f"install -d -m 700 -o 1001 {' '.join(names)}")
        self.up(text)
        self.fill(*names)

    def up(self, text):
        self.run(f"printf %s {shlex.quote(text)} >docker-compose.yml; docker compose up -d")

    def down_and_up(self, *names):
        self.run("docker compose down && docker compose up -d")
        self.wait_for_keys(*names)

    def fill(self, *names, engine="docker"):
        self.wait_for_keys(*names, count=0, engine=engine)
        puts = f"{{ echo; seq -f 'put /app/%g value' {KEYS}; echo; echo; }}"
        self.run(f"{puts} | {engine} exec -i {names[0]} etcdctl txn")
        self.wait_for_keys(*names, engine=engine)

    def wait_for_keys(self, *names, count=KEYS, engine="docker"):
        def has_them(name):
            done = self.run(f"{engine} exec {name} etcdctl get --prefix /app/", check=False)
            return done.returncode == 0 and done.stdout.count("value") == count

        until(lambda: all(map(has_them, names)), within=120)

    def damage(self, *names, engine="docker"):
        """Zero all pages of the databases but the first two, and start the containers again."""
        self.run(f"{engine} stop {' '.join(names)}")
        for name in names:
            database = self.host.root / APP[1:] / name / "member/snap/db"
            size = database.stat().st_size
            os.truncate(database, 8192)
            os.truncate(database, size)
        self.run(f"{engine} start {' '.join(names)}")

    def pilot(self, words, *, code=0, over_ssh=False):
        if over_ssh:
            argv = [ETCDPILOT, *words.split(), "--host", f"root@{self.host.address}"]
            done = self.lab.controller(argv, check=False, timeout=300)
        else:
            done = self.run(f"etcdpilot {words}", check=False)
        assert code in (None, done.returncode), done.stdout + done.stderr
        return done

    def first_finding(self, **how):
        return json.loads(self.pilot("doctor -o json", code=None, **how).stdout)["findings"][0]


@pytest.fixture(scope="module")
def booted():
    with Lab.up(1, node_image=str(engine_folder())) as lab:
        site = EngineHost(lab)
        site.prepare()
        yield site


@pytest.fixture
def site(booted):
    booted.clean()
    return booted
