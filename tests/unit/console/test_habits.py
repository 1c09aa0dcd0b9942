"""Options of etcdctl and kubectl, and the two forms of help."""

import re
import shlex

import click
import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.console.groups import in_own_words, spelling_of
from etcdpilot.console.help_pages import examples_of, is_shared, short_help
from tests.support.commands_by_output import every_command
from tests.unit.project.command_parser import parsed

COMMANDS = {name: command for name, command, _ in every_command()}


@pytest.mark.parametrize(
    ("name", "typed", "meant"),
    [
        ("apply", "-y --json", "--yes --output json"),
        ("apply", "-y=no", "--yes=no"),
        ("member list", "-w table", "--output human"),
        ("member list", "--write-out=json", "--output json"),
        ("member add", "d --peer-urls=https://d:2380", "d https://d:2380"),
        ("member update", "d --peer-urls https://d:2380", "d https://d:2380"),
        ("defrag", "--cluster -y", "--yes"),
        ("logs", "a -n 5", "a --last 5"),
        ("logs", "a -f prod.yaml", "a -f prod.yaml"),
        ("apply", "-f -y", "-f -y"),
        ("kv del", "-- -y", "-- -y"),
        ("status", "--host a,b c --host=d", "--host a --host b --host c --host d"),
        ("kv get", "--host a key", "--host a key"),
        ("kv get", "/a --host a /b", "/a --host a /b"),
        ("member add", "d --host a new", "d --host a new"),
        ("member start", "d --host a e", "d --host a e"),
        ("undo", "--list --host a b c", "--list --host a --host b --host c"),
        ("undo", "--host a b 0d2dd7", "--host a --host b 0d2dd7"),
        ("undo", "--host a b m1:/old", "--host a --host b m1:/old"),
        ("init", "a,b c --name x,y", "a b c --name x,y"),
        ("adopt", "a, root@b:22", "a root@b:22"),
        ("status", "-y", "-y"),
        ("ctl", "get a -w table", "get a -w table"),
    ],
)
def test_habits_become_our_options_and_values_stay(name, typed, meant):
    assert in_own_words(COMMANDS[name], typed.split()) == meant.split()


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("logs -f etcd-1", "--follow"),
        ("logs etcd-1 -f", "--follow"),
        ("pki client -f shop", "--force"),
        ("logs -f cluster.yaml", None),
        ("logs", None),
    ],
)
def test_a_usage_error_explains_an_f_that_names_no_file(typed, meant, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "cluster.yaml").touch()
    ended = CliRunner().invoke(main, typed.split())
    assert ended.exit_code == 2
    assert re.findall(r"Did you mean (--\w+)", ended.stderr) == ([meant] if meant else [])


def test_the_short_help_names_every_option_of_its_own():
    for name, command, context in every_command():
        if not isinstance(command, click.Group):
            options = (x for x in command.params if isinstance(x, click.Option) and not x.hidden)
            words = short_help(context).replace(",", " ").split()
            assert {spelling_of(x) for x in options if not is_shared(x)} <= set(words), name


def test_only_the_whole_help_explains_the_shared_options():
    short = CliRunner().invoke(main, ["kv", "get", "--help"]).output
    whole = CliRunner().invoke(main, ["help", "kv", "get"]).output
    assert len(short.splitlines()) <= 40
    assert "Client certificate" in whole
    assert "Client certificate" not in short


def test_watching_the_status_is_top():
    assert " top " in CliRunner().invoke(main, ["status", "--watch", "--help"]).output


def test_every_command_shows_two_examples_that_it_accepts():
    """They are in src/etcdpilot/console/examples.txt."""
    for name, command, context in every_command():
        if not isinstance(command, click.Group):
            assert len(set(examples_of(context))) == 2, name
            page = short_help(context)
            for line in examples_of(context):
                assert line in page and len(line) <= 78
                assert parsed(shlex.split(line.partition(" > ")[0])[1:])[0].name == command.name
