"""Reads command lines of shells into words, and remembers where each word is."""

import re
from collections.abc import Iterator
from copy import replace
from functools import cached_property
from itertools import takewhile

from msgspec import Struct

REDIRECTION = re.compile(r"\d*(?:<<<|<<-?|<&|<|>>|>&|>\||>)|&>>?")
VARIABLE = re.compile(r"\$(?:\{[^}\n]{0,500}\}|\w+|[@*#?!$-])")
SPACES = re.compile(r"(?:[ \t\r]|\\\n|#.*)*+")  # with continued line ends and comments
QUOTED = re.compile(r"""'[^']*+'|"(?:[^"\\]|\\.)*+\"""", re.DOTALL)
# In double quotes a backslash protects a few characters, and stays before all others.
ESCAPED = re.compile(r'\\(?:\n|(["\\$`]))')
OPERATORS = ";|&()"
ORDINARY = re.compile(r"""[^ \t\r\n;|&()<>'"\\$`]+""")


class Word(Struct, frozen=True):
    """One word as the program gets it. Variables in it are not replaced."""

    text: str
    start: int
    end: int
    has_variable: bool = False
    has_braces: bool = False  # {a,b} without quotes, of which a shell makes several words


class Heredoc(Struct, frozen=True):
    """Text between `<<EOF` and `EOF`, and the file that it is written to, if any. Without quotes
    around the first `EOF`, the shell replaces variables and backslashes in it."""

    start: int
    end: int
    path: str
    is_literal: bool


class ScriptCommand(Struct, frozen=True):
    """One simple command, with assignments before it."""

    words: tuple[Word, ...]

    @property
    def assignments(self) -> tuple[Word, ...]:
        """The words before the program that set a variable for it."""
        return tuple(takewhile(lambda word: re.match(r"\w+=", word.text), self.words))


class Scanner:
    """Goes through a part of a text."""

    def __init__(self, text: str, start: int, end: int) -> None:
        self.text = text
        self.at = start
        self.end = end
        self.heredocs: list[Heredoc] = []

    def commands(self) -> Iterator[ScriptCommand]:
        """All simple commands. `heredocs` is complete after the last one."""
        words: list[Word] = []
        waiting: list[Word] = []  # the words that end the next texts
        output = ""
        while self._skip_space() < self.end:
            letter = self.text[self.at]
            redirection = REDIRECTION.match(self.text, self.at, self.end)
            if letter == "\n" or (letter in OPERATORS and not redirection):
                self.at += 1
                if words:
                    yield ScriptCommand(tuple(words))
                if any(word.text == "tee" for word in words[:2]):
                    output = output or words[-1].text
                if letter == "\n":
                    self._read_heredocs(waiting, output)
                    waiting, output = [], ""
                words = []
            elif redirection:
                self.at = redirection.end()
                self._skip_space()
                operator, target = redirection[0].lstrip("0123456789"), self.word()
                if operator in ("<<", "<<-"):
                    waiting.append(target)
                output = target.text if ">" in operator and operator != ">&" else output
            else:
                words.append(self.word())
        if words:
            yield ScriptCommand(tuple(words))

    def _skip_space(self) -> int:
        if spaces := SPACES.match(self.text, self.at, self.end):
            self.at = spaces.end()
        return self.at

    def _read_heredocs(self, waiting: list[Word], path: str) -> None:
        for word in waiting:
            if self._last_lines.get(word.text, -1) < self.at:
                return
            found = re.compile(rf"^[ \t]*{re.escape(word.text)}[ \t]*$", re.MULTILINE).search(
                self.text, self.at, self.end
            )
            if found is None:
                return
            is_literal = self.text[word.start] in "'\"\\"
            self.heredocs.append(Heredoc(self.at, found.start(), path, is_literal))
            self.at = min(found.end() + 1, self.end)

    @cached_property
    def _last_lines(self) -> dict[str, int]:
        """Where each line stands for the last time, so that nobody searches in vain for it."""
        lines = re.compile(r"^.*$", re.MULTILINE).finditer(self.text, self.at, self.end)
        return {line[0].strip(" \t"): line.start() for line in lines}

    def word(self) -> Word:
        """The word that begins here. An empty one if there is none."""
        start = self.at
        text = ""
        variable = False
        unquoted = ""
        ends = " \t\r\n;|&()<>"
        while self.at < self.end and self.text[self.at] not in ends:
            letter = self.text[self.at]
            if quoted := QUOTED.match(self.text, self.at, self.end):
                inner = quoted[0][1:-1]
                variable = variable or (letter == '"' and bool(re.search(r"(?<!\\)[$`]", inner)))
                text += inner if letter == "'" else ESCAPED.sub(r"\1", inner)
                self.at = quoted.end()
            elif letter == "\\" and self.at + 1 < self.end:
                text += self.text[self.at + 1].strip("\n")
                self.at += 2
            elif letter in "$`":
                variable = True
                length = self._substitution()
                text += self.text[self.at : self.at + length]
                self.at += length
            else:
                plain = ORDINARY.match(self.text, self.at, self.end)
                letters = plain[0] if plain else letter
                text += letters
                unquoted += letters
                self.at += len(letters)
        braces = "," in unquoted.partition("{")[2].rpartition("}")[0]
        return Word(text, start, self.at, variable, braces)

    @cached_property
    def _pairs(self) -> dict[int, int]:
        """Where each bracket that is opened is closed."""
        pairs: dict[int, int] = {}
        opened: list[int] = []
        for found in re.compile(r"[()]").finditer(self.text, self.at, self.end):
            if found[0] == "(":
                opened.append(found.start())
            elif opened:
                pairs[opened.pop()] = found.start()
        return pairs

    def _substitution(self) -> int:
        """How long the variable or the command in it is."""
        if self.text.startswith("$(", self.at) and self.at + 1 in self._pairs:
            return self._pairs[self.at + 1] + 1 - self.at
        if self.text[self.at] == "`":
            closing = self.text.find("`", self.at + 1, self.end)
            return closing + 1 - self.at if closing > 0 else 1
        found = VARIABLE.match(self.text, self.at, self.end)
        return len(found[0]) if found else 1


def commands_in(part: str, start: int) -> tuple[ScriptCommand, ...]:
    """The commands of a part of a text that begins at `start`."""

    def moved(word: Word) -> Word:
        return replace(word, start=word.start + start, end=word.end + start)

    return tuple(
        replace(command, words=tuple(map(moved, command.words)))
        for command in Scanner(part, 0, len(part)).commands()
    )
