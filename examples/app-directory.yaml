# Everything is in one application directory and runs as root. All hosts share one server certificate and one peer certificate.
# Each host also has plain http on its loopback address, so that `etcdctl` works there without a certificate.
#
# Tutorials on the web for this layout write the same options into an environment file and into the unit. Since etcd 3.4, a member
# does not start like that. Here each option is written once.
#
# The CA and the certificates have the same lifetime. A certificate that you issue later is valid only until the CA expires.
name: app
token: etcd-cluster-0
etcd:
  version: 3.5.37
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
