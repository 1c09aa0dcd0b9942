"""A restore lists what the store has beyond its source, also if dates contradict revisions."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from etcdpilot.model.losses import CopyOrigin, ListedCopy, LossReport
from etcdpilot.workflows.backup.restore_losses import with_newer_backups
from etcdpilot.workflows.context.stored_copies import RECORDED

NOW, HOUR = datetime(2030, 1, 7, tzinfo=UTC), timedelta(hours=1)
ALIKE = {"keys": 1, "size": 4096, "cluster_id": 7}
BEFORE_ROLLBACK = SimpleNamespace(name="before", revision=24, taken_at=NOW - 2 * HOUR, **ALIKE)
AFTER_ROLLBACK = SimpleNamespace(name="after", revision=9, taken_at=NOW - HOUR, **ALIKE)


@pytest.mark.parametrize(
    ("source", "recorded", "notes"),
    [
        (BEFORE_ROLLBACK, 24, {"after": "later date"}),
        (AFTER_ROLLBACK, 9, {"before": "higher revision"}),
        (BEFORE_ROLLBACK, 30, {"after": "later date", RECORDED: "later date, higher revision"}),
    ],
)
def test_each_further_copy_says_what_speaks_for_it(source, recorded, notes):
    used = ListedCopy("file.db", CopyOrigin.BACKUP, source.revision, source.taken_at)
    newest = SimpleNamespace(
        stored=SimpleNamespace(sound=[AFTER_ROLLBACK, BEFORE_ROLLBACK]),
        recorded=SimpleNamespace(last=recorded, until=NOW),
        recording_is_newer=True,
    )
    loss = with_newer_backups(LossReport(NOW, copies=(used,), used=used.name), newest)
    assert {each.name: each.note for each in loss.copies[1:]} == notes
