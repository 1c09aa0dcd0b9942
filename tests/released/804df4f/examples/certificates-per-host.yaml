# A server and a peer certificate for each host, made out to its name and its one address, and a client certificate
# beside them; no listener on loopback. The unit never gives up and never times out.
#
# The members are named after the last number of their addresses. The guides copy the CA's key to every host, since
# each signs its own; here it stays where etcdpilot runs.
name: kubeadm
token: my-etcd-token
etcd:
  version: 3.5.30
  source:
    archive: https://github.com/etcd-io/etcd/releases/download/v{version}/etcd-v{version}-linux-{arch}.tar.gz
    sha256: published
hosts:
  paths: {config: /etc/etcd, data: /var/lib/etcd, bin: /usr/local/bin}
  service:
    style: flags
    env-file: /etc/etcd.env
    settings: {Restart: always, RestartSec: 5s, LimitNOFILE: 40000, TimeoutStartSec: 0}
tls:
  profile: per-member
  authorities: single
  authority-name: etcd
  authority-key: rsa-2048
  key: ecdsa-p256
  lifetime: {ca: 43800h, leaf: 43800h}
  subject: {C: US, ST: CA, L: San Francisco}
  loopback: none
  directory: /etc/kubernetes/pki/etcd
  client-file: client
  files:
    server-cert: server.pem
    server-key: server-key.pem
    peer-cert: peer.pem
    peer-key: peer-key.pem
    client-ca: ca.pem
    peer-ca: ca.pem
members:
  - {name: master-100, host: 203.0.113.100, extra-names: [master-100]}
  - {name: master-101, host: 203.0.113.101, extra-names: [master-101]}
  - {name: master-102, host: 203.0.113.102, extra-names: [master-102]}
