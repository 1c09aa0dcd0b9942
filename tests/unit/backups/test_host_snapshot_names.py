"""Only files with a member's name and a real date are its snapshots."""

from etcdpilot.backups.host_snapshots import parse_host_snapshot


def test_a_file_with_an_impossible_date_is_passed_over():
    assert parse_host_snapshot("a", "/backups", ("", 1, "a-20261399T000000Z.db")) is None
    assert parse_host_snapshot("a", "/backups", ("", 1, "a-20261229T000000Z.db")) is not None
