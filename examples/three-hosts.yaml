# Three hosts with all defaults: mutual TLS, a key pair for each member, and a sandboxed systemd service.
# `etcdpilot init HOST…` prints such a file for your hosts.
name: prod
etcd:
  version: 3.5.37
  source:
    archive: https://github.com/etcd-io/etcd/releases/download/v{version}/etcd-v{version}-linux-{arch}.tar.gz
    sha256: published            # or the digests themselves: {3.5.37/amd64: …, 3.5.37/arm64: …}
  options:
    quota-backend-bytes: 8GiB
    auto-compaction-mode: periodic
    auto-compaction-retention: 1h
hosts:
  ssh: {user: root, host-keys: strict}
members:
  - {name: etcd-0, host: 192.0.2.10, zone: rack-a}
  - {name: etcd-1, host: 192.0.2.11, zone: rack-b}
  - {name: etcd-2, host: 192.0.2.12, zone: rack-c}
