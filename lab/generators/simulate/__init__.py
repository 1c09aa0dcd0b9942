"""Random sequences of commands and faults, typed into the real command line, on simulated hosts.

etcdpilot runs unchanged down to its `Host` and its gRPC connection, with a real cluster file, state
directory, certificates and snapshots. Below that, `world/` simulates machines, etcd and the time.

    lab/bin/simulate --seed 1 --runs 20000

Read `sequence.py` first. `replacements.py` lists all that is not real.
"""
