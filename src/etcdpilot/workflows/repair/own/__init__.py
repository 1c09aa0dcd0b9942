"""Repairs the members of a cluster file."""
