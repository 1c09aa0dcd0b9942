"""Locks, plans and carries out every change of a cluster. Start reading in `execute.py`."""
