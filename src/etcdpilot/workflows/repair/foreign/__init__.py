"""Repairs members that somebody else runs: services, containers, pods and bare directories."""
