"""Timers on this machine, for `backup schedule` and `upkeep install`: with systemd or cron."""
