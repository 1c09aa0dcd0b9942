"""Reads the texts that start etcd, and finds their mistakes, without I/O. `lint` and `doctor` use
these rules."""
