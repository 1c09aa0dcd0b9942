"""The simulated world below etcdpilot: machines, systemd, etcd, the network and the time."""
