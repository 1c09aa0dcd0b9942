# One certificate for everything, as many Kubernetes guides make it: the same kubernetes.pem is shown to clients, to
# peers and by clients, and is the same on every host; one CA signs it. All options stand in the unit as flags.
#
# Unwise in it, and told by etcdpilot: whoever holds the one key can be any member, and any client certificate of the
# one CA opens the peer port. What the guides get wrong is put right: the CA's subject differs from the certificate's
# (else OpenSSL takes the leaf for self-signed), and all members start at once (else the first one waits for ever).
name: kubernetes
token: etcd-cluster-0
etcd:
  version: 3.5.30
  source:
    archive: https://github.com/etcd-io/etcd/releases/download/v{version}/etcd-v{version}-linux-{arch}.tar.gz
    sha256: published
  options: {enable-v2: true}               # for `ETCDCTL_API=2 etcdctl cluster-health`; gone in 3.6
hosts:
  paths: {config: /etc/etcd, data: /var/lib/etcd, bin: /bin}
  service:
    style: flags
    env-file: /etc/etcd/etcd.conf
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
