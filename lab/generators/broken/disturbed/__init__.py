"""Disturbs the probes of `doctor`, and compares all that it says with the truth.

Read `trial.py` first, then `faults.py`, `disturbances.py` and `judge.py`.
"""
