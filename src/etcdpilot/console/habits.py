"""Translates options that people know from etcdctl and kubectl. Help shows only our own."""

import math
import re
from pathlib import Path

import click

# A habit, and our words for it. It applies to the commands that have the option of ours.
SYNONYMS = {
    "-y": ("--yes",),
    "--json": ("--output", "json"),
    "-w": ("--output",),
    "--write-out": ("--output",),
    "-n": ("--last",),
    "--tail": ("--last",),
    "--rev": ("--revision",),
}
HOSTS = re.compile(r"[\w\[,][\w.:@%=\[\], -]*")
HUMAN_FORMATS = ("table", "simple")
# By the name of the command: what it does anyway, or takes as an argument.
NEEDLESS = {"defrag": "--cluster", "add": "--peer-urls", "update": "--peer-urls"}


class ShortName(click.types.StringParamType):
    """An argument that is six hexadecimal digits or a path, and so is not taken for a host."""

    PATTERN = re.compile(r"[0-9a-f]{6}")


def in_own_words(command: click.Command, typed: list[str]) -> list[str]:
    """Return the words after the name of a command. Each host becomes a value of its own."""
    if isinstance(command, click.Group) or command.context_settings.get("ignore_unknown_options"):
        return typed
    options = {name: x for x in command.params if isinstance(x, click.Option) for name in x.opts}
    rest = list(typed)
    words: list[str] = []
    missing = most_arguments(command)
    while rest and rest[0] != "--":
        word = rest.pop(0)
        name, has_value, value = word.partition("=")
        values = [value] if has_value else []
        if name in options and takes_hosts(options[name]) and (values or rest):
            hosts = split_hosts(value if has_value else rest.pop(0))
            while rest and HOSTS.fullmatch(rest[0]) and not is_argument(command, rest[0], missing):
                hosts += rest.pop(0).replace(",", " ").split()
            words += [each for host in hosts for each in (name, host)]
        elif word in options and not options[word].is_flag and rest:
            value = rest.pop(0)
            is_format = word == "--output" and value in HUMAN_FORMATS
            words += [word, "human" if is_format else value]
        elif name not in options and name in SYNONYMS and SYNONYMS[name][0] in options:
            ours, *given = (*SYNONYMS[name], *values)
            rest[:0] = [f"{ours}={value}"] if options[ours].is_flag and given else [ours, *given]
        elif name == NEEDLESS.get(command.name or ""):
            words += values
        else:
            missing -= not word.startswith("-")
            is_host = any(each.name == "hosts" for each in command.params)
            words += split_hosts(word) if is_host else [word]
    return words + rest


def short_file_hint(command: click.Command, words: list[str]) -> str:
    """Explain -f to a user who may have meant --follow or --force. Otherwise return ""."""
    options = {name for each in command.params for name in each.opts}
    meant = next((name for name in ("--follow", "--force") if name in options), None)
    if meant is None or "-f" not in words or "-f" not in options:
        return ""
    value = "".join(words[words.index("-f") + 1 :][:1])
    return "" if Path(value).is_file() else f"-f names the cluster file. Did you mean {meant}?"


def takes_hosts(option: click.Option) -> bool:
    return option.multiple and bool(re.fullmatch(r".*HOST.*…", option.metavar or ""))


def is_argument(command: click.Command, word: str, missing: float) -> bool:
    """Tell whether a word after a host is one of the `missing` arguments, and no further host."""
    has_short_name = any(isinstance(each.type, ShortName) for each in command.params)
    return missing > 0 and bool(not has_short_name or ShortName.PATTERN.fullmatch(word))


def split_hosts(word: str) -> list[str]:
    """Leave anything else whole, so that the command can say what is wrong with it."""
    return (HOSTS.fullmatch(word) and word.replace(",", " ").split()) or [word]


def most_arguments(command: click.Command) -> float:
    """Count them in the usage line, because `kv` accepts any number to explain the mistake."""
    names = [each.metavar or "ONE" for each in command.params if isinstance(each, click.Argument)]
    return math.inf if any("..." in each for each in names) else len(" ".join(names).split())
