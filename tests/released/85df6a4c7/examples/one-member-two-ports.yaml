# One member on this machine with plain http. Clients can use today's port and the one of etcd's first releases.
name: single
token: etcd-cluster
etcd: {timers: default}
hosts: {kind: local}
tls: {mode: off}
members:
  - name: etcd_test
    listen-peer-urls: [http://127.0.0.1:2380]
    advertise-peer-urls: [http://localhost:2380]
    listen-client-urls: [http://127.0.0.1:2379, http://127.0.0.1:4001]
    advertise-client-urls: [http://127.0.0.1:2379, http://127.0.0.1:4001]
