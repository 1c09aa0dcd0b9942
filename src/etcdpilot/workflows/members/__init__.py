"""Adopts, adds, removes, restarts, upgrades and migrates members."""
