"""Chooses the next repair of a broken cluster."""
