"""A command that has commands of its own, with help that is never cut off."""

import math
import re
from collections.abc import Callable
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

import click

SPARES_KUBERNETES = "etcdpilot.spares_kubernetes"  # in `meta`: `undo` has started this `kv undo`
OPENED_COPY = "etcdpilot.opened-copy"  # in `meta`: the kept copy that `undo` has fetched already
TYPED = "etcdpilot.typed"  # in `Context.meta`: the words after the name of the command
FILE_HINT = "etcdpilot.file-hint"  # in `Context.meta`: what to add if those words are incomplete

# What other programs call our commands. One with a space is complete; others are looked up.
OTHER_NAMES = {
    **{name: (f"ctl {name}",) for name in ("alarm", "compaction", "elect", "lease", "lock", "txn")},
    "cert": ("pki",),
    "certs": ("pki",),
    "compact": ("ctl compaction",),
    "create": ("init", "add", "save"),
    "delete": ("destroy", "del", "remove", "prune"),
    "endpoint": ("status",),
    "list": ("ls",),
    "log": ("logs",),
    "ls": ("list",),
    "remove": ("del", "prune"),
    "rm": ("del", "remove", "prune"),
    "set": ("put",),
    "show": ("status",),
    "snapshot": ("backup",),
    "start": ("up",),
    "stop": ("down",),
    "uninstall": ("destroy",),
}
SYNONYMS = {"list": "ls", "ls": "list"}  # each works wherever the other does
OF_AUTH = ("auth", "role", "user")  # `apply` would undo what `ctl` changes

