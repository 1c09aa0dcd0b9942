"""Comparing and changing keys, for `kv` and the dashboard."""
