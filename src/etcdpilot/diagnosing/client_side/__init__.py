"""The rules about clients: whether they reach the members, and what they do there."""
