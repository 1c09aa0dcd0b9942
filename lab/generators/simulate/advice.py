"""Finds the commands that an output suggests, and checks them with the real command line."""

import re
import shlex
from functools import lru_cache
from pathlib import Path

import click

from etcdpilot.cli.main import VERBS, main

# A command ends its line, or stands between backticks. Two spaces separate it from a remark.
SUGGESTED = re.compile(rf"(?:^ +|: +|`)etcdpilot ((?:{'|'.join(VERBS)})\b[^`\n]*?)(?=`|  |$)", re.M)
OVER_SSH = {"--host", "--via"}
SHELL = re.compile(r" [>|] .*")
PLACEHOLDER = re.compile(r"[A-Z][A-Z-]+|.*…")


def advised(result):
    """List the words of our commands in the JSON, except those within a sentence."""
    commands = (each for document in result.documents.advice for each in document["commands"])
    lines = (each["argv"] for each in commands if each["argv"] and not each["inline"])
    return list(dict.fromkeys(tuple(words) for program, *words in lines if program == "etcdpilot"))


def first_suggestion(result):
    """Return the words of the first command of the next step, or else of the output."""
    steps = result.documents.steps
    if steps and all(each["inline"] for each in steps[0]["commands"]):
        return ()
    answers = steps[0].get("answers", ()) if steps else ()
    is_for_person = answers and all(each["kind"] == "task" for each in answers)
    is_for_person = is_for_person or "add a second member" in result.text
    if is_for_person or "setting" in result.error.get("facts", {}):
        return ()  # an edit comes first, whose value only the user knows
    return next(iter(advised(result)), ())


def unprinted(result):
    """List the commands that the JSON of a problem has, and its text lacks."""
    commands = (each for problem in result.documents.problems for each in problem["commands"])
    return [each["line"] for each in commands if each["line"] not in result.text]


def suggestions(text, *, complete=False):
    """Find the commands in a text, to check how they are printed. `complete`: without those between
    backticks, which may only name a command."""
    found = (
        each
        for each in SUGGESTED.finditer(re.sub(r" \\\n +", " ", text))
        if not (complete and each[0][0] == "`")
    )
    return list(dict.fromkeys(tuple(shlex.split(SHELL.sub("", each[1]))) for each in found))


@lru_cache(4096)
def parse(words):
    """The name of the command, the values of its options, and the options that it accepts. Options
    have their long names. Raises what click raises."""
    command, context, rest, names, options = main, None, list(words), [], {}
    while True:
        context = click.Context(command, parent=context, obj={})
        values, following, _ = command.make_parser(context).parse_args(list(rest))
        own = {max(each.opts, key=len): values.get(each.name) for each in command.params}
        options |= {name: value for name, value in own.items() if isinstance(value, str)}
        if not isinstance(command, click.Group):
            break
        name, command, rest = command.resolve_command(context, following or [""])
        names.append(name)
    if not any(map(PLACEHOLDER.fullmatch, rest)):
        command.make_context(names[-1], rest, parent=context.parent).close()
    return " ".join(names), options, set(own)


def why_unusable(words, typed):
    """Empty if the suggestion parses, and selects the same cluster as the typed command."""
    try:
        _, options, accepted = parse(words)
    except click.exceptions.Exit:  # --help
        return ""
    except click.ClickException as error:
        return f"does not parse: {error.format_message()}"
    if words[:2] == ("repair", "--host"):  # it asks for more access than endpoints give
        return ""
    if options.get("--file") == "FILE":  # it asks for another cluster file
        return ""
    expected = parse(typed)[1]
    if "--endpoints" in options and "--endpoints" not in expected:  # an example for clients
        return ""
    if is_salvage_of_files(words) or "[OPTIONS]" in words:  # the latter shows its usage
        return ""
    if accepted & OVER_SSH and OVER_SSH & set(typed) and not OVER_SSH & set(words):
        return "selects another cluster: it names no host"
    for option in {"--file", "--state", "--endpoints"} & accepted:
        own, theirs = (
            each.get(option) and Path(each[option]).absolute() for each in (options, expected)
        )
        if own != theirs and not PLACEHOLDER.fullmatch(options.get(option, "")):
            return f"selects another cluster: its {option} is {options.get(option)}"
    return ""


def is_salvage_of_files(words):
    return words[:2] == ("recover", "data") and "--out" in words


def removed_by_etcdctl(words):
    """The member ID of `ctl -- member remove ID`, otherwise 0."""
    is_removal = words[0] == "ctl" and words[-4:-1] == ("--", "member", "remove")
    return int(words[-1], 16) if is_removal else 0


def all_commands(group=main, prefix=""):
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from all_commands(command, f"{prefix}{name} ")
        else:
            yield prefix + name
