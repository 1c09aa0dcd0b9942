name: dev
etcd:
  version: 3.5.1
  source: {directory: /tmp/etcdpilot-released/etcd}
hosts: {kind: local}
tls: {lifetime: {ca: 99y, leaf: 98y}}
state:
  store: /tmp/etcdpilot-released/team/shared
  encrypt-to: [age10uxqzlnwxgrtymk0zylfxxls9uay570awlvmhxqyecj20kmufg2srvmsma]
  signed-by: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIMaMfzpQu7egDvJTxMnkM3Kz+t8UofWm4k8T9kNm7Olr"
backup:
  store: /tmp/etcdpilot-released/team/backups
  encrypt-to: [age10uxqzlnwxgrtymk0zylfxxls9uay570awlvmhxqyecj20kmufg2srvmsma]
  recovery-key: age10uxqzlnwxgrtymk0zylfxxls9uay570awlvmhxqyecj20kmufg2srvmsma
  stream: true
members:
  - {name: etcd-0, client-port: 31900, peer-port: 31901}
