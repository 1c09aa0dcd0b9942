"""What a start needs of its host is checked while the member still runs."""

from copy import replace
from datetime import UTC, datetime

import pytest

from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.spec.certificates import AuthoritySpec
from etcdpilot.observing.installed import start_needs
from etcdpilot.observing.installed.host_views import distant_data
from etcdpilot.pki.authority import make_authority
from etcdpilot.pki.private_keys import key_pem
from tests.unit.diagnosing.installed_files import START, UNIT, install

LOG = "--log-outputs=/var/log/etcd/log"


@pytest.mark.parametrize(
    ("rest", "expected"),
    [
        ("\nUser=store\nGroup=1000", ["passwd store"]),
        ("\nUser=store\nDynamicUser=yes", []),
        ("\nWorkingDirectory=/srv/etcd", ["path /srv/etcd"]),
        ("\nWorkingDirectory=-/srv/etcd", []),
        ("\nExecStartPre=+/opt/check", ["program /opt/check"]),
        ("\nStandardOutput=append:/logs/etcd", ["path /logs"]),
        (LOG, ["path /var/log/etcd"]),
        (f"{LOG}\nLogsDirectory=etcd", []),
        (f"{LOG}\nExecStartPre=-/opt/prepare", []),
        ("--listen-client-urls=http://10.0.0.9:2379,http://0.0.0.0:4001", ["address 10.0.0.9"]),
    ],
)
def test_a_start_needs_only_what_it_does_not_create(tmp_path, rest, expected):
    member = install(tmp_path, {UNIT: f"{START} --data-dir=/data {rest}\n"})
    assert list(map(str, start_needs.start_needs(member))) == [
        f"program {member.program}",
        *expected,
    ]


async def test_a_restart_is_held_back_by_all_that_a_correction_does_not_cure(tmp_path, monkeypatch):
    as_root = start_needs.CHECK_NEEDS.replace("[ -O / ]", ":")
    monkeypatch.setattr(start_needs, "CHECK_NEEDS", as_root)
    own, other = (make_authority(AuthoritySpec("ca", x), datetime.now(UTC)) for x in "ab")
    files = {"cert": own.certificate_pem, "key": key_pem(other.key), "trusted-ca": b""}
    for name, content in (files | {"etcd": b""}).items():
        (tmp_path / name).write_bytes(content)
    flags = " ".join(f"--peer-{name}-file={tmp_path / name}" for name in files)
    flags += f" --listen-peer-urls=https://0.0.0.0:2380 --log-outputs={tmp_path}/logs/log"
    member = install(tmp_path, {UNIT: f"{START} --data-dir=/data {flags}\n"})
    member = replace(member, machine=LocalMachine(), program=f"{tmp_path}/etcd")

    faulty = [str(tmp_path / each) for each in ("logs", "etcd", "trusted-ca", "key")]
    obstacles = await start_needs.obstacles_on_host(member, ())
    assert all(path in each for path, each in zip(faulty, obstacles, strict=True))
    assert not await start_needs.obstacles_on_host(member, faulty)


def test_the_usual_path_is_searched_for_the_data_of_a_member_that_has_another(tmp_path):
    member = install(tmp_path, {UNIT: f"{START} --data-dir=/data/etcd\n"})
    member = replace(member, data_on_host=("/var/lib/etcd/events",))
    folders = ("/data/etcd", "/data/etcd.old", "/var/lib/etcd/events", "/var/lib/etcd/default")
    assert distant_data(member, folders) == ("/var/lib/etcd/default",)
