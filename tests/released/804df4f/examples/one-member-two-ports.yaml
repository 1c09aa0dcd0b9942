# One member on this machine, plain http, that answers clients on the port of today and on that of etcd's first years.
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
