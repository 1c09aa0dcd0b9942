"""Continuous backup: every revision after a snapshot, in a chain of segments.

`segments.py` has the format. `recorder.py` writes chains, with `change_feed.py` for what etcd
tells. `chains.py` reads them, `recorded_moments.py` finds a moment in them, and `point_in_time.py`
makes its snapshot.
"""
