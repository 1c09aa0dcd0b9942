"""Shares, exports, imports and takes over the state of a cluster."""
