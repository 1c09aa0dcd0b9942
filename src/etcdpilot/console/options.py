"""Options that several commands have."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from etcdpilot.console.dialog import (
    remember_details,
)
from etcdpilot.console.groups import RenamedOption

if TYPE_CHECKING:
    pass


YES = click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
EVENTS = click.option("--events", is_flag=True, help="Print progress as JSON, one object per line.")
DIFF = click.option(
    "--diff",
    is_flag=True,
    expose_value=False,
    callback=remember_details,
    help="Show the reason for every step, and what changes in every file.",
)


ALLOW_REDUCED_REDUNDANCY = click.option(
    "--allow-reduced-redundancy",
    "--allow-thin",
    "reduced_redundancy",
    cls=RenamedOption,
    is_flag=True,
    help="Remove a healthy member before its replacement has joined. Lowers the fault tolerance meanwhile.",
)


def waived(*, reduced_redundancy: bool) -> frozenset[str]:
    return frozenset({"reduced-redundancy"} if reduced_redundancy else ())
