"""How the beginning of a file is recognised."""

from etcdpilot.libs.archives.formats import FileFormat, format_of

MAGIC = bytes.fromhex("edda0ced")


def test_zstd_that_keeps_the_magic_number_of_bbolt_in_its_place_is_no_database():
    head = bytes.fromhex("28b52ffd60204fed1600f41f00000400") + MAGIC + bytes(100)
    assert format_of(head) is FileFormat.ZSTD


def test_a_database_is_recognised_also_if_the_number_of_its_first_page_is_damaged():
    for number in (bytes(8), b"\x07" * 8):
        assert format_of(number + bytes(8) + MAGIC + bytes(100)) is FileFormat.DATABASE
