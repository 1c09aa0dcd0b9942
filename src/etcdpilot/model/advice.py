"""Advice as values: a `Remedy` is text with `Command`s in it, and the edits that it asks for.

    Remedy("If its machine is gone:", Command("member replace {} HOST", name))
    "Run " + Command("apply") + " again."
    "Read its log: " + Command.shell("journalctl -u {}", unit)

Whoever gives advice does not know how the user has selected the cluster. Whoever shows it passes a
`Selection` to `rendered`. An f-string would turn advice into text too early, so use `+`.

A step that disturbs a member carries its `HandAction`, through `Command.doing` or `instruct`.
`model/reports/judged_advice.py` judges these. Any that it has not seen is shown with its condition.
"""

from __future__ import annotations

import re
import shlex
from abc import ABC
from collections.abc import Callable, Iterable, Iterator
from copy import replace
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Protocol

from msgspec import Struct

from etcdpilot.model.selection import GROUPS, NOT_FINISHED_BY_APPLY, Selection
from etcdpilot.model.sentences import clean

INDENT = "    "
THEN_AGAIN = "Then run the same command again."  # after the command that removes an obstacle
PLACEHOLDER = re.compile(r"[A-Z][A-Z0-9:-]+(\.crt)?…?|…")
INTRODUCTION = re.compile(r" *(\d\. )?|.*: +")  # what a command without backticks follows
MOMENTS = {"--at", "--revision"}  # `restore` takes one of them, or the name of a backup
IN_BACKTICKS = re.compile(r"`etcdpilot ([^`]+)`")
UNSELECTED = Selection()
SOME_MEMBER = ""  # in an action: the reader must find out which


class Act(Enum):
    """What a step by hand does to members."""

    START = auto()
    STOP = auto()
    STOP_ALL = auto()  # on purpose, as for a restore
    RESTART = auto()  # several members: one at a time
    UPGRADE = auto()
    ADD_VOTER = auto()
    REMOVE = auto()
    COPY = auto()
    SET_ASIDE = auto()  # the member no longer has its data
    FORCE_NEW = auto()  # its data begins a cluster without the others
    KEEP = auto()  # begins an alternative, in which the reader has chosen the data of these members


class HandAction(Struct, frozen=True):
    """What a manual step in advice does to which members, so that its safety can be judged."""

    act: Act
    members: tuple[str, ...] = ()  # empty: those that the advice is about, or any
    release: tuple[int, int] | None = None  # the minor release at which an upgrade ends


CONDITIONS = {
    (Act.STOP, Act.RESTART, Act.UPGRADE): "Before a working member stops, check that the others "
    "have a quorum without it. Otherwise clients get no answer until it is back.",
    (Act.STOP_ALL,): "Clients get no answer until a quorum runs again.",
    (Act.UPGRADE,): "Keys of the v2 API need `enable-v2: true` from etcd 3.4 on, and 3.6 has none.",
    (Act.REMOVE, Act.ADD_VOTER): "Change the member list only if the other members have your "
    "keys, and are a quorum afterwards.",
    (Act.SET_ASIDE, Act.FORCE_NEW): "A member may have the only copy of some writes. Keep its old "
    "data until you have checked that the cluster has your keys.",
}


class Instruction(str):
    """Text that asks for actions, each with the number of its line. `+` keeps them."""

    __slots__ = ("placed",)
    placed: tuple[tuple[int, HandAction], ...]

    def __add__(self, other: str) -> str:
        return continued(self, other) if isinstance(other, str) else NotImplemented

    def __radd__(self, other: str) -> str:
        return continued(other, self)


def instruct(
    text: str, *acts: Act, on: Iterable[str] = (), release: tuple[int, int] | None = None
) -> str:
    """Tag a sentence with its manual actions: `instruct("Stop it.", Act.STOP, on=[name])`."""
    members = tuple(on)
    return with_placed(text, ((0, HandAction(act, members, release)) for act in acts))


