"""Random sequences of commands and faults, with real etcd."""
