name: dev
etcd:
  version: 3.5.1
  source: {directory: /tmp/etcdpilot-released/etcd}
hosts: {kind: local}
tls: {lifetime: {ca: 99y, leaf: 98y}}
backup: {store: "file:///tmp/etcdpilot-released/backups", recovery-key: age10xxljs9yaa9zellzngam74vjyf2ad3430skq2mq32lfm9ekmzu8qddpluy}
members: [{name: spare, client-port: 31906, peer-port: 31907}]
