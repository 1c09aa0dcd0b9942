"""The command `upkeep`: the automatic maintenance. Start reading in `maintenance_run.py`."""
