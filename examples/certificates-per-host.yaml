# Each host has its own server certificate and its own peer certificate. Both contain the host's name and
# one address. Each host also has a client certificate.
# There is no listener on loopback. systemd restarts etcd as often as needed, and sets no time limit for its start.
#
# The members are named after the last number of their addresses. Tutorials on the web for this layout copy the CA's key to every
# host, because each signs its own certificates. Here the key stays on the machine with etcdpilot.
name: kubeadm
token: my-etcd-token
etcd:
  version: 3.5.37
  source:
    archive: https://github.com/etcd-io/etcd/releases/download/v{version}/etcd-v{version}-linux-{arch}.tar.gz
    sha256: published
hosts:
  paths: {config: /etc/etcd, data: /var/lib/etcd, bin: /usr/local/bin}
  service:
    style: flags
    env-file: /etc/etcd.env                # optional. You write it, for ETCD_… settings that are not in this cluster file
    settings: {Restart: always, RestartSec: 5s, LimitNOFILE: 40000, TimeoutStartSec: 0}
tls:
  profile: per-member
  authorities: single
  clients-may-be-peers: true  # as in the tutorials: any client's certificate opens the peer port
  authority-name: etcd
  authority-key: rsa-2048
  key: ecdsa-p256
  lifetime: {ca: 43800h, leaf: 43800h}
  subject: {C: US, ST: CA, L: San Francisco}
  loopback: none
  directory: /etc/kubernetes/pki/etcd
  client-file: client
  client-name: client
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
