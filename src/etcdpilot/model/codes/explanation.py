"""What a code in a message means."""

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Act, Advice, instruct, with_commands


@dataclass(frozen=True, slots=True)
class Explanation:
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
            object.__setattr__(self, "todo", with_commands(instruct(self.todo, *self.does)))
