"""Applies the requests in a WAL as etcd does, without etcd."""
