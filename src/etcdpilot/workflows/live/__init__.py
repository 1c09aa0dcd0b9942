"""Latencies and rates of the members, for `top` and the dashboard."""
