"""The codes in messages, and their explanations."""
