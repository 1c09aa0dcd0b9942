"""Installs etcd as people do, plants mistakes, and judges what `doctor` and `repair` make of them.

Nothing here knows etcdpilot's rules. Read `trial.py` first, then `cases.py` and `judge.py`.
"""
