"""Reads, copies, moves and replaces the data of a member on its host."""
