"""Rebuilds a cluster in the data directories of members that somebody else runs.

`in_place.py` has the loop, and `steps.py` the steps. A platform is a `RebuildSite` (`site.py`).
"""
