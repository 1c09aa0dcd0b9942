"""Compares the catalogue of messages with etcd's source."""
