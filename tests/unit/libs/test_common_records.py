"""Two copies of one history differ only by their ends and their compactions."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.salvage.common_records import compare_records
from etcdpilot.libs.snapshot.event_records import record_name, record_value
from etcdpilot.libs.snapshot.writer import write_snapshot


def database(path, changes, compacted=0):
    """A small letter puts a key, and a capital one deletes it. A dot is a missing record."""
    records = (
        (
            record_name(at, 0, is_deletion=letter.isupper()),
            record_value(KeyValue(letter.lower().encode(), b"", at, at, int(letter.islower()), 0)),
        )
        for at, letter in enumerate(changes, 2)
        if letter != "."
    )
    meta = [(b"finishedCompactRev", record_name(compacted, 0))] if compacted else []
    write_snapshot(path, {b"key": records, b"meta": meta})
    return path


def differences(folder, one, other):
    upto = min(len(one[0]), len(other[0])) + 1
    paths = database(folder / "one", *one), database(folder / "other", *other)
    found = compare_records(*paths, upto=upto, must_be_complete=True, scratch=folder)
    return b"".join(key for keys in found.keys.values() for key in keys).decode()


def compacted_at(changes, revision):
    old = changes[: max(0, revision - 1)]
    kept = (
        letter if letter.islower() and letter not in old[at + 1 :].lower() else "."
        for at, letter in enumerate(old)
    )
    return "".join(kept) + changes[len(old) :], revision


@given(st.text("abcABC", min_size=1, max_size=12), st.data())
def test_no_end_and_no_compaction_makes_a_difference(tmp_path_factory, changes, data):
    copies = []
    for _ in range(2):
        end = data.draw(st.integers(1, len(changes)))
        copies.append(compacted_at(changes[:end], data.draw(st.integers(0, end + 1))))
    assert differences(tmp_path_factory.mktemp("copies"), *copies) == ""


@pytest.mark.parametrize(
    ("one", "other", "keys"),
    [
        (("abc", 0), ("axcd", 0), "bx"),
        (("a.c", 4), ("abc", 0), "b"),
        (("abc", 4), ("a.cd", 4), "b"),
        ((".b.c", 5), ("abAc", 0), ""),
        (("ab.c", 5), (".b.c", 5), "a"),
        (("a.c..", 6), ("abc", 0), ""),
    ],
    ids=[
        "a changed key",
        "a missing record below the compaction",
        "a missing record below both compactions",
        "a deleted key",
        "an old record that has come back",
        "a key that may have been deleted after the backup",
    ],
)
def test_a_record_that_no_compaction_explains_is_a_difference(tmp_path, one, other, keys):
    assert differences(tmp_path, one, other) == keys
