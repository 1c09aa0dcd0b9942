"""Decides on an ordered list of steps, or refuses. No I/O.

`commands/` has the plan of each command, made of the steps from `converge/`. Every plan passes the
checks in `checks/`. Start reading in `commands/apply.py`.
"""
