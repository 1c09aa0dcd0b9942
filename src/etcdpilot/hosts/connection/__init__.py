"""The way from this machine to a root shell on a host, over SSH."""
