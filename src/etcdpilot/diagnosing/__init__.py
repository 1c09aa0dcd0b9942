"""Finds out what is wrong with a cluster from what was seen of it. Pure: evidence in, findings out.

Start reading in `rules.py`. Each rule is a function that yields findings, in the file of its
subject. `thresholds.py` has the limits above which a number is reported.
"""
