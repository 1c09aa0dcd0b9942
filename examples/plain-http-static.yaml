# No certificates: three members that list each other, listen on all addresses and use http.
# Every program that reaches a port can read and write everything. Use this in a closed network, for a test, or as the
# first step of a move to mutual TLS.
name: plain
token: etcd-cluster-2
etcd:
  version: 3.5.37
  source:
    archive: https://github.com/etcd-io/etcd/releases/download/v{version}/etcd-v{version}-linux-{arch}.tar.gz
    sha256: published
bootstrap: static
tls: {mode: off}
members:
  - name: etcd0
    host: 192.0.2.10
    listen-peer-urls: [http://0.0.0.0:2380]
    advertise-peer-urls: [http://192.0.2.10:2380]
    listen-client-urls: [http://0.0.0.0:2379]
    advertise-client-urls: [http://192.0.2.10:2379]
  - name: etcd1
    host: 192.0.2.11
    listen-peer-urls: [http://0.0.0.0:2380]
    advertise-peer-urls: [http://192.0.2.11:2380]
    listen-client-urls: [http://0.0.0.0:2379]
    advertise-client-urls: [http://192.0.2.11:2379]
  - name: etcd2
    host: 192.0.2.12
    listen-peer-urls: [http://0.0.0.0:2380]
    advertise-peer-urls: [http://192.0.2.12:2380]
    listen-client-urls: [http://0.0.0.0:2379]
    advertise-client-urls: [http://192.0.2.12:2379]