def with_placed(text: str, placed: Iterable[tuple[int, HandAction]]) -> str:
    """Tag a text with manual actions, each with the number of its line."""
    instruction = Instruction(text)
    instruction.placed = tuple(placed)
    return instruction if instruction.placed else str(text)


def placed_in(text: str) -> tuple[tuple[int, HandAction], ...]:
    """Return the manual actions with which a text is tagged, each with the number of its line."""
    return text.placed if isinstance(text, Instruction) else ()


def continued(first: str, second: str) -> str:
    """Join two texts, and keep their manual actions at the right line numbers."""
    later = ((line + first.count("\n"), action) for line, action in placed_in(second))
    return with_placed(f"{first}{second}", (*placed_in(first), *later))


def lines_of(text: str) -> Iterator[str]:
    """Split a text into lines, each tagged with its own manual actions."""
    for number, line in enumerate(text.split("\n")):
        yield with_placed(line, ((0, action) for at, action in placed_in(text) if at == number))


class Placeholder(Struct, frozen=True, tag_field="is", tag=True):
    """A word that the user must replace, such as HOST."""

    text: str


class ShellSyntax(Struct, frozen=True, tag_field="is", tag=True):
    """A word that the shell must interpret, such as `>`. All others are quoted."""

    text: str


class UnusualKey(Struct, frozen=True, tag_field="is", tag=True):
    """A key of etcd that is no printable text, or that looks like an option."""

    hex: str

    @property
    def argument(self) -> str:
        """Return the key as a process gets it in its arguments, without any quoting."""
        return bytes.fromhex(self.hex).decode(errors="surrogateescape")

    @property
    def text(self) -> str:
        """Return the key quoted for a shell, with unprintable bytes escaped.

        `$'…'` is POSIX since 2024, and much older in bash, zsh and ksh.
        """
        if self.argument.isprintable():
            return shlex.quote(self.argument)
        raw = bytes.fromhex(self.hex)
        escaped = (
            chr(byte) if 32 <= byte < 127 and byte not in b"'\\!" else f"\\{byte:03o}"
            for byte in raw
        )
        return f"$'{''.join(escaped)}'"


Word = str | Placeholder | ShellSyntax | UnusualKey


