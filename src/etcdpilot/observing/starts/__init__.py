"""Finds out why a member does not start, from its service, its log and its data."""
