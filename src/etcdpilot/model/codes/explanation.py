"""What a code in a message means."""

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Advice


@dataclass(frozen=True, slots=True)
class Explanation:
    """`title` is one short sentence without a full stop; the other texts are whole sentences."""

    title: str
    meaning: Advice
    matters: str
    todo: Advice
    details: tuple[str, ...] = ()  # the items of a list