@dataclass(frozen=True, slots=True, init=False)
class Command:
    """A command to suggest: `Command("member replace {} HOST", name)`.

    The template is a literal without the word `etcdpilot`. Each `{}` takes a value, or a list of
    them, which stays one word whatever it contains. A key of etcd is given as bytes, and must be
    the last argument. Words in capitals are placeholders.
    """

    words: tuple[Word, ...] = ()
    remark: str = ""  # follows a command that has its own line
    ours: bool = True  # False: the first word is another program
    again: bool = False  # if the user has just run this verb, what they gave is repeated
    selects: bool = True  # False: it needs no cluster, such as for a backup in a file
    final: bool = False  # only earlier releases set it, but it is a public name
    resumes: bool = False  # `apply`, or the running command if `apply` would not finish that
    actions: tuple[HandAction, ...] = field(default=(), compare=False)

    def __init__(self, template: str = "", /, *values: object, **fields: Any) -> None:
        """Split the template into words, and put the `values` in place of its `{}`."""
        given = {"words": tuple(words_of(template, values))} | fields
        for name, each in self.__dataclass_fields__.items():
            object.__setattr__(self, name, given.get(name, each.default))

    @classmethod
    def shell(cls, template: str, /, *values: object, remark: str = "") -> Command:
        """Build a command of another program: `Command.shell("systemctl start {}", unit)`."""
        return cls(template, *values, remark=remark, ours=False)

    @classmethod
    def recorded(cls, words: str) -> Command:
        """Build one of our commands from its text in a record, such as `member replace etcd-1`."""
        return cls(words=tuple(words.split()))

    def plus(self, template: str, /, *values: object) -> Command:
        """Return this command with the words of a template appended."""
        return replace(self, words=(*self.words, *words_of(template, values)))

    def then(self, other: Command) -> Command:
        """Chain another program's command with `&&`, so that it runs only if this one succeeds."""
        return replace(self.plus("&& {}", other.words), actions=self.actions + other.actions)

    def doing(self, *acts: Act, on: Iterable[str] = ()) -> Command:
        """Tag this command with what it does to these members, so that its safety can be judged.

        Our own commands need no tag: they make a plan.
        """
        members = tuple(on)
        return replace(self, actions=tuple(HandAction(act, members) for act in acts))

    def option(self, name: str, /, *values: object) -> Command:
        """Append this option once for each value that is not None or empty."""
        words: list[str] = []
        for value in values:
            if value not in (None, ""):
                words += (name, str(value))
        return self.plus("{}", words)

    def without(self, option: str) -> Command:
        """Return the command without this option and its value."""
        pairs = pairwise(("", *self.words))
        return replace(self, words=tuple(pair[1] for pair in pairs if option not in pair))

    @property
    def verb(self) -> str:
        """Return our subcommand, such as `member replace`. It is empty for another program."""
        if not self.ours:
            return ""
        words = [word if isinstance(word, str) else word.text for word in self.words[:2]]
        is_in_group = GROUPS.intersection(words[:1])
        return " ".join(words if is_in_group else words[:1])

    @property
    def arguments(self) -> tuple[Word, ...]:
        """Return the words after the subcommand, including options."""
        return self.words[len(self.verb.split()) :]

    @property
    def placeholders(self) -> tuple[str, ...]:
        """Return the words that the user must replace, such as HOST."""
        return tuple(each.text for each in self.words if isinstance(each, Placeholder))

    def values_of(self, option: str) -> tuple[str, ...]:
        """Return each value that the command gives to this option."""
        return tuple(str(value) for name, value in pairwise(self.words) if name == option)

    def without_host(self) -> Command:
        """Drop HOST from `member add` and `member replace`, for clusters that have a scheduler."""
        if self.verb not in ("member replace", "member add"):
            return self
        return replace(
            self, words=tuple(word for word in self.words if word != Placeholder("HOST"))
        )

    def selected(self, selection: Selection) -> tuple[Word, ...]:
        """Return the whole command line as words, with the options that select the user's cluster.

        Those options come before the command's own. A command that says `again` also repeats what
        the user has typed.
        """
        if not self.ours:
            return self.words
        if self.resumes and selection.verb in NOT_FINISHED_BY_APPLY:
            return replace(Command.recorded(selection.verb), again=True).selected(selection)
        if not selection.names_hosts and (shorter := self.without_host()).words != self.words:
            return shorter.selected(selection)
        end = next(
            (index for index, each in enumerate(self.words) if ends_options(each)), len(self.words)
        )
        own, rest = self.words[:end], self.words[end:]
        if last := [
            word for word in own if isinstance(word, UnusualKey) and is_option(word.argument)
        ]:
            own, rest = tuple(word for word in own if word not in last), ("--", *last, *rest)
        first = next((index for index, each in enumerate(own) if is_option(each)), len(own))
        leading, options = own[:first], own[first:]
        given: list[Word] = []
        if self.again and selection.verb == self.verb:
            if self.verb == "restore" and (first > 1 or MOMENTS.intersection(options)):
                others = tuple(each for each in selection.options if each[0] not in MOMENTS)
                selection = replace(selection, arguments=(), options=others)
            leading += selection.arguments[first - len(self.verb.split()) :]
            given += selection.options_besides(options)
        # `up NAME` and `up --members 5` make another cluster.
        if self.selects and not (self.verb == "up" and self.arguments):
            for name, value in selection.options_for(self.verb, options):
                if name not in given:
                    leading += (name, value or Placeholder("FILE" if name == "-f" else "URL"))
        return (selection.program, *leading, *given, *options, *rest)

    def line(self, selection: Selection = UNSELECTED) -> str:
        """Return the command as it is typed into a shell, with quoting."""
        words = self.selected(selection)
        return clean(
            " ".join(shlex.quote(word) if isinstance(word, str) else word.text for word in words)
        )

    def __str__(self) -> str:
        return self.line()

    def __add__(self, other: Advice) -> Remedy:
        """Continue the line after this command with more advice, which gives a `Remedy`."""
        return Remedy((self,)) + other

    def __radd__(self, other: str) -> Remedy:
        """Put a text before this command on the same line, which gives a `Remedy`."""
        return Remedy((other, self))


