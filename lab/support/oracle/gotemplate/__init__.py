"""Compares our templates with Go's."""
