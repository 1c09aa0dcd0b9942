"""The catalogue of what the messages of etcd, its clients and systemd mean.

The data is in `entries/`, and `lookup.py` describes its format. `lab/bin/messages` compares it with
etcd's sources.
"""
