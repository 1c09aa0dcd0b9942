"""The plans of commands. Start reading in `apply.py`."""
