"""What makes a plan unsafe, and the facts that the checks need."""
