"""Rebuilds a cluster in the data directories of members that somebody else runs.

`procedure.py` has the order. A platform describes itself as a `RebuildSite` (`site.py`).
"""
