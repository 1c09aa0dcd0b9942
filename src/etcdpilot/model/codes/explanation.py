"""What a code in a message means."""

from msgspec import Struct
from msgspec.structs import force_setattr

from etcdpilot.model.advice import Act, Advice, instruct, with_commands


class Explanation(Struct, frozen=True):
    """`title` is one short sentence without a full stop; the other texts are whole sentences.
    In `todo`, `etcdpilot …` in backticks is a `Command`, as in the catalogue of messages."""

    title: str
    meaning: Advice
    matters: str
    todo: Advice
    details: tuple[str, ...] = ()  # the items of a list
    does: tuple[Act, ...] = ()  # what `todo` asks a person to do by hand

    def __post_init__(self) -> None:
        if isinstance(self.todo, str):
            force_setattr(self, "todo", with_commands(instruct(self.todo, *self.does)))
