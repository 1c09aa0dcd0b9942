"""Rebuilds a cluster in the data directories of members that somebody else runs.

`rebuild_loop.py` has the loop, and `rebuild_steps.py` the steps. A platform is a `RebuildSite`.
"""
