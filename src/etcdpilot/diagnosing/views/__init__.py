"""Compares four views of each member that somebody else has installed: its files, its process, its
data, and what the others believe."""
