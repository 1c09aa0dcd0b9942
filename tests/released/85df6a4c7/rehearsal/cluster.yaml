name: dev
etcd:
  version: 3.5.1
  source: {directory: /tmp/etcdpilot-released/etcd}
hosts: {kind: local}
tls: {lifetime: {ca: 99y, leaf: 98y}}
backup: {store: "file:///tmp/etcdpilot-released/backups", recovery-key: age1m5uxrydeqhdrq28p5jcy6gwmeltr9mvggukzpp9r5kmzg89predsfv6xlc}
members: [{name: spare, client-port: 31906, peer-port: 31907}]
