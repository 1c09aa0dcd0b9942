"""Asks Go for the right answers: see README.md."""
