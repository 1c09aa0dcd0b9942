"""Decides what is wrong with a member that does not work. Other rules build on that."""
