"""Every command that etcdpilot can suggest parses with the real command line, and selects the
cluster that the user has selected. None is written as prose."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

import click
import pytest

from etcdpilot.cli.main import VERBS, main
from etcdpilot.model.advice import IN_BACKTICKS, Command
from etcdpilot.model.selection import GROUPS, Selection
from tests.unit.project.command_parser import (
    VALUE,
    every_command,
    literals,
    modules,
    parsed,
    problem,
    suggested,
    typed,
)

# The commands in the source


# The real command line


def test_every_suggested_command_parses():
    assert len(suggested()) > 100
    found = {
        f"{place}: {each}": problem(typed(each, Selection())) for place, each in every_command()
    }
    assert {command: why for command, why in found.items() if why} == {}


@pytest.mark.parametrize(
    ("command", "why"),
    [
        ("aply", "no command"),
        ("member drop X", "no command"),
        ("member", "unexpected end"),
        ("apply --force", "No such option"),
        ("member replace", "name is missing"),
        ("status now", "unexpected"),
        ("pki rotate-ca --until tomorrow", "is not one of"),
    ],
)
def test_a_command_that_does_not_parse_is_detected(command, why):
    assert why in problem(command.split())


def test_every_mentioned_command_exists():
    calls = (each for module in modules().values() for each in ast.walk(module))
    mentions = [each for each in calls if isinstance(each, ast.Call)]
    verbs = [
        text
        for each in mentions
        if isinstance(each.func, ast.Name) and each.func.id == "mention"
        for text in literals(each.args[0], each)
    ]
    assert len(verbs) > 5
    assert [verb for verb in verbs if problem(verb.split(), whole=False)] == []


FILE, STATE = 'my prod\'s "cluster".yaml', "/var/lib/$(id) state"
LOGIN = {"cacert": "my ca.crt", "cert": "o'brien.crt", "key": "a;b.key", "user": "the root"}
SELECTIONS = {
    "file": Selection(FILE),
    "state": Selection(state=STATE),
    "file, state and user": Selection(FILE, STATE, user="root"),
    "endpoints": Selection(endpoints="https://[::1]:2379,https://b:2379", **LOGIN),
}


def selection_problem(command: Command, selection: Selection) -> str:
    if why := problem(typed(command, selection)):
        return why
    target, values = parsed(typed(command, selection))
    _, own = parsed(typed(command, Selection()))
    accepted = {name for each in target.params for name in each.opts}
    if command.verb == "recover data" and "--out" not in own:
        accepted.remove("--endpoints")  # it takes them only to fetch a kept copy
    if command.verb == "restore":
        accepted.remove("--endpoints")  # it takes them only beside --host
    if "--endpoints" not in accepted:
        accepted &= {"--file", "--state"}  # --cert of `pki bundle` means something else
    if "--file" not in accepted or own.keys() & {"--file", "--endpoints"}:
        accepted = set()
    wanted = {
        f"--{name}": getattr(selection, name)
        for name in ("file", "state", "endpoints", *LOGIN)
        if getattr(selection, name) and f"--{name}" in accepted
    }
    if selection.endpoints and "--file" in accepted and "--endpoints" not in accepted:
        wanted = {"--file": "FILE"}  # rather than the cluster of ./cluster.yaml
    given = {
        name: each[0] if name == "--file" and each == [FILE] else each
        for name, each in values.items()
    }
    return "" if given == wanted | own else f"it gets {given}"


def is_about_the_cluster(command: Command) -> bool:
    is_another = command.verb == "up" and bool(command.arguments)
    return command.selects and not is_another and "--help" not in command.words


@pytest.mark.parametrize("selection", SELECTIONS.values(), ids=SELECTIONS)
def test_every_suggested_command_selects_the_same_cluster(selection):
    commands = [(place, each) for place, each in every_command() if is_about_the_cluster(each)]
    found = {f"{place}: {each}": selection_problem(each, selection) for place, each in commands}
    assert {command: why for command, why in found.items() if why} == {}


def real_commands(group=main, *names: str) -> Iterator[Command]:
    """Each command of the command line, with what it requires."""
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            assert name in GROUPS
            yield from real_commands(command, *names, name)
            continue
        words = [*names, name]
        for each in command.params:
            if each.required:
                words += [each.opts[0], VALUE] if isinstance(each, click.Option) else [VALUE]
        yield Command("{}", words)


@pytest.mark.parametrize("selection", SELECTIONS.values(), ids=SELECTIONS)
def test_every_real_command_gets_the_options_that_it_accepts(selection):
    """This covers the commands whose verb comes from a record, and those not suggested yet."""
    found = {each.verb: selection_problem(each, selection) for each in real_commands()}
    assert len(found) > 70
    assert {verb: why for verb, why in found.items() if why} == {}


# No prose

PROGRAMS = "systemctl|journalctl|etcdctl|etcdutl|sudo|chmod|chown|ssh|kubectl|patronictl|pip|mv|rm"
PROSE = re.compile(
    rf"\betcdpilot (?:(?:{'|'.join(VERBS)})(?![\w-])|-f |VALUE)|(?:^    |: +)(?:{PROGRAMS}) [^a-z]*\w",
    re.MULTILINE,
)
HELP = ("help", "short_help", "epilog", "description")
NOT_ADVICE = {
    "cli/main.py": "help and version",
    "cli/version.py": "version",
    "clusterfile/adopted_cluster_file.py": "comments in the cluster file",
    "clusterfile/schema.py": "help texts of keys",
    "clusterfile/write.py": "comments in the cluster file",
    "console/findings/diagnosis_report.py": "the origin of a report",
    "console/groups.py": "names of commands, for a mistyped one",
    "features/confd/command.py": "version",
    "features/monitor/exported_metrics.py": "help texts of metrics",
    "model/advice.py": "the renderer",
    "model/plans/saved_plans.py": "the name of the format",
    "rendering/consumer_commands.py": "scripts on the hosts of consumers",
}


def prose_in(module: ast.Module) -> Iterator[tuple[int, str]]:
    """Docstrings, help texts and shell scripts are not advice."""
    skipped = set()
    for node in ast.walk(module):
        is_help = isinstance(node, ast.keyword) and node.arg in HELP
        if is_help or (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
            skipped.update(ast.walk(node))
        elif isinstance(node, ast.Call) and ast.unparse(node.func) == "Explanation":
            for todo in (each for each in node.args[3:4] if isinstance(each, ast.Constant)):
                skipped.add(todo)  # those in backticks become commands
                yield from prose_of(todo, IN_BACKTICKS.sub("", todo.value))
        elif isinstance(node, ast.JoinedStr) and node not in skipped:
            skipped.update(node.values)
            parts = (
                each.value if isinstance(each, ast.Constant) else "VALUE" for each in node.values
            )
            yield from prose_of(node, "".join(parts))
        elif isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in skipped:
            yield from prose_of(node, node.value)


def prose_of(node: ast.expr, text: str) -> Iterator[tuple[int, str]]:
    if (found := PROSE.search(text)) and '"$' not in text:
        yield node.lineno, text[found.start() :][:60]


def test_no_command_is_suggested_as_prose():
    """Write it as a `Command`; or with `mention`, if nobody is told to run it."""
    found = {path: list(prose_in(module)) for path, module in modules().items()}
    assert {path: each for path, each in found.items() if each and path not in NOT_ADVICE} == {}
    assert [path for path in NOT_ADVICE if not found[path]] == []


@pytest.mark.parametrize(
    "source",
    [
        'Refused("No.", remedy="Repair it:\\n    etcdpilot apply")',
        'say(f"Run `etcdpilot member replace {name}` now.")',
        'text = f"    etcdpilot {verb}"',
        'text = f"Stop it:\\n    systemctl stop {unit}"',
    ],
)
def test_a_command_in_prose_is_detected(source):
    assert list(prose_in(ast.parse(source)))


# Their functions return the command to one that asks for its way, or know that it works.
KNOW_THEIR_WAY = {"adding", "replacement", "upgrade_command"}


def without_way(node):
    """Yield the lines with a command that a manager or an old release would refuse."""
    if isinstance(node, ast.FunctionDef) and node.name in KNOW_THEIR_WAY:
        return
    if isinstance(node, ast.Call):
        if getattr(node.func, "attr", "") in ("to", "after", "way_to", "as_typed"):
            return
        if re.match(r"Command\('(member add|member replace|upgrade)\b", ast.unparse(node)):
            yield node.lineno
    for child in ast.iter_child_nodes(node):
        yield from without_way(child)


def test_rules_and_checks_ask_for_the_way_to_a_new_member_or_release():
    """`MemberWays` knows it, also for kubeadm, k3s and an etcd without learners."""
    folders = ("diagnosing/", "planning/checks/", "planning/converge/")
    found = {x: [*without_way(y)] for x, y in modules().items() if x.startswith(folders)}
    assert {path: lines for path, lines in found.items() if lines} == {}
    assert [*without_way(ast.parse('Remedy("Add one:", Command("member add NAME"))'))] == [1]
