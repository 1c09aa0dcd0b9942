"""Faults of real clusters, and the finding that `doctor` must report first."""
