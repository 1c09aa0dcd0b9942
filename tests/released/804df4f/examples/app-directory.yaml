# Everything below one application directory, run by root; a server and a peer certificate that all hosts share, and
# plain http on each host's own loopback, so that a bare `etcdctl` works there without a certificate.
#
# The guides write the same options into an environment file and into the unit, which keeps etcd from starting since
# 3.4; here each stands in one place. The CA gets a lifetime of its own, or the certificates would outlive it.
name: app
token: etcd-cluster-0
etcd:
  version: 3.5.30
  source:
    archive: https://github.com/etcd-io/etcd/releases/download/v{version}/etcd-v{version}-linux-{arch}.tar.gz
    sha256: published
  options: {enable-v2: true}               # for `ETCDCTL_API=2 etcdctl cluster-health`; gone in 3.6
hosts:
  paths: {config: /app/etcd, data: /app/etcddata, bin: /usr/bin}
  service:
    style: mixed
    user: root
    sandbox: false
    env-file: /app/etcd/etcd.conf
    working-directory: /app/etcddata
    settings: {Restart: on-failure, RestartSec: 5, LimitNOFILE: 65536}
tls:
  profile: shared
  authorities: single
  authority-name: etcd
  authority-key: rsa-2048
  key: ecdsa-p256
  lifetime: {ca: 87600h, leaf: 87600h}
  subject: {CN: etcd-0, C: US, ST: San Francisco, L: CA}
  extra-names: [localhost]
  loopback: http
  directory: /app/etcd/ssl
  files:
    server-cert: server.pem
    server-key: server-key.pem
    peer-cert: peer.pem
    peer-key: peer-key.pem
    client-ca: ca.pem
    peer-ca: ca.pem
members:
  - {name: node01, host: 198.51.100.55}
  - {name: node02, host: 198.51.100.56}
  - {name: node03, host: 198.51.100.57}
