"""The closed set of steps, by subject."""
