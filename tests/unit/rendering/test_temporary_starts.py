"""The etcd that runs for a moment in place of a member, started by etcdpilot or by hand."""

from __future__ import annotations

import subprocess
from datetime import UTC, datetime

import pytest

from etcdpilot.diagnosing.members import by_hand
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.reports.evidence import NOT_ASKED, ClusterEvidence, MemberEvidence
from etcdpilot.model.spec.managers import PLAIN
from etcdpilot.rendering.stand_in_options import stand_in_options


@pytest.mark.parametrize(
    ("release", "kept"),
    [("3.4.37", {"debug", "enable-v2"}), ("3.5.30", {"enable-v2"}), ("3.6.18", set())],
)
def test_a_stand_in_gets_no_flag_that_its_release_does_not_have(release, kept):
    running = {"name": "a", "debug": "false", "enable-v2": "true", "home": "/x"}
    assert running.keys() & stand_in_options(running, Version.parse(release)) == {"name", *kept}


@pytest.mark.parametrize("spelling", ["data", "link", "data/", "link/"])
def test_the_printed_copy_has_the_data(tmp_path, monkeypatch, spelling):
    (tmp_path / "data/member").mkdir(parents=True)
    (tmp_path / "data/member/db").write_text("before")
    (tmp_path / "link").symlink_to("data")
    member = MemberEvidence("a", "http://127.0.0.1:2379")
    start = by_hand.OneStart(member, {"data-dir": f"{tmp_path}/{spelling}"}, PLAIN)
    monkeypatch.setattr(by_hand.OneStart, "of", lambda *_: start)
    evidence = ClusterEvidence("c", datetime(2026, 1, 2, tzinfo=UTC), (member,), NOT_ASKED)
    commands = {
        x.words[0]: x for x in by_hand.alone_again(member, evidence, is_saved=False).commands
    }

    copy = ["sh", "-c", commands["mkdir"].line()]
    subprocess.run(copy, check=True)
    (tmp_path / "data/member/db").write_text("after")
    assert subprocess.run(copy, check=False).returncode

    assert (
        tmp_path / f"{spelling.rstrip('/')}.copy-20260102T000000Z/member/db"
    ).read_text() == "before"
    changed = subprocess.run([*commands["chown"].words, "-v"], check=True, capture_output=True)
    assert b"member/db" in changed.stdout
