"""Options that several commands have."""

import click

from etcdpilot.console.groups import renamed_option
from etcdpilot.console.invocation import Decorator

TOOLS_IMAGE = click.option(
    "--tools-image", default="", help="With --pods: an image with sh and GNU coreutils."
)
ALLOW_REDUCED_REDUNDANCY = renamed_option(
    "--allow-reduced-redundancy",
    "--allow-thin",
    "reduced_redundancy",
    is_flag=True,
    help="Remove a healthy member before its replacement has joined. Lowers the fault tolerance meanwhile.",
)


ALLOW_REVERT = click.option(
    "--allow-revert",
    "revert",
    is_flag=True,
    help="Accept a cluster file that reverts changes applied from another clone.",
)


def yes_i_mean(text: str) -> Decorator:
    return click.option("--yes-i-mean", "meant", metavar="NAME", help=text)


KEY_PREFIX = renamed_option(
    "--key-prefix", "--prefix", "prefix", default="", help="Only keys with this prefix."
)
