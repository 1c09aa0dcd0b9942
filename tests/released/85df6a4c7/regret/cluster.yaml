name: dev
etcd:
  version: 3.5.1
  source: {directory: /tmp/etcdpilot-released/etcd}
hosts: {kind: local}
tls: {lifetime: {ca: 99y, leaf: 98y}}
backup: {store: "file:///tmp/etcdpilot-released/backups", keep: {last: 1}}
members:
  - {name: etcd-0, client-port: 31900, peer-port: 31901}
