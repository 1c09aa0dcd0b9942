"""Reads and compares the keys of a cluster."""
