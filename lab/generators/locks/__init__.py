"""Clients compete for a lock while members fail."""
