"""Finds the cluster that a command is about, from the options that commands share."""
