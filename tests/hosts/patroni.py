"""Runs Patroni and PostgreSQL as a service on test hosts."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

from lab.hosts.base import DEBIAN_12, System
from lab.hosts.host import Host
from lab.hosts.preparing import boot_as
from lab.support.waits import until

WITH_PATRONI = System(
    "Patroni",
    DEBIAN_12.suite,
    ("patroni", "python3-etcd", "python3-idna", "postgresql-15"),
    """
systemctl disable --quiet postgresql patroni
rm -rf /etc/patroni/* /etc/postgresql/* /var/lib/postgresql/*
usermod --home /home/postgres --move-home postgres
""",
)
BINARIES = "/usr/lib/postgresql/15/bin"
FILE = "/etc/patroni/config.yml"
# With this KillMode, which is the default, a restart of the unit ends PostgreSQL too, and deletes
# its socket.
UNIT = f"""\
[Service]
User=postgres
RuntimeDirectory=postgresql
KillMode=control-group
ExecStart=/usr/bin/patroni {FILE}
ExecReload=/bin/sh -c 'kill -HUP $MAINPID'
"""
# Patroni asks for the members again after ten times the TTL: not during a test.
LONG_LEASES = {"loop_wait": 1, "ttl": 120, "retry_timeout": 29}
USUAL_TIMING = {"loop_wait": 2, "ttl": 30, "retry_timeout": 10}
LIFE = "select pg_postmaster_start_time(), pg_is_in_recovery()"
ROWS = "select count(*) from ledger"
REST_CERTIFICATE = """\
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=patroni -days 2 \
    -addext subjectAltName={names} -passout pass:sesame -keyout rest.key -out rest.crt"""


def install(hosts: list[Host], folder: Path) -> None:
    """Reset the hosts to ones with Patroni. The key for its REST API has a password."""
    names = ",".join(f"IP:{host.address}" for host in hosts)
    command = REST_CERTIFICATE.format(names=names)
    subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
    for host in hosts:
        boot_as(host, WITH_PATRONI)
        for name in ("rest.crt", "rest.key"):
            host.put(folder / name, f"/etc/patroni/{name}", 0o600)
        host.write_offline("etc/systemd/system/patroni.service", UNIT)
        host.run("chown -R postgres: /etc/patroni")
        host.run("systemctl daemon-reload")


def configure(
    host: Host, etcd: dict[str, str] | None = None, timing: dict[str, int] = LONG_LEASES
) -> None:
    """Write Patroni's file. Without `etcd`, it has no section for that."""
    login = {"username": "postgres", "password": "secret"}
    pair = {"certfile": "/etc/patroni/rest.crt", "keyfile": "/etc/patroni/rest.key"}
    pair["keyfile_password"] = "sesame"
    settings: dict[str, Any] = {
        "scope": "main",
        "name": host.name,
        **({"etcd3": etcd} if etcd else {}),
        "restapi": {
            "listen": f"{host.address}:8008",
            "connect_address": f"{host.address}:8008",
            "verify_client": "required",
            "cafile": pair["certfile"],
            **pair,
        },
        "ctl": {"cacert": pair["certfile"], **pair},
        "bootstrap": {
            "dcs": timing,
            "initdb": ["no-sync", {"auth": "trust"}, {"encoding": "UTF8"}],
        },
        "postgresql": {
            "listen": "0.0.0.0:5432",
            "connect_address": f"{host.address}:5432",
            "data_dir": "/home/postgres/data",
            "bin_dir": BINARIES,
            "basebackup": [{"checkpoint": "fast"}, "no-sync"],
            "authentication": {"superuser": login, "replication": login},
            "parameters": {"fsync": "off", "shared_buffers": "16MB"},
            "pg_hba": [
                "local all all trust",
                "host all all all trust",
                "host replication all all trust",
            ],
        },
    }
    host.write_offline(FILE.removeprefix("/"), yaml.safe_dump(settings))
    host.run(f"chown postgres: {FILE} && chmod 600 {FILE}")


def ask(host: Host, statement: str) -> str:
    """Through the socket. Empty if PostgreSQL does not answer."""
    psql = f"{BINARIES}/psql -XAtq -U postgres -c '{statement}'"
    return host.run(psql, check=False).stdout.strip()


def start(host: Host, *, as_replica: bool) -> None:
    host.run("systemctl start patroni")
    role = "a secondary, and following" if as_replica else "the leader with the lock"
    try:
        until(lambda: role in host.journal("patroni"), 120)
    except AssertionError as error:
        raise AssertionError(host.journal("patroni")[-4000:]) from error


def control(host: Host, words: str) -> str:
    return host.output_of(f"timeout 50 patronictl -c {FILE} {words}")


def write(host: Host) -> bool:
    """Tell whether PostgreSQL has accepted a row."""
    statement = (
        "create table if not exists ledger (n int); insert into ledger values (1) returning n"
    )
    return ask(host, statement) == "1"


def switch_over(old: Host, new: Host) -> None:
    until(lambda: control(old, "list -f tsv").count("running") == 2, 60)
    # A replica that is promoted before it streams lacks the last WAL, so `old` could not follow it.
    until(lambda: ask(old, "select state from pg_stat_replication") == "streaming", 60)
    control(old, f"switchover --leader {old.name} --candidate {new.name} --force")
    until(lambda: write(new), 90)
    until(lambda: ask(old, ROWS) == ask(new, ROWS), 90)


@contextmanager
def falling_behind(replica: Host, primary: Host) -> Iterator[None]:
    """Keep a replica from streaming, and let it lack a write of the primary."""
    away = "/home/postgres/libpqwalreceiver.so"
    library = "/usr/lib/postgresql/15/lib/libpqwalreceiver.so"
    replica.run(f"mv {library} {away}")
    ask(primary, "select pg_terminate_backend(pid) from pg_stat_replication")
    until(lambda: ask(primary, "select count(*) from pg_stat_replication") == "0", 60)
    assert write(primary) and ask(replica, ROWS) != ask(primary, ROWS)
    yield
    replica.run(f"mv {away} {library}")


def assert_in_service(primary: Host, replica: Host, *, timeline: int = 0) -> None:
    """The primary has the lock, the replica has all its rows, and the failover is on. Each
    promotion begins a timeline, so that number shows that there was no other."""
    assert write(primary)
    until(lambda: ask(replica, ROWS) == ask(primary, ROWS), 90)
    assert ask(replica, LIFE).endswith("|t")
    segment = ask(primary, "select pg_walfile_name(pg_current_wal_lsn())")
    assert not timeline or segment.startswith(f"{timeline:08}")
    assert f"{primary.name}\t{primary.address}\tLeader" in control(replica, "list -f tsv")
    assert "pause" not in control(replica, "show-config")
