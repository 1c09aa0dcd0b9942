"""Judges hosts before they get members."""
