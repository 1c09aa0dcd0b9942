"""Every command that etcdpilot can suggest parses with the real command line, and selects the
cluster that the user has selected. None is written as prose."""

from __future__ import annotations

import ast
import functools
import re
import shlex
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import click
import pytest

import etcdpilot
from etcdpilot.cli.main import VERBS, main
from etcdpilot.model.advice import Command, ShellSyntax
from etcdpilot.model.selection import GROUPS, Selection

SOURCE = Path(etcdpilot.__file__).parent
VALUE = "VALUE"  # stands for what is only known when the program runs


@functools.cache
def modules() -> dict[str, ast.Module]:
    paths = sorted(SOURCE.rglob("*.py"))
    return {str(path.relative_to(SOURCE)): ast.parse(path.read_text()) for path in paths}


# The commands in the source


def literals(node: ast.expr, scope: ast.AST) -> list[str]:
    """The texts that a template can be; none if it is computed."""
    match node:
        case ast.Constant(str(text)):
            return [text]
        case ast.IfExp(_, first, second):
            return literals(first, scope) + literals(second, scope)
        case ast.Name():
            return [text for each in assigned(node, scope) for text in literals(each, scope)]
    return []


def assigned(name: ast.Name, scope: ast.AST) -> list[ast.expr]:
    """What was assigned to this variable in earlier statements."""
    return [
        each.value
        for each in ast.walk(scope)
        if isinstance(each, ast.Assign)
        and each.end_lineno < name.lineno
        and ast.unparse(each.targets[0]) == name.id
    ]


def commands_of(node: ast.expr, scope: ast.AST) -> list[Command]:
    """The commands that an expression can be."""
    match node:
        case ast.Call(ast.Name("Command"), [template, *values], keywords):
            texts = literals(template, scope)
            assert texts, f"the template must be a literal: {ast.unparse(node)}"
            assert {text.count("{}") for text in texts} == {len(values)}, ast.unparse(node)
            flags = {each.arg: each.value.value for each in keywords if each.arg == "selects"}
            return [Command(text, *[VALUE] * len(values), **flags) for text in texts]
        case ast.Call(ast.Attribute(base, "plus"), [ast.Constant("{}"), _]):  # computed options
            return commands_of(base, scope)
        case ast.Call(ast.Attribute(base, "plus"), [template, *values]):
            more = [VALUE] * len(values)
            texts = literals(template, scope)
            return [each.plus(text, *more) for each in commands_of(base, scope) for text in texts]
        case ast.Call(ast.Attribute(base, "option"), [ast.Constant(name), *_]):
            return [each.plus("{} {}", name, VALUE) for each in commands_of(base, scope)]
        case ast.Name():
            return [found for each in assigned(node, scope) for found in commands_of(each, scope)]
    return []


@functools.cache
def suggested() -> dict[Command, str]:
    """Each with one of its places. A command that is only the start of a longer one is left out."""
    found = {}
    for path, module in modules().items():
        if "Command" not in {each.name for each in ast.walk(module) if isinstance(each, ast.alias)}:
            continue
        for scope in module.body:
            calls = [each for each in ast.walk(scope) if isinstance(each, ast.Call)]
            for call in calls:
                if is_whole(call, calls):
                    found |= dict.fromkeys(commands_of(call, scope), f"{path}:{call.lineno}")
    return found


def is_whole(call: ast.Call, calls: list[ast.Call]) -> bool:
    continued = (each.func for each in calls if isinstance(each.func, ast.Attribute))
    return not any(each.value is call and each.attr in ("plus", "option") for each in continued)


# The real command line


def parsed(words: list[str], *, whole: bool = True) -> tuple[click.Command, dict[str, object]]:
    """The command and its values by the long names of the options. UsageError as a user gets it,
    except that only choices among the values are checked. Not `whole`: only the names of the
    command and its options must be right."""
    command, values, whole = main, {}, whole and not {"--help", "…"} & set(words)
    while command is not None:
        context = click.Context(command, **command.context_settings)
        own, words, _ = command.make_parser(context).parse_args(list(words))
        for each in command.params:
            value = own.get(each.name)
            if isinstance(value, str | int | list | tuple) and value != ():
                values[max(each.opts, key=len)] = value
                check_choices(each, value if whole else [])
            elif each.required and whole:
                raise click.UsageError(f"{each.name} is missing")
        if not isinstance(command, click.Group) or not (words and words[0].islower()):
            if whole and (words or isinstance(command, click.Group)):
                raise click.UsageError(f"unexpected end: {words}")
            return command, values
        name, *words = words
        command = command.get_command(context, name)
    raise click.UsageError(f"there is no command {name!r}")


def check_choices(option: click.Parameter, value: object) -> None:
    for each in value if isinstance(value, list) else [value]:
        if isinstance(option.type, click.Choice) and not each.isupper():
            option.type.convert(each, option, None)


def typed(command: Command, selection: Selection) -> list[str]:
    """The arguments that etcdpilot gets from a shell, if the user pastes the printed line."""
    words = shlex.split(command.line(selection))[1:]
    redirections = [each.text for each in command.words if isinstance(each, ShellSyntax)]
    return words[: words.index(redirections[0])] if redirections else words


def variants(command: Command) -> list[Command]:
    """`kv {} KEY` is said of several commands."""
    if command.words[:2] != ("kv", VALUE):
        return [command]
    return [replace(command, words=("kv", verb, *command.words[2:])) for verb in ("get", "put")]


def every_command() -> Iterator[tuple[str, Command]]:
    return ((place, each) for command, place in suggested().items() for each in variants(command))


def problem(words: list[str], *, whole: bool = True) -> str:
    try:
        parsed(words, whole=whole)
    except click.BadOptionUsage as error:  # a sentence may name an option without its value
        return error.format_message() if whole else ""
    except click.UsageError as error:
        return error.format_message()
    return ""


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
    "clusterfile/adopted.py": "comments in the cluster file",
    "clusterfile/schema.py": "help texts of keys",
    "clusterfile/write.py": "comments in the cluster file",
    "console/diagnosis_report.py": "the origin of a report",
    "console/groups.py": "names of commands, for a mistyped one",
    "features/confd/command.py": "version",
    "features/monitor/metrics.py": "help texts of metrics",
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
