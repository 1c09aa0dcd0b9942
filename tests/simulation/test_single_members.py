"""Commands for one member."""


def test_restart_takes_a_member_and_its_dry_run_changes_nothing(begin):
    user = begin()
    journal = user.site.state / "journal.jsonl"
    before = journal.read_text()
    assert "restart etcd-1" in user.site.must("restart", "etcd-1", "--dry-run")
    assert journal.read_text() == before
    user.site.must("restart", "etcd-1", "-y")
    added = journal.read_text().removeprefix(before)
    assert "restart etcd-1" in added
    assert "restart etcd-0" not in added
