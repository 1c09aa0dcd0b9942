"""Reads the source, and checks a suggested command against the real command line."""

from __future__ import annotations

import ast
import functools
import gc
import shlex
from collections.abc import Iterator
from copy import replace
from pathlib import Path

import click

import etcdpilot
from etcdpilot.catalog.fitted_advice import programs
from etcdpilot.catalog.lookup import all_entries
from etcdpilot.cli.main import main
from etcdpilot.model.advice import Command, Remedy, ShellSyntax
from etcdpilot.model.codes.codes import EXPLANATIONS
from etcdpilot.model.selection import Selection

SOURCE = Path(etcdpilot.__file__).parent
VALUE = "VALUE"  # stands for what is only known when the program runs


@functools.cache
def modules() -> dict[str, ast.Module]:
    paths = sorted(SOURCE.rglob("*.py"))
    gc.disable()  # it would visit these millions of nodes again and again
    try:
        return {str(path.relative_to(SOURCE)): ast.parse(path.read_text()) for path in paths}
    finally:
        gc.freeze()
        gc.enable()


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
            flags = {
                each.arg: getattr(each.value, "value", True)
                for each in keywords
                if each.arg == "selects"
            }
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
        if str(path).endswith("catalog/lookup.py"):  # its commands are data, and follow below
            continue
        for scope in module.body:
            calls = [each for each in ast.walk(scope) if isinstance(each, ast.Call)]
            for call in calls:
                if is_whole(call, calls):
                    found |= dict.fromkeys(commands_of(call, scope), f"{path}:{call.lineno}")
    for code, explanation in EXPLANATIONS.items():
        found |= {each: code for each in Remedy(explanation.todo).commands if each.ours}
    known = programs().values()
    for entry in all_entries().values():
        fitted = (each.advice_for(entry) for each in known)
        found |= dict.fromkeys(Remedy(entry.todo, entry.with_file, *fitted).commands, entry.id)
    return found


def is_whole(call: ast.Call, calls: list[ast.Call]) -> bool:
    continued = (each.func for each in calls if isinstance(each.func, ast.Attribute))
    return not any(each.value is call and each.attr in ("plus", "option") for each in continued)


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
