"""Finds and reads etcd in pods that somebody else manages."""
