"""Finds out what is wrong with a cluster or with its hosts."""
