"""Members are compared by the term of their last entry, which etcd 3.4 stores only in its WAL."""

from __future__ import annotations

from pathlib import Path

import pytest

from etcdpilot.libs.salvage.pipeline import salvage
from etcdpilot.libs.salvage.places import find_places
from lab.generators.salvage.server import running
from lab.support.local.raw_etcd import Binaries, usual_binaries

pytestmark = [pytest.mark.local, pytest.mark.timeout(300)]


@pytest.mark.parametrize("etcd", [x for x in usual_binaries() if x.line >= (3, 4)], ids=str)
def test_a_database_that_has_every_entry_has_the_term_of_the_last(
    etcd: Binaries, tmp_path: Path
) -> None:
    with running(etcd, tmp_path) as (_, session):
        term = session.call("Put", key=b"a", value=b"1").header.raft_term
        session.save(tmp_path / "s.db")  # which commits
    assert salvage(find_places(tmp_path / "a.etcd"), tmp_path / "out.db").term == term > 0
