"""Real etcd, etcdpilot and servers, on the loopback of this machine."""
