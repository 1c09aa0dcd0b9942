# The unit contains the options for certificates. An environment file contains all other options. All hosts use one
# certificate, etcd.pem, for clients and peers, and plain http on loopback.
#
# In tutorials on the web for this layout, a backslash in the unit makes systemd ignore the next line, such as `Restart=`.
# etcdpilot writes the unit without this backslash.
name: etcd-cluster
token: etcd-cluster
etcd:
  version: 3.5.37
  source:
    archive: https://github.com/etcd-io/etcd/releases/download/v{version}/etcd-v{version}-linux-{arch}.tar.gz
    sha256: published
hosts:
  paths: {config: /etc/etcd, data: /var/lib/etcd, bin: /usr/local/bin}
  service:
    style: mixed
    env-file: /etc/etcd/etcd.conf
    working-directory: /var/lib/etcd
    settings: {Restart: on-failure, RestartSec: 5, LimitNOFILE: 65536}
tls:
  profile: shared
  authorities: single
  authority-name: kubernetes
  key: rsa-2048
  lifetime: {ca: 87600h, leaf: 87600h}
  subject: {CN: etcd, C: CN, ST: JiangSu, L: NanTong, O: k8s, OU: System}
  extra-names: [127.0.0.1]
  loopback: http
  directory: /etc/kubernetes/ssl
  files:
    server-cert: etcd.pem
    server-key: etcd-key.pem
    peer-cert: etcd.pem
    peer-key: etcd-key.pem
    client-ca: ca.pem
    peer-ca: ca.pem
members:
  - {name: etcd0, host: 192.0.2.1}
  - {name: etcd1, host: 192.0.2.2}
  - {name: etcd2, host: 192.0.2.3}
