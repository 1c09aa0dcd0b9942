"""The operator: a loop around `apply` and `upkeep run`, for `EtcdCluster` resources.

`supervisor.py` decides when a cluster gets a round, `workers.py` gives each round a process, and
`round.py` is what that process does.
"""
