"""Sums up a diagnosis: its effect, its evidence, and what it has not checked."""
