"""The whole command tree follows one set of conventions. For JSON, see
tests/support/commands_by_output.py."""

import re
from collections import defaultdict

import click

from etcdpilot.cli.main import main
from etcdpilot.console.groups import spelling_of
from etcdpilot.model.selection import Selection
from lab.support.paths import ROOT
from tests.support.command_blocks import CONTRIBUTORS_PAGES
from tests.support.commands_by_output import every_command
from tests.unit.project import command_parser
from tests.unit.project.documented_commands import commands_in

# They have the options of the programs that they stand in for.
OF_OTHERS = ("confd", "pki bundle", "pki gencert", "pki info", "pki print-defaults", "pki sign")

# A name whose help differs between commands needs its meaning here: each help must match it.
MEANINGS = {
    "--accept-data-loss": "loses writes|writes that cannot be recovered",
    "--accept-new-host-keys": "keys of hosts that are not in known_hosts",
    "--api": "etcd's old API",
    "--at": "at this time",
    "--backup": "keys (from|of) this backup",
    "--ca": "CA.* (that signed|to trust)",
    "--ca-key": "key of the cluster's CA",
    "--cacert": "CA certificate",
    "--cert": "client certificate",
    "--context": "context (of|in) the kubeconfig",
    "--data-dir": "data directory",
    "--decrypt-with": "private (recovery )?key",
    "--depth": "levels of the tree|parts of a key",
    "--details": "also print|print each step",
    "--dry-run": "change nothing",
    "--endpoints": "client URLs",
    "--etcd-dir": "directory (with|that contains) etcd",
    "--etcd-image": "repository of etcd's image",
    "--etcd-version": "release of etcd",
    "--exit-code": "exit with 1 if",
    "--file": "the cluster file",
    "--force": "even if",
    "--identity": "file of the SSH key",
    "--image": "image of etcdpilot",
    "--in-place": "needs? no confirmation",
    "--kept-copies": "kept copies",
    "--key": "key of the client certificate",
    "--kubeconfig": "the kubeconfig",
    "--last": "number of entries",
    "--limit": "at most this many keys",
    "--listen": "to listen on",
    "--load": "per second",
    "--lost": "machine is gone for good",
    "--member": "member",
    "--members": "number of members",
    "--name": "name (of|for) the cluster",
    "--namespace": "namespace",
    "--new-ca": "a new CA",
    "--only": "^only",
    "--only-missing": "keep the value|change no other",
    "--out": "write|files|copy",
    "--output": "output format",
    "--owner": "user who will own",
    "--pods": "StatefulSet",
    "--port": "port",
    "--raw": "unchanged",
    "--remove": "remove the (timer|schedule)",
    "--revision": "this (older )?revision",
    "--scheduled": "timers|schedule",
    "--since": "this time",
    "--state": "the state directory",
    "--store": "where backups are",
    "--user": "etcd user",
    "--wal-dir": "WAL",
    "--yes": "confirm|do not ask",
    "--yes-i-mean": "confirm with the name of the cluster",
}
# The usual name of these meanings had another one in that command before, which must keep working.
SECOND_NAMES = {("--host", "--via")}


def visible_options():
    found = defaultdict(dict)
    for name, command, _ in every_command():
        for each in command.params if name not in OF_OTHERS else ():
            if isinstance(each, click.Option) and not each.hidden:
                found[spelling_of(each)][name] = each
    return found


def kind_of(option):
    if option.is_flag:
        return "switch"
    if isinstance(option.type, click.types.IntParamType | click.types.FloatParamType):
        return "number"
    return "choice" if isinstance(option.type, click.Choice) else "text"


def test_an_option_has_the_same_type_in_every_command():
    kinds = {name: {kind_of(x) for x in uses.values()} for name, uses in visible_options().items()}
    assert {name: each for name, each in kinds.items() if len(each) > 1} == {}


def test_an_option_has_the_same_meaning_in_every_command():
    odd = {
        (name, command): option.help
        for name, uses in visible_options().items()
        if len({each.help for each in uses.values()}) > 1
        for command, option in uses.items()
        if not re.search(MEANINGS.get(name, "it has no entry"), option.help, re.IGNORECASE)
    }
    assert odd == {}


def test_options_with_the_same_help_have_the_same_name():
    names = defaultdict(set)
    for name, uses in visible_options().items():
        for option in uses.values():
            names[option.help].add(name)
    assert {tuple(sorted(each)) for each in names.values() if len(each) > 1} <= SECOND_NAMES


def test_the_help_shows_one_long_name_for_an_option():
    for name, command, context in every_command():
        records = (each.get_help_record(context) for each in command.params)
        shown = [each[0] for each in records if each and len(re.findall(r"--\w", each[0])) > 1]
        assert [each for each in shown if " / " not in each] == [] or name in OF_OTHERS, name


def test_no_word_of_the_help_is_broken_at_80_columns():
    for name, command, context in every_command():
        narrow = command.get_help(context)
        context.terminal_width = context.max_content_width = 10_000
        assert narrow.split() == command.get_help(context).split(), name
        assert [line for line in narrow.splitlines() if len(line) > 80] == [], name


def test_every_command_that_parses_its_options_takes_verbose_and_timeout():
    lacking = [
        name
        for name, command, _ in every_command()
        if not isinstance(command, click.Group)
        and not {"--verbose", "--timeout"} <= {spelling_of(each) for each in command.params}
    ]
    assert sorted(lacking) == ["confd", "ctl", "operator request"]


def former_spellings(words):
    """Of commands and options, among these arguments of etcdpilot."""
    command = main
    for word in words:
        if word == "--":
            return
        if isinstance(command, click.Group) and (
            inner := command.get_command(click.Context(command), word)
        ):
            command = inner
            yield from [word] * command.hidden
        for each in command.params:
            if word.startswith("--") and word in each.opts:
                yield from [word] * each.hidden


def test_former_spellings_are_recognised():
    assert list(former_spellings(["backup", "save", "--prune", "--new-store"])) == ["--prune"]


def test_advice_uses_the_spellings_of_the_help():
    found = {
        place: list(former_spellings(command_parser.typed(command, Selection())))
        for place, command in command_parser.every_command()
    }
    assert {place: each for place, each in found.items() if each} == {}


def test_the_manual_uses_the_spellings_of_the_help():
    pages = [ROOT / "README.md", *(ROOT / "docs").rglob("*.md"), *CONTRIBUTORS_PAGES]
    found = {
        (page.name, line): list(former_spellings(line.split()))
        for page in pages
        for line in commands_in(page)
    }
    assert {place: each for place, each in found.items() if each} == {}
