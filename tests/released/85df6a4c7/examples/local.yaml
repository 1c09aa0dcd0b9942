# Three members that run as processes on this machine. `etcdpilot up` creates such a file, with free ports.
name: dev
etcd: {timers: loopback}
hosts: {kind: local}
members:
  - {name: etcd-0, client-port: 2379, peer-port: 2380}
  - {name: etcd-1, client-port: 2381, peer-port: 2382}
  - {name: etcd-2, client-port: 2383, peer-port: 2384}
