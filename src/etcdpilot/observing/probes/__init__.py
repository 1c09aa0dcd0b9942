"""Asks single ports: by TCP, with a TLS handshake, or for a page over HTTP."""
