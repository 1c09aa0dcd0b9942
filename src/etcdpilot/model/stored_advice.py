"""How records keep advice with commands, so that it can be shown for any selection."""

from msgspec import Struct
from msgspec.structs import asdict

from etcdpilot.model.advice import (
    Advice,
    Command,
    Remedy,
    Word,
    with_conditions,
)


class StoredCommand(Struct, frozen=True, tag_field="is", tag="Command"):
    """A `Command`, without its manual actions. The advice has their conditions as text."""

    words: tuple[Word, ...] = ()
    remark: str = ""
    ours: bool = True
    again: bool = False
    selects: bool = True
    final: bool = False
    resumes: bool = False

    @classmethod
    def of(cls, command: Command) -> StoredCommand:
        return cls(**{name: getattr(command, name) for name in cls.__struct_fields__})


class StoredRemedy(Struct, frozen=True, tag_field="is", tag="Remedy"):
    parts: tuple[str | StoredCommand, ...]

    @classmethod
    def of(cls, advice: Advice) -> StoredRemedy:
        parts = with_conditions(advice).parts
        return cls(tuple(x if isinstance(x, str) else StoredCommand.of(x) for x in parts))

    @property
    def remedy(self) -> Remedy:
        return Remedy(tuple(x if isinstance(x, str) else Command(**asdict(x)) for x in self.parts))