# A habit, and our words for it. It applies to the commands that have the option of ours.
HABITS = {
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


class SuggestingGroup(click.Group):
    """Suggests the right command if one was mistyped. Works with every release of click."""

    def invoke(self, ctx: click.Context) -> Any:
        """Run the subcommand. If -f has swallowed an argument or lacks one, say what -f means."""
        try:
            return super().invoke(ctx)
        except (click.MissingParameter, click.BadOptionUsage) as error:
            if not (hint := ctx.meta.get(FILE_HINT)):
                raise
            raise click.UsageError(f"{error.format_message()} {hint}", error.ctx) from None

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        name = args[0]
        if name in SYNONYMS and not self.get_command(ctx, name):
            name = SYNONYMS[name] if self.get_command(ctx, SYNONYMS[name]) else name
            args = [name, *args[1:]]
        if self.get_command(ctx, name) or name.startswith("-") or ctx.resilient_parsing:
            resolved, command, typed = super().resolve_command(ctx, args)
            words = ctx.meta[TYPED] = in_own_words(command, typed) if command else typed
            ctx.meta[FILE_HINT] = short_file_hint(command, words) if command else ""
            return resolved, command, list(words)
        from etcdpilot.clusterfile.file_problems import did_you_mean

        known = self.list_commands(ctx)
        found = self.find(ctx, (name,)) or self.find(ctx, OTHER_NAMES.get(name, ()))
        hint = f" Did you mean {' or '.join(found)}?" if found else did_you_mean(name, known)
        if name in OF_AUTH and ctx.parent is None:
            hint = f" Write users and roles into `auth` in the cluster file, and use apply. To look at them, use ctl {name}."
        ctx.fail(f"There is no command {name!r}.{hint}")

    def find(self, ctx: click.Context, names: tuple[str, ...]) -> list[str]:
        """The commands with these names in this group, or else below it, such as `kv get`, or else
        those of etcdpilot itself."""
        known, below = self.list_commands(ctx), []
        if here := [name for name in names if name in known or " " in name]:
            return here
        for each in known:
            command = self.get_command(ctx, each)
            if isinstance(command, click.Group):
                commands = command.list_commands(ctx)
                below += [f"{each} {name}" for name in names if name in commands]
        root = ctx.find_root().command
        top = root.list_commands(ctx) if isinstance(root, click.Group) else []
        return below or [f"etcdpilot {name}" for name in names if name in top]


class Verbs(SuggestingGroup):
    """A command with subcommands, whose help shows whole sentences. click cuts long ones off.

    Each file of `package` has the command of its name, and is imported when that is needed.
    """

    def __init__(self, *args: Any, package: str = "", **settings: Any) -> None:
        super().__init__(*args, **settings)
        self.titles: dict[str, str] = {}  # of commands that stand apart in the help
        self.prepare: Callable[[click.Command], click.Command] = lambda command: command
        self._package = package
        files = files_in(package) if package else ()
        self._files = {file.rstrip("_").replace("_", "-"): file for file in files}

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted({*self.commands, *self._files})

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if file := self._files.get(cmd_name):
            return self.prepare(command_in(self._package, file))
        return super().get_command(ctx, cmd_name)

    def add_section(self, title: str, *commands: click.Command) -> None:
        """Add commands that the help shows under a title of their own."""
        for command in commands:
            assert command.name is not None
            self.add_command(command)
            self.titles[command.name] = title

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        names = self.list_commands(ctx)
        width = max(map(len, names), default=0)
        rows: dict[str, list[tuple[str, str]]] = {"Commands": []}
        for name in names:
            command = self.get_command(ctx, name)
            if command is not None:
                text = command.get_short_help_str(limit=400)
                title = self.titles.get(name, "Commands")
                rows.setdefault(title, []).append((name.ljust(width), text))
        for title, each in rows.items():
            with formatter.section(title):
                formatter.write_dl(each)


def files_in(package: str) -> list[str]:
    from pkgutil import iter_modules  # `status` and `--help` do without it

    return [each.name for each in iter_modules(import_module(package).__path__)]


def command_in(package: str, file: str) -> click.Command:
    """Import the command that this file is named after."""
    command: click.Command = getattr(import_module(f"{package}.{file}"), file)
    return command


def spelling_of(parameter: click.Parameter) -> str:
    """The name that help and advice show."""
    return next((each for each in parameter.opts if each.startswith("--")), parameter.opts[0])


flag = partial(click.option, is_flag=True)


def typed_options(*names: str) -> list[tuple[str, ...]]:
    """List those of these options that the running command has got, each with a value if any."""
    ctx = click.get_current_context()
    options: list[tuple[str, ...]] = []
    for option in ctx.command.params:
        name, value = spelling_of(option), ctx.params.get(option.name or "")
        if name in names and value:
            options += [(name,)] if value is True else [(name, each) for each in value]
    return options


def run_in_place(words: list[str], without: tuple[str, ...] = ()) -> None:
    """Run another command of etcdpilot, as if the user had typed it in place of the running one.

    It gets those of the typed options that it has too, except the ones in `without`.
    """
    ctx = click.get_current_context()
    root = ctx.find_root()
    target = root.command
    for word in words:
        if isinstance(target, click.Group):
            target = target.get_command(root, word) or target
    accepted = {name for option in target.params for name in option.opts}
    typed, _, _ = ctx.command.make_parser(ctx).parse_args([*ctx.meta.get(TYPED, ())])
    for option in ctx.command.params:
        name, value = spelling_of(option), typed.get(option.name or "")
        is_own = name in (*without, "--timeout", "--verbose")  # these two are in effect already
        if not isinstance(option, click.Option) or name not in accepted or is_own:
            continue
        if option.is_flag and value is True:
            words = [*words, name]
        elif isinstance(value, str | list):
            values = value if isinstance(value, list) else [value]
            words = [*words, *(f"{name}={each}" for each in values)]
    assert isinstance(root.command, click.Group)
    verb, command, arguments = root.command.resolve_command(root, words)
    assert command is not None
    with command.make_context(verb, arguments, parent=root) as own:
        command.invoke(own)


# Translates options that people know from etcdctl and kubectl. Help shows only our own.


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
        elif name not in options and name in HABITS and HABITS[name][0] in options:
            ours, *given = (*HABITS[name], *values)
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
