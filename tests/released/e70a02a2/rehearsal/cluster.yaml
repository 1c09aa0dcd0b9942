name: dev
etcd:
  version: 3.5.1
  source: {directory: /tmp/etcdpilot-released/etcd}
hosts: {kind: local}
tls: {lifetime: {ca: 99y, leaf: 98y}}
backup: {store: "file:///tmp/etcdpilot-released/backups", recovery-key: age16dljxpakmxpa9zjxzhclqr6qehhaeuf9pj0j0agr0ftezhhj8ygs7ce0e0}
members: [{name: spare, client-port: 31906, peer-port: 31907}]
