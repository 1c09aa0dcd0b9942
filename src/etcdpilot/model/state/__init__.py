"""What is observed and recorded about a cluster."""
