"""Finds and changes an etcd that something else has installed."""
