"""Fault runs: change a cluster on test hosts, and cause a fault during the change.

`operations.py` lists the changes, `faults.py` the faults. `running.py` carries out one run, and
`judging.py` checks the rules that hold after every run. `command.py` is the command
`lab/bin/faults`. For an overview, see contributing/long-tests.md.
"""
