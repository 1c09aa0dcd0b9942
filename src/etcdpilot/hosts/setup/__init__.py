"""Examines a host, and installs etcd on it."""
