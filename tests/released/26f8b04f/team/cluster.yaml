name: dev
etcd:
  version: 3.5.1
  source: {directory: /tmp/etcdpilot-released/etcd}
hosts: {kind: local}
tls: {lifetime: {ca: 99y, leaf: 98y}}
state:
  store: /tmp/etcdpilot-released/team/shared
  encrypt-to: [age1z6klvtg0m4e9x29x6450hyrl4k33rrec9vn98e7cfwhy6rcnr9aqdczj4u]
  signed-by: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGhJDr7agKeqnbG+TYKbP8UcF3yJc5r7u9kkzlCBheKV"
backup:
  store: /tmp/etcdpilot-released/team/backups
  encrypt-to: [age1z6klvtg0m4e9x29x6450hyrl4k33rrec9vn98e7cfwhy6rcnr9aqdczj4u]
  recovery-key: age1z6klvtg0m4e9x29x6450hyrl4k33rrec9vn98e7cfwhy6rcnr9aqdczj4u
  stream: true
members:
  - {name: etcd-0, client-port: 31900, peer-port: 31901}
