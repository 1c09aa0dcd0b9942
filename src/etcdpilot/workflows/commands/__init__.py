"""Leads from a command to its `Change`, for the command line and for all that act in its place."""
