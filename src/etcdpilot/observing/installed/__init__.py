"""Finds the members and the clients that are installed on a machine."""
