"""Reports members that do not start, and advises on them."""
