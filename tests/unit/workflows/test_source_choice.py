"""Which backups a recovery or a rebuild takes beside a kept copy that goes further."""

from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import Mock

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.losses import CopyOrigin, ListedCopy, LossReport
from etcdpilot.model.reports.copies import CopyKind, DataCopy
from etcdpilot.planning.repair.source import SourceDecision, SourceWish
from etcdpilot.workflows.backup.source_choice import ChosenSource
from tests.unit.tables import cases, refused_if

ROWS = ListedCopy("stored.db", CopyOrigin.BACKUP, 5), ListedCopy("a:/old", CopyOrigin.KEPT, 9)
OFFERS = {"a:/old": Command("restore a:/old")}


@cases(
    "kind, named, takes_file, is_refused",
    {
        "nobody has named it": (CopyKind.BACKUP, None, False, True),
        "the user has named it": (CopyKind.BACKUP, "stored.db", False, False),
        "a named file is taken instead": (CopyKind.BACKUP, "other.db", True, False),
        "a named file is not used": (CopyKind.BACKUP, "other.db", False, True),
        "the data of a member": (CopyKind.MEMBER, None, False, False),
    },
)
def test_only_a_named_backup_is_preferred_to_a_newer_kept_copy(kind, named, takes_file, is_refused):
    read = Mock(base=named and BackupInput(Path(named), named))
    decision = SourceDecision(chosen=DataCopy("stored.db", "", kind=kind), takes_file=takes_file)
    loss = LossReport(datetime.now(UTC), copies=ROWS, used="stored.db", offers=OFFERS)
    with refused_if(is_refused):
        ChosenSource(read, SourceWish(), decision, loss).require_named_backup(Remedy)
