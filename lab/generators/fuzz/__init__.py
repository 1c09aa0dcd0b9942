"""Gives damaged input to our own parsers. Each must end in a result or in its own error."""