def words_of(template: str, values: tuple[object, ...]) -> Iterator[Word]:
    """Split a command's template into words, with the values in place of each `{}`."""
    waiting = list(values)
    for word in template.split():
        if word == "{}" and isinstance(waiting[0], list | tuple):
            yield from map(as_word, waiting.pop(0))  # type: ignore[call-overload]
        elif word == "{}":
            yield as_word(waiting.pop(0))
        elif "{}" in word:
            yield word.format(*(waiting.pop(0) for _ in range(word.count("{}"))))
        elif PLACEHOLDER.fullmatch(word):
            yield Placeholder(word)
        else:
            yield word if shlex.quote(word) == word else ShellSyntax(word)


def as_word(value: object) -> Word:
    """Turn a value into one word of a command. Bytes count as a key of etcd."""
    if isinstance(value, bytes):
        return key_word(value)
    return value if isinstance(value, Placeholder | ShellSyntax) else str(value)


def key_word(key: bytes) -> Word:
    """Turn a key of etcd into a word of a command: plain, escaped, or else a placeholder."""
    if b"\0" in key:  # no argument of a process can have it
        return Placeholder("KEY")
    text = key.decode(errors="surrogateescape")
    return text if text.isprintable() and not is_option(text) else UnusualKey(key.hex())


def is_option(word: Word) -> bool:
    """Tell whether a word of a command is an option, such as `--yes`."""
    return isinstance(word, str) and word.startswith("-") and word != "-"


def ends_options(word: Word) -> bool:
    """Tell whether no option can follow this word: it is `--`, or shell syntax such as a pipe."""
    return word == "--" or isinstance(word, ShellSyntax)


Part = str | Command


class AdvisedEdit(Protocol):
    """Stands for the values of `model/edits.py`."""

    @property
    def wording(self) -> Remedy:
        """Return the advice that tells a person how to make this edit."""

    @property
    def document(self) -> dict[str, Any]:
        """Return the edit as fields for the JSON output."""

    @property
    def is_guess(self) -> bool:
        """Tell whether no evidence determines the edit, so that only a person may accept it."""


class KeyEdit(AdvisedEdit, Protocol):
    """Stands for an edit of the cluster file."""

    @property
    def key(self) -> str:
        """Return the key that it sets."""


