"""The weekly check of the stores runs beside a recorder, which copies to the second store late."""

import asyncio
from datetime import timedelta
from types import SimpleNamespace

import pytest

from etcdpilot.backups.store_check import CheckedCopy
from etcdpilot.libs.snapshot.snapshot_values import Fault, FaultKind, Verdict
from etcdpilot.workflows.backup import store_checks

SOUND = CheckedCopy("base", Verdict(()))
MISSING = CheckedCopy("base", Verdict((Fault(FaultKind.MISSING, "gone"),)), damaged=("base",))


@pytest.mark.parametrize(
    ("is_recorded", "second_look", "reported"),
    [(True, SOUND, SOUND), (True, MISSING, MISSING), (False, SOUND, MISSING)],
)
def test_a_missing_copy_is_reported_unless_the_recorder_brings_it(
    monkeypatch, tmp_path, is_recorded, second_look, reported
):
    looks = iter((MISSING, second_look))
    wanted = SimpleNamespace(backup=SimpleNamespace(stream=is_recorded, copy=True))
    check = store_checks.StoreCheck(None, wanted, tmp_path, None)
    monkeypatch.setattr(check, "everything", lambda: asyncio.sleep(0, [next(looks)]))
    monkeypatch.setattr(store_checks, "COPIED_WITHIN", timedelta(0))
    assert asyncio.run(check.confirmed()) == [reported]
