"""Asks the members of a cluster how they are doing."""