class Remedy:
    """What to do. Each argument is a line, and empty ones are left out; a command is indented.
    `+` continues a line. An edit among the lines words itself; `edits` add no text.

    An edit of a member is no line: `repair` acts on it, so it belongs into a `Fix`.
    """

    __slots__ = ("edits", "parts")
    parts: tuple[Part, ...]
    edits: tuple[AdvisedEdit, ...]

    def __init__(
        self,
        *lines: Advice | Command | KeyEdit | tuple[Part, ...] | None,
        edits: Iterable[AdvisedEdit] = (),
    ) -> None:
        """Join the lines, skip empty ones, indent commands, and collect the edits among them."""
        parts: list[Part] = []
        all_edits = list(edits)
        for line in lines:
            if isinstance(line, Remedy):
                all_edits += line.edits
                line = line.parts
            if not line:
                continue
            if isinstance(line, Command):
                line = (INDENT, line)
            elif isinstance(line, str):
                line = (line,)
            elif not isinstance(line, tuple):
                all_edits.append(line)
                line = line.wording.parts
            for part in ("\n", *line) if parts else line:
                if isinstance(part, str) and parts and isinstance(parts[-1], str):
                    parts[-1] += part
                elif part:
                    parts.append(part)
        self.parts = tuple(parts)
        self.edits = tuple(dict.fromkeys(all_edits))

    @property
    def commands(self) -> tuple[Command, ...]:
        """Return the commands in this advice, in order."""
        return tuple(each for each in self.parts if isinstance(each, Command))

    def replacing(self, instead: Callable[[Command], Command]) -> Remedy:
        """Return this advice with each command replaced by what `instead` makes of it."""
        parts = tuple(each if isinstance(each, str) else instead(each) for each in self.parts)
        return Remedy(parts, edits=self.edits)

    @property
    def actions(self) -> tuple[HandAction, ...]:
        """Return the manual actions that its texts and commands ask for, in order."""
        return tuple(action for part in self.parts for action in actions_in(part))

    def with_actions(self, instead: Callable[[HandAction], HandAction | None]) -> Remedy:
        """Return this advice with each manual action mapped by `instead`. None drops one."""

        def changed(part: Part) -> Part:
            """Map the manual actions of one text or command."""
            if isinstance(part, Command):
                return replace(part, actions=tuple(filter(None, map(instead, part.actions))))
            placed = ((line, instead(action)) for line, action in placed_in(part))
            return with_placed(part, ((line, action) for line, action in placed if action))

        return Remedy(tuple(map(changed, self.parts)), edits=self.edits) if self.actions else self

    def on(self, *members: Word) -> Remedy:
        """Assign these members to each manual action in the advice that names none yet."""
        names = tuple(each if isinstance(each, str) else SOME_MEMBER for each in members)
        return self.with_actions(lambda each: replace(each, members=each.members or names))

    def checked(self) -> Remedy:
        """Mark its actions as judged, so that it is shown without their conditions."""
        return self.with_actions(lambda _: None)

    def reworded(self, instead: Callable[[str], str]) -> Remedy:
        """Return this advice with each text rewritten by `instead`. Commands and actions stay."""

        def changed(part: Part) -> Part:
            """Rewrite one text and keep its actions. A command stays as it is."""
            return with_placed(instead(part), placed_in(part)) if isinstance(part, str) else part

        return Remedy(tuple(map(changed, self.parts)), edits=self.edits)

    def expanding(self, steps: Callable[[Command], Remedy | None]) -> Remedy:
        """Replace each command for which `steps` gives advice by that advice, on its own lines."""

        def of_line(line: tuple[Part, ...]) -> Remedy:
            """Break one line around each command that is replaced."""
            for place, part in enumerate(line):
                if isinstance(part, Command) and (instead := steps(part)) is not None:
                    before, after = trimmed(line[:place]), trimmed(line[place + 1 :])
                    return Remedy(before, instead, of_line(after))
            return Remedy(line)

        if all(steps(each) is None for each in self.commands):
            return self
        return Remedy(*map(of_line, self.lines()), edits=self.edits)

    def indented(self, start: str) -> Remedy:
        """Return this advice with `start` before each of its lines."""
        return Remedy(*((start, *line) for line in self.lines()), edits=self.edits)

    def lines(self) -> list[tuple[Part, ...]]:
        """Split the advice into lines, each a tuple of texts and commands."""
        lines: list[list[Part]] = [[]]
        for part in self.parts:
            first, *others = lines_of(part) if isinstance(part, str) else (part,)
            lines[-1].append(first)
            lines += [[each] for each in others]
        return [tuple(filter(None, line)) for line in lines] if self.parts else []

    def __add__(self, other: Advice | Command) -> Remedy:
        """Continue the last line with a text, a command or other advice."""
        if isinstance(other, Remedy):
            return Remedy(self.parts + other.parts, edits=self.edits + other.edits)
        return Remedy((*self.parts, other), edits=self.edits)

    def __radd__(self, other: str) -> Remedy:
        return Remedy((other, *self.parts), edits=self.edits)

    def __bool__(self) -> bool:
        return bool(self.parts)

    def __eq__(self, other: object) -> bool:
        """Compare with other advice by its parts, and with anything else by its text."""
        return self.parts == other.parts if isinstance(other, Remedy) else str(self) == other

    def __hash__(self) -> int:
        return hash(str(self))

    def __str__(self) -> str:
        return rendered(self.checked(), UNSELECTED)

    def __repr__(self) -> str:
        return f"Remedy({str(self)!r})"


