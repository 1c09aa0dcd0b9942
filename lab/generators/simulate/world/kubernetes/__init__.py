"""A simulated Kubernetes, whose nodes are the machines of the world."""
