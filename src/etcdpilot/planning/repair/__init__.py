"""Decides how a broken cluster is repaired."""
