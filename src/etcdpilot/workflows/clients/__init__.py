"""Gives clients the endpoints and the credentials of a cluster."""
