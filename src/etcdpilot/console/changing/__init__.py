"""Shows a change from its plan and its question to its end."""
