"""Three members and an application run in one group of a real supervisord."""

import re

import pytest

from lab.hosts import Lab
from lab.hosts.host_packages import install_packages
from lab.hosts.installations.own_cluster import ETCD, Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.host_option import selecting, wait_until_healthy

pytestmark = [only_long, pytest.mark.timeout(900)]

FILE = "/etc/supervisor/conf.d/store.conf"
WRONG = f"sed -i '/name e3/s/--listen-peer-urls/--listen-peer-url/' {FILE}"
RIGHT = f"sed -i 's/--listen-peer-url /--listen-peer-urls /' {FILE}"


def configuration(address):
    peers = ",".join(f"e{number}=http://{address}:{number}2380" for number in (1, 2, 3))
    text = "[group:store]\nprograms=e1,e2,e3,app\n"
    text += "[program:app]\ncommand=sleep 1000\nautostart=false\n"
    for number in (1, 2, 3):
        url = f"http://{address}:{number}"
        text += (
            f"[program:e{number}]\nstartretries=0\ncommand=/usr/bin/etcd --name e{number} "
            f"--data-dir /srv/e{number} --initial-cluster {peers} "
            f"--listen-peer-urls {url}2380 --initial-advertise-peer-urls {url}2380 "
            f"--listen-client-urls {url}2379 --advertise-client-urls {url}2379\n"
        )
    return text


def test_repair_disturbs_no_other_program_and_its_steps_work(tmp_path):
    with Lab.up(1) as lab:
        host, site = lab.hosts[0], Site(lab, tmp_path)
        install_packages(host, "supervisor")
        host.put(ETCD.directory / "etcd", "/usr/bin/etcd", 0o755)
        host.write_offline(FILE, configuration(host.address))
        host.run("systemctl start supervisor")
        wait_until_healthy(site, [host])
        site.run("kv", "put", "key", "kept", *selecting([host]))

        def repair(*options, spares="store:e1 store:e2 store:app", is_refused=False):
            before = host.output_of(f"supervisorctl pid {spares} && cat {FILE}")
            done = site.run("repair", "--yes", *options, *selecting([host]), code=None, timeout=300)
            print(done.stdout, done.stderr)
            assert host.output_of(f"supervisorctl pid {spares} && cat {FILE}") == before
            assert bool(done.returncode) == is_refused
            return done.stdout + done.stderr

        def follow(printed):
            steps = printed[printed.rindex("shares the supervisord group") :]
            assert "stops store:app" in " ".join(steps.split())
            for line in re.findall(r"(?m)^ +(supervisorctl .*)", steps):
                host.run(line)

        # A correction.
        host.run(f"{WRONG}; supervisorctl update; supervisorctl start store:app")
        until(lambda: "2 of 3" in site.run("status", *selecting([host]), code=None).stdout, 60)
        printed = repair(is_refused=True)
        host.run(RIGHT)
        follow(printed)
        wait_until_healthy(site, [host])

        # A rejoin needs no `update`, unless an edit is not loaded.
        host.run("supervisorctl stop store:e3; rm -r /srv/e3/member")
        host.run(f"sed -i s/1000/2000/ {FILE}")
        assert "not loaded" in repair(is_refused=True)
        host.run(f"sed -i s/2000/1000/ {FILE}")
        repair()

        # A rebuild, with an edit that is not loaded.
        host.run("supervisorctl stop store:e2 store:e3; rm /srv/e[23]/member/wal/*")
        host.run(f"sed -i s/1000/2000/ {FILE}")
        rebuild = "--rebuild", "--accept-data-loss"
        printed = repair(*rebuild, spares="store:e1 store:app", is_refused=True)
        assert "autostart=false" in printed
        host.run(f"sed -i '/program:e[23]/a autostart=false' {FILE}")
        follow(printed)
        assert len(host.pids("etcd")) == 1
        repair(*rebuild, spares="store:app")
        assert "kept" in site.run("kv", "get", "key", *selecting([host])).stdout
