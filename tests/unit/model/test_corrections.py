"""The edits of several findings become one edit of each file."""

import pytest

from etcdpilot.hosts.foreign.foreign_member import with_hunks
from etcdpilot.model.corrections import merged_edits
from etcdpilot.model.edits import EditTarget, FileEdit

TARGET = EditTarget("a", "h1", "etcd.service")
LINE = "etcd --nme=a --b=1 --data-dir=/x\n"


@pytest.mark.parametrize(
    ("second", "result"),
    [
        ("etcd --nme=a --b=1 --data-dir=/y\n", "etcd --name=a --b=1 --data-dir=/y\n"),
        ("etcd --name=a --b=1\n", "etcd --name=a --b=1\n"),
        ("etcd --nme=c --b=1 --data-dir=/x\n", "etcd --name=a --b=1 --data-dir=/x\n"),
    ],
)
def test_edits_of_one_line_are_merged_unless_they_change_the_same_word(second, result):
    afters = (LINE.replace("nme", "name"), second)
    (merged,) = merged_edits(FileEdit(TARGET, "/u", LINE, after) for after in afters)
    assert (merged.before, merged.after) == (LINE, result)


def test_a_file_keeps_its_line_ends_and_the_bytes_of_other_lines():
    edit = FileEdit(TARGET, "/u", "# caf\ufffd\nA=1", "# caf\ufffd\nA=2\nB=3\n")
    assert with_hunks(b"# caf\xe9\r\nA=1", edit) == b"# caf\xe9\r\nA=2\r\nB=3\r\n"
