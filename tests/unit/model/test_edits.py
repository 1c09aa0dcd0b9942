"""Edits travel with their remedy, and say exactly what they change."""

import json

import pytest

from etcdpilot.clusterfile.edit import with_edit
from etcdpilot.model.advice import UNSELECTED, Command, Remedy, cleaned
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.edits import AccessEdit, EditTarget, FileEdit, SpecEdit, shown_line
from etcdpilot.model.json_values import to_json

TARGET = EditTarget("etcd1", "h1", "etcd.service")
RENAME = FileEdit(TARGET, "/etc/etcd", "TOKEN=hush\nETCD_NAME=a\n", "TOKEN=hush\nETCD_NAME=b\n")
FILE = """\
name: prod  # ours
etcd:
  version: 3.5.30
  options:
    snapshot-count: 5000
members:
  - {name: a, host: 10.0.0.1}
  - {name: b, host: 10.0.0.2}
"""


def test_an_edit_of_a_file_shows_its_host_and_its_lines():
    assert (
        str(Remedy(RENAME)) == "In /etc/etcd on h1, line 2:\n    - ETCD_NAME=a\n    + ETCD_NAME=b"
    )
    (edit,) = remedy_fields(Remedy(RENAME), UNSELECTED)["edits"]
    assert edit["changes"] == [{"line": 2, "old": ["ETCD_NAME=a"], "new": ["ETCD_NAME=b"]}]


def test_neither_other_lines_nor_passwords_are_shown_or_stored():
    line = "ExecStart=etcd --discovery-password 'a hush' --name "
    remedy = Remedy(RENAME, FileEdit(TARGET, "/u", line + "a", line + "b"), Command("doctor"))
    everything = [remedy_fields(remedy, UNSELECTED), to_json(remedy), repr(remedy.edits)]
    assert "--name b" in str(remedy)
    assert "hush" not in json.dumps(everything)


def test_edits_survive_every_way_to_build_on_a_remedy():
    remedy = Remedy(Command("apply"), Remedy(edits=[RENAME]))
    remedy = cleaned("a" + remedy + "b" + Remedy("c")).indented(" ").replacing(lambda each: each)
    assert (Command("up") + remedy.expanding(lambda _: Remedy("steps"))).edits == (RENAME,)


def test_a_path_stays_one_word():
    edit = AccessEdit(TARGET, "/srv/a b;c", owner="etcd:", is_recursive=True)
    assert [str(each) for each in Remedy(edit).commands] == ["chown -R etcd: '/srv/a b;c'"]


@pytest.mark.parametrize(
    ("edit", "old", "new"),
    [
        (SpecEdit("etcd.version", "3.5.37"), "3.5.30", "3.5.37"),
        (SpecEdit("etcd.options.snapshot-count", 7000), "5000", "7000"),
        (
            SpecEdit("etcd.options.snapshot-count", None),
            "  options:\n    snapshot-count: 5000\n",
            "",
        ),
        (SpecEdit("host", "10.0.0.9", "b"), "10.0.0.2", "10.0.0.9"),
        (SpecEdit("", None, "b"), "  - {name: b, host: 10.0.0.2}\n", ""),
        (SpecEdit("hosts.paths.data", "/srv/e"), ".2}\n", ".2}\nhosts: {paths: {data: /srv/e}}\n"),
    ],
)
def test_an_edit_of_the_cluster_file_changes_nothing_else(edit, old, new):
    assert with_edit(FILE, edit) == FILE.replace(old, new)


@pytest.mark.parametrize(
    "line",
    [
        "export SENTRY_DSN=https://hush@example.test ETCD_NAME=shown",
        'environment=ETCDCTL_USER="root:hush",ETCD_NAME="shown"',
        "https_proxy=http://me:hush@proxy etcd --initial-cluster N1=http://a:1,N2=http://shown:1",
        'DAEMON_ARGS="--name shown"',
    ],
)
def test_a_diff_shows_no_variable_of_another_program(line):
    assert "shown" in shown_line(line) and "hush" not in shown_line(line)
