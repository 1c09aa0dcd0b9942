"""Lives of clusters that only a timer maintains, on the simulated hosts of `simulate`.

`life.py` has the loop, and decides which runs are skipped. The planted truth is in `faults.py` and
`certificates.py`. Only `workstation.py` imports etcdpilot, to put itself in the place of systemd.
"""
