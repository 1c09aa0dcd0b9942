name: dev
etcd:
  version: 3.5.1
  source: {directory: /tmp/etcdpilot-released/etcd}
hosts: {kind: local}
tls: {lifetime: {ca: 99y, leaf: 98y}}
state:
  store: /tmp/etcdpilot-released/team/shared
  encrypt-to: [age1q2n4xfr8pyzyc6ff77ymllg0tk2p9vwayxzccrksr0knxwt0qfdsdmzm4y]
  signed-by: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIG0YsPUIJA4ryVsgsbL7jk+4fbkHCkwEQlhloAVc2h5q"
backup:
  store: /tmp/etcdpilot-released/team/backups
  encrypt-to: [age1q2n4xfr8pyzyc6ff77ymllg0tk2p9vwayxzccrksr0knxwt0qfdsdmzm4y]
  recovery-key: age1q2n4xfr8pyzyc6ff77ymllg0tk2p9vwayxzccrksr0knxwt0qfdsdmzm4y
  stream: true
members:
  - {name: etcd-0, client-port: 31900, peer-port: 31901}
