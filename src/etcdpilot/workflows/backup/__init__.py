"""Takes backups, and restores or recovers clusters."""
