"""The desired cluster: what a cluster file says."""
