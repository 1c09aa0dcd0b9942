"""Ends a command with --dry-run where it would make its first change."""

from contextvars import ContextVar
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from etcdpilot.model.advice import Advice
    from etcdpilot.model.plans.plans import Plan

IS_DRY_RUN = ContextVar("is_dry_run", default=False)


class DryRunEnded(Exception):
    """Carries what the command would do to the one place that prints it."""

    def __init__(self, text: Advice, plan: Plan | None = None) -> None:
        self.text, self.plan = text, plan


def end_if_dry(would: Advice) -> None:
    if IS_DRY_RUN.get():
        raise DryRunEnded(would)
