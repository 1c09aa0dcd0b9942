# One certificate for everything, as in many guides for Kubernetes: servers, peers and clients on all hosts use the same
# kubernetes.pem, signed by one CA. All options are flags in the unit.
#
# etcdpilot warns about this layout: every machine that has the one key can act as a member, and every client certificate of
# the CA is accepted on the peer port. This file corrects two mistakes of the tutorials. Here, the CA has another subject than the
# certificate. With the same subject, OpenSSL takes the certificate for a self-signed one. And all members start at once:
# if they started one after the other, the first one would wait for the others.
name: kubernetes
token: etcd-cluster-0
etcd:
  version: 3.5.37
  source:
    archive: https://github.com/etcd-io/etcd/releases/download/v{version}/etcd-v{version}-linux-{arch}.tar.gz
    sha256: published
  options: {enable-v2: true}               # for `ETCDCTL_API=2 etcdctl cluster-health`; gone in 3.6
hosts:
  paths: {config: /etc/etcd, data: /var/lib/etcd, bin: /bin}
  service:
    style: flags
    env-file: /etc/etcd/etcd.conf          # optional. You write it, for ETCD_… settings that are not in this cluster file
    working-directory: /var/lib/etcd
    settings: {Restart: on-failure, RestartSec: 5, LimitNOFILE: 65536}
tls:
  profile: shared
  authorities: single
  authority-name: kubernetes-ca
  key: rsa-2048
  lifetime: {ca: 10y, leaf: 10y}
  subject: {CN: kubernetes, C: CN, ST: BeiJing, L: BeiJing, O: k8s, OU: System}
  loopback: https
  directory: /etc/kubernetes/ssl
  files:
    server-cert: kubernetes.pem
    server-key: kubernetes-key.pem
    peer-cert: kubernetes.pem
    peer-key: kubernetes-key.pem
    client-ca: ca.pem
    peer-ca: ca.pem
members:
  - {name: etcd-0, host: 198.51.100.201}
  - {name: etcd-1, host: 198.51.100.12}
  - {name: etcd-2, host: 198.51.100.105}
