"""Files of earlier releases can still be read. The copies in `stored/` are from December 2026."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from etcdpilot.model.plans.saved_plans import plan_from_document
from etcdpilot.model.steps.certificate_steps import CreateAuthorities, IssueOperatorCertificate
from etcdpilot.model.steps.release_steps import CheckStoredMembership
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import LAST_BACKUP, LAST_RUNS, MACHINES
from etcdpilot.state.restores import last_restore

STORED = Path(__file__).parent / "stored"


@pytest.mark.parametrize("name", ["first-plan.json", "upgrade-plan.json"])
def test_a_saved_plan_of_an_earlier_release_can_be_read(name: str):
    plan = plan_from_document(json.loads((STORED / name).read_text()))
    kinds = {type(each.step) for each in plan.steps}
    assert kinds & {CreateAuthorities, IssueOperatorCertificate, CheckStoredMembership}


def test_a_state_directory_of_an_earlier_release_can_be_read(tmp_path: Path):
    root = tmp_path / "dev"
    shutil.copytree(STORED, root)
    for path in (root, *root.rglob("*")):
        path.chmod(0o700)
    state = StateFolder(root)
    identity, restore, backup = state.identity(), last_restore(state), state.read(LAST_BACKUP)
    assert identity is not None and identity.formed and len(identity.member_ids) == 3
    assert [machine["name"] for machine in state.read(MACHINES)] == ["etcd-0", "etcd-1", "etcd-2"]
    assert {str(run.release) for run in state.read(LAST_RUNS).values()} == {"3.5.35"}
    assert restore is not None and restore.source.name == "kept.db"
    assert backup is not None and backup.revision == 2
