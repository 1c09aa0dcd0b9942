"""Both forms of the executable work on a host that has no Python."""

import re

import pytest

from lab.hosts import Lab
from lab.hosts.etcd_binaries import etcd_folder
from lab.hosts.readiness import why_not
from lab.support.paths import ROOT
from lab.support.waits import until

WHY_NOT = why_not()
pytestmark = [pytest.mark.skipif(bool(WHY_NOT), reason=str(WHY_NOT)), pytest.mark.timeout(900)]

SINGLE, DIRECTORY = "./downloaded", "/opt/etcdpilot/etcdpilot"
UNIT = "[Service]\nType=notify\nExecStart=/usr/local/bin/etcd --data-dir /var/lib/etcd\n"
DAMAGE = "dd if=/dev/zero of=/var/lib/etcd/member/snap/db bs=4096 seek=2 count=9 conv=notrunc"


@pytest.fixture(scope="module")
def host():
    (archive,) = (ROOT / "dist").glob("*-linux-*.tar.gz")
    with Lab.up(1) as lab:
        host = lab.hosts[0]
        assert not host.output_of("find /usr /opt -name 'python*' -type f -perm -100")
        host.put(archive, "/root/archive.tar.gz")
        host.put(archive.with_name(archive.name.removesuffix(".tar.gz")), "/root/downloaded", 0o755)
        for program in (etcd_folder() / "3.5.30").glob("etcd*"):
            host.put(program, f"/usr/local/bin/{program.name}", 0o755)
        (host.root / "etc/systemd/system/etcd.service").write_text(UNIT)
        host.run("tar -C /opt -xf /root/archive.tar.gz && systemctl start etcd && etcdctl put a ü")
        yield host


def typed(host, line, code=0):
    done = host.run(f"cd /root; exec 2>&1; {line}", check=False, timeout=300)
    assert done.returncode == code, done.stdout
    return done.stdout


@pytest.mark.parametrize("program", [SINGLE, DIRECTORY])
def test_a_stopped_member_is_diagnosed_repaired_and_saved(host, program):
    host.run("systemctl stop etcd; rm -f /root/saved.*")
    assert f"{program} repair" in typed(host, f"{program} doctor", 1)
    typed(host, f"{program} repair --yes")
    assert "1 key" in typed(host, f"{program} backup save saved.db")


def test_the_directory_salvages_a_database_where_the_single_file_cannot_start(host):
    host.run(f"systemctl stop etcd; {DAMAGE}; mount -t tmpfs -o noexec tmpfs /mnt")
    assert host.run(f"cd /root; TMPDIR=/mnt {SINGLE} version", check=False).returncode
    typed(host, f"TMPDIR=/mnt {DIRECTORY} repair --data-dir /var/lib/etcd --yes")
    assert "ü" in typed(host, f"systemctl start etcd && {DIRECTORY} kv get a")


def page(host, path, cookie=""):
    request = rf"GET {path} HTTP/1.0\r\nHost: 127.0.0.1:8000\r\nCookie: {cookie}\r\n\r\n"
    script = f'exec 3<>/dev/tcp/127.0.0.1/8000; printf "{request}" >&3; cat <&3'
    answer = typed(host, f"bash -c '{script}'")
    cookie = "".join(re.findall(r"set-cookie: ([^;]+)", answer)) or cookie
    moved = re.search(r"location: (\S+)", answer)
    return page(host, moved[1], cookie) if moved else (answer, cookie)


def test_the_dashboard_serves_its_pages_and_leaves_no_files(host):
    dashboard = f"{SINGLE} dashboard --port 8000 --endpoints http://127.0.0.1:2379"
    typed(host, f"touch said; systemd-run -d --uid root -u web sh -c 'exec {dashboard} >said'")
    try:
        link = until(lambda: re.search(r"/login/\S+", host.read("/root/said")), 120)
        _, cookie = page(host, link[0])
        until(lambda: "3.5.30" in page(host, "/", cookie)[0], 60)
        assert "text/css" in page(host, "/files/style.css", cookie)[0]
    finally:
        host.run("systemctl stop web")
    assert not host.output_of("find /tmp -name '_MEI*'")


def test_a_timer_starts_the_file_itself_and_a_checked_cluster_file_is_cached(host):
    typed(host, f"{SINGLE} up --members 1")
    typed(host, f"{SINGLE} upkeep install")
    unit = host.output_of("cd /etc/systemd/system; ls etcdpilot*.service")
    text = host.read(f"/etc/systemd/system/{unit}")
    assert "/root/downloaded" in text and "EnvironmentFile" not in text
    typed(host, f"systemctl start {unit}")
    cached = typed(host, "ls .cache/etcdpilot/loaded")
    typed(host, f"{SINGLE} backup verify latest && {SINGLE} down")
    assert typed(host, "ls .cache/etcdpilot/loaded") == cached
