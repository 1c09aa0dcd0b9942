"""Finds and shows the copies of the data, for the commands that restore or delete them."""
