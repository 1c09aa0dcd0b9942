"""Collects and checks the certificates of a cluster and of its clients."""
