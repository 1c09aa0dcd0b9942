"""Words the edits, restarts and firewall commands that several rules advise."""
