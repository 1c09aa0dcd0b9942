"""Tables fit the terminal, and keep each value whole and in its column."""

import sys

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.console.results.backup_output import OPTIONAL
from etcdpilot.console.text import columns

PATH = "etcd-1:/var/lib/etcd/" + "deep/" * 6 + "data.aside-20260314T023012.417Z"


@pytest.fixture
def terminal(monkeypatch):
    """Return `columns` for a terminal of some width, with the result as lines."""

    def shown(width, *table):
        monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
        monkeypatch.setenv("COLUMNS", str(width))
        return columns(*table).splitlines()

    return shown


def test_optional_columns_give_way_in_their_order(terminal):
    name = "etcd/20261217T191118Z-10-2b0a4eb0"
    head = ("taken at", "revision", "keys", "size", "member", "etcd", "test restore", "name")
    rows = [("2026-12-17 19:11:18", "10", "5", "20.0 KiB", "etcd-0", "3.6.18", "never", name)]
    assert terminal(80, head, rows, OPTIONAL) == [
        "TAKEN AT             KEYS  SIZE      NAME",
        f"2026-12-17 19:11:18  5     20.0 KiB  {name}",
    ]
    assert "3.6.18" in terminal(120, head, rows, OPTIONAL)[1]


def test_a_long_cell_gets_a_line_of_its_own_and_widens_no_other_row(terminal):
    assert terminal(80, ("copy", "age"), [("etcd-0", "1 s"), (PATH, "2 s")]) == [
        "COPY    AGE",
        "etcd-0  1 s",
        PATH,
        "        2 s",
    ]
    assert terminal(80, ("age", "name"), [("1 s", "short"), ("2 s", PATH)]) == [
        "AGE  NAME",
        "1 s  short",
        "2 s",
        f"  {PATH}",
    ]


def test_a_terminal_that_is_narrower_than_the_head_loses_nothing(terminal):
    assert PATH in terminal(5, ("copy", "age"), [(PATH, "2 s")])


def test_in_a_pipe_each_row_is_one_line():
    assert columns(("name", "age"), [(PATH, "2 s")], ["age"]).endswith(f"{PATH}  2 s")


@pytest.mark.parametrize("group", ["kv", "backup", "member"])
def test_ls_and_list_are_one_command(group):
    pages = [CliRunner().invoke(main, [group, verb, "--help"]) for verb in ("ls", "list")]
    assert pages[0].exit_code == 0 and pages[0].output == pages[1].output
