"""The options that say how many backups are kept."""

import click

from etcdpilot.console.invocation import together

# By their keys below `backup.keep`, in the order of `RetentionPolicy`.
RULES = {
    "last": "of the newest backups",
    "hourly": "hourly backups: the newest one of each hour",
    "daily": "daily backups: the newest one of each day",
    "weekly": "weekly backups: the newest one of each week",
    "monthly": "monthly backups: the newest one of each month",
}
KEEP = together(
    *(
        click.option(
            f"--keep-{rule}",
            rule,
            default=0,
            type=click.IntRange(0),
            help=f"Keep this many {what}.",
        )
        for rule, what in RULES.items()
    )
)
