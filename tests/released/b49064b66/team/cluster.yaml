name: dev
etcd:
  version: 3.5.1
  source: {directory: /tmp/etcdpilot-released/etcd}
hosts: {kind: local}
tls: {lifetime: {ca: 99y, leaf: 98y}}
state:
  store: /tmp/etcdpilot-released/team/shared
  encrypt-to: [age1hzfe38wdhw7r4tld0g7094624638w7mvas3qmqpgv3u4h77hwy2qd9zrh8]
  signed-by: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIMwDvacRTUmBsck22EpuIC9+c1bXvfxFp/eWq0pfEEMY"
backup:
  store: /tmp/etcdpilot-released/team/backups
  encrypt-to: [age1hzfe38wdhw7r4tld0g7094624638w7mvas3qmqpgv3u4h77hwy2qd9zrh8]
  recovery-key: age1hzfe38wdhw7r4tld0g7094624638w7mvas3qmqpgv3u4h77hwy2qd9zrh8
  stream: true
members:
  - {name: etcd-0, client-port: 31900, peer-port: 31901}
