"""Starts a cluster with pyinfra: the same tasks as in ../ansible/etcd.yaml."""

from pyinfra import host
from pyinfra.operations import files, server, systemd

payload = host.data.payload
programs = f"/usr/local/libexec/etcdpilot/etcd-{host.data.version}"


def put(path, mode, **owner):
    return files.put(f"{payload}{path}", path, mode=mode, create_remote_dir=False, **owner)


server.user("etcd", system=True, shell="/usr/sbin/nologin", home="/", ensure_home=False)  # noqa: S604

files.directory(programs)
for name in ("etcd", "etcdctl", "etcdutl"):
    put(f"{programs}/{name}", "755")
    files.link(f"/usr/local/bin/{name}", f"{programs}/{name}", create_remote_dir=False)

files.directory("/etc/etcd/tls")
for name in host.data.tls_files:
    put(f"/etc/etcd/tls/{name}", "600", user="etcd", group="etcd")

put("/etc/etcd/guard.sh", "755")
put("/etc/etcd/etcd.env", "644")
files.directory("/var/lib/etcd", user="etcd", group="etcd", mode="700")

unit = put("/etc/systemd/system/etcd.service", "644")
systemd.daemon_reload(_if=unit.did_change)
systemd.service("etcd", running=True, enabled=True)
