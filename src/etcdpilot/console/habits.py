"""Translates options that people know from etcdctl and kubectl. Help shows only our own."""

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
HUMAN_FORMATS = ("table", "simple")
# By the name of the command: what it does anyway, or takes as an argument.
NEEDLESS = {"defrag": "--cluster", "add": "--peer-urls", "update": "--peer-urls"}


def in_own_words(command: click.Command, typed: list[str]) -> list[str]:
    """Return the words after the name of a command. Values and arguments stay as they are."""
    if isinstance(command, click.Group) or command.context_settings.get("ignore_unknown_options"):
        return typed
    options = {name: x for x in command.params if isinstance(x, click.Option) for name in x.opts}
    rest = list(typed)
    words: list[str] = []
    while rest and rest[0] != "--":
        word = rest.pop(0)
        name, has_value, value = word.partition("=")
        values = [value] if has_value else []
        if word in options and not options[word].is_flag and rest:
            value = rest.pop(0)
            is_format = word == "--output" and value in HUMAN_FORMATS
            words += [word, "human" if is_format else value]
        elif name not in options and name in SYNONYMS and SYNONYMS[name][0] in options:
            ours, *given = (*SYNONYMS[name], *values)
            rest[:0] = [f"{ours}={value}"] if options[ours].is_flag and given else [ours, *given]
        elif name == NEEDLESS.get(command.name or ""):
            words += values
        else:
            words.append(word)
    return words + rest
