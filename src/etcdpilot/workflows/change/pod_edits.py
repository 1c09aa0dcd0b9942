"""Selects the pending edits that a restore into pods cannot do without."""

from etcdpilot.model.spec.pods import amount
from etcdpilot.model.state.generations import SettingChange
from etcdpilot.workflows.change.purposes import PendingEdits


def needs_of_pods(pending: PendingEdits) -> list[SettingChange]:
    """Select how images are pulled, and larger volumes: the old data stays beside the restored."""
    before, after = pending.applied.pods, pending.written.pods
    if before is None or after is None:
        return []
    edits = pending.matching(r"hosts\.kubernetes\.(tools-image|pull-)")
    if amount(after.storage_size) > amount(before.storage_size):
        edits += pending.matching(r"hosts\.kubernetes\.storage\.size")
    return edits
