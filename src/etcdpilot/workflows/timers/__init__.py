"""Timers on this machine, for `upkeep install`: with systemd or cron."""
