"""How records keep advice with commands, so that it can be shown for any selection."""

from __future__ import annotations

from typing import Any

from msgspec import Struct
from msgspec.structs import asdict

from etcdpilot.model.advice import (
    Advice,
    Command,
    Placeholder,
    Remedy,
    ShellSyntax,
    UnusualKey,
    Word,
    with_conditions,
)


class StoredWord(Struct, frozen=True, rename={"kind": "is"}, omit_defaults=True):
    """A word of a command that is no plain text. `kind` is the name of its class."""

    kind: str
    text: str = ""
    hex: str = ""

    @classmethod
    def of(cls, word: Word) -> str | StoredWord:
        if isinstance(word, str):
            return word
        if isinstance(word, UnusualKey):
            return cls(type(word).__name__, hex=word.hex)
        return cls(type(word).__name__, word.text)

    @property
    def word(self) -> Word:
        match self.kind:
            case Placeholder.__name__:
                return Placeholder(self.text)
            case ShellSyntax.__name__:
                return ShellSyntax(self.text)
            case UnusualKey.__name__:
                return UnusualKey(self.hex)
        raise ValueError(f"{self.kind} is no kind of word")


class StoredCommand(Struct, frozen=True, tag_field="is", tag="Command"):
    """A `Command`, without its manual actions. The advice has their conditions as text."""

    words: tuple[str | StoredWord, ...] = ()
    remark: str = ""
    ours: bool = True
    again: bool = False
    selects: bool = True
    final: bool = False
    resumes: bool = False

    @classmethod
    def of(cls, command: Command) -> StoredCommand:
        fields: dict[str, Any] = {name: getattr(command, name) for name in cls.__struct_fields__}
        fields["words"] = tuple(map(StoredWord.of, command.words))
        return cls(**fields)

    @property
    def command(self) -> Command:
        words = tuple(each if isinstance(each, str) else each.word for each in self.words)
        return Command(**asdict(self) | {"words": words})


class StoredRemedy(Struct, frozen=True, tag_field="is", tag="Remedy"):
    parts: tuple[str | StoredCommand, ...]

    @classmethod
    def of(cls, advice: Advice) -> StoredRemedy:
        parts = with_conditions(advice).parts
        return cls(tuple(x if isinstance(x, str) else StoredCommand.of(x) for x in parts))

    @property
    def remedy(self) -> Remedy:
        return Remedy(tuple(x if isinstance(x, str) else x.command for x in self.parts))