RESTORE_ON_HOSTS = Command("restore FILE --host HOST…", selects=False)
REPAIR_ON_HOSTS = Command("repair --host HOST…", selects=False)

if TYPE_CHECKING:
    Advice = Remedy | str  # a string has no commands in it
else:

    class Advice(ABC):  # noqa: B024
        """The same union as one class, because msgspec reads no union with a class of ours."""

    Advice.register(Remedy)
    Advice.register(str)


def trimmed(parts: tuple[Part, ...]) -> tuple[Part, ...]:
    """Strip a piece of a line of the spaces and the full stop that stood next to a command."""
    if parts and isinstance(parts[0], str):
        parts = (with_placed(parts[0].lstrip(". "), placed_in(parts[0])), *parts[1:])
    if parts and isinstance(parts[-1], str):
        parts = (*parts[:-1], with_placed(parts[-1].rstrip(), placed_in(parts[-1])))
    return tuple(filter(None, parts))


def cleaned(advice: Advice) -> Remedy:
    """Remove control characters from the texts of advice. Commands lose theirs when rendered."""
    return Remedy(advice).reworded(clean)


def actions_in(part: Part) -> tuple[HandAction, ...]:
    """Return the manual actions with which one text or command is tagged."""
    if isinstance(part, Command):
        return part.actions
    return tuple(action for _, action in placed_in(part))


def conditions_of(*acts: Act) -> list[str]:
    """Return the cautions that a reader must heed before these kinds of manual actions."""
    return [text for kinds, text in CONDITIONS.items() if set(kinds).intersection(acts)]


def with_conditions(advice: Advice) -> Remedy:
    """Append a caution for the manual actions in the advice that nothing has judged as safe."""
    remedy = Remedy(advice)
    return Remedy(remedy.checked(), *conditions_of(*(each.act for each in remedy.actions)))


def with_commands(text: str, command_of: Callable[[str], Command] = Command) -> Advice:
    """Turn each `etcdpilot …` of a fixed text into a command."""
    parts = IN_BACKTICKS.split(text)
    parts[1::2] = map(command_of, parts[1::2])
    parts[0] = with_placed(parts[0], placed_in(text))
    return Remedy(tuple(parts)) if len(parts) > 1 else text


def mention(verb: str) -> str:
    """Format one of our commands in backticks, for a sentence that does not advise running it."""
    return f"`etcdpilot {verb}`"


def set_apart(line: tuple[Part, ...]) -> Command | None:
    """Return the command that ends this line, alone or after a colon. It needs no backticks."""
    match line:
        case (*_, str(before), Command() as last) if INTRODUCTION.fullmatch(before):
            return last
        case (Command() as alone,):
            return alone
    return None


class Surface(Protocol):
    """Stands for a reader who does not type the commands of etcdpilot."""

    def steps_for(self, command: Command) -> Remedy | None:
        """Return how this reader does what the command does, or None if only it can do that."""

    def sentence(self, text: str) -> str:
        """Return a text between the commands, in the terms of this reader."""


def rendered(
    advice: Advice, selection: Selection, *, surface: Surface | None = None, space: str = " "
) -> str:
    """Render advice as text, with commands that work as printed for the selected cluster.

    `space` stands between the words of a command.
    """
    if surface is not None:
        advice = Remedy(advice).expanding(surface.steps_for).reworded(surface.sentence)

    def pieces(line: tuple[Part, ...]) -> Iterable[str]:
        """Yield one line's texts and commands. A command inside a sentence gets backticks."""
        last = set_apart(line)
        for part in line[:-1] if last else line:
            yield part if isinstance(part, str) else f"`{typed(part)}`"
        if last:
            yield typed(last) + (f"{INDENT}{clean(last.remark)}" if last.remark else "")

    def typed(command: Command) -> str:
        """Return a command as the user would type it for the selected cluster."""
        return command.line(selection).replace(" ", space)

    return "\n".join("".join(pieces(line)) for line in with_conditions(advice).lines())
