name: dev
etcd:
  version: 3.5.1
  source: {directory: /tmp/etcdpilot-released/etcd}
hosts: {kind: local}
tls: {lifetime: {ca: 99y, leaf: 98y}}
backup: {store: "file:///tmp/etcdpilot-released/backups", recovery-key: age1m5uxrydeqhdrq28p5jcy6gwmeltr9mvggukzpp9r5kmzg89predsfv6xlc}
members:
  - {name: etcd-0, client-port: 31900, peer-port: 31901}
  - {name: etcd-1, client-port: 31902, peer-port: 31903}
  - {name: etcd-2, client-port: 31904, peer-port: 31905}
