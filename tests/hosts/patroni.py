"""Runs Patroni and PostgreSQL as a service on test hosts."""

from __future__ import annotations

import subprocess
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


def configure(host: Host, etcd: dict[str, str]) -> None:
    login = {"username": "postgres", "password": "secret"}
    pair = {"certfile": "/etc/patroni/rest.crt", "keyfile": "/etc/patroni/rest.key"}
    pair["keyfile_password"] = "sesame"
    settings: dict[str, Any] = {
        "scope": "main",
        "name": host.name,
        "etcd3": etcd,
        "restapi": {
            "listen": f"{host.address}:8008",
            "connect_address": f"{host.address}:8008",
            "verify_client": "required",
            "cafile": pair["certfile"],
            **pair,
        },
        "ctl": {"cacert": pair["certfile"], **pair},
        "bootstrap": {
            # Patroni asks for the members again after ten times the TTL: not during a test.
            "dcs": {"loop_wait": 1, "ttl": 120, "retry_timeout": 29},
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
