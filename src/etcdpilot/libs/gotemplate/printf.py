"""Go's `fmt.Sprintf`: reads a format and gives each verb its argument."""

import re
from collections.abc import Iterator, Sequence
from copy import replace
from dataclasses import dataclass

from etcdpilot.libs.gotemplate import kinds
from etcdpilot.libs.gotemplate.fmt import FormatVerb
from etcdpilot.libs.gotemplate.string_literals import REPLACEMENT, is_escaped_byte
from etcdpilot.libs.gotemplate.values import Value, is_nothing, joined, kind_of, plain

_FLAGS = {"#": "sharp", "0": "zero", "+": "plus", "-": "minus", " ": "space"}
# Go takes no width or precision beyond this one.
_LARGEST = 1_000_000


def sprintf(template: str, arguments: Sequence[Value]) -> str:
    return joined("".join(_FormatReader(template, arguments).pieces()))


@dataclass(slots=True)
class _FormatReader:
    """The position in the format (`place`) and in the arguments (`index`)."""

    template: str
    arguments: Sequence[Value]
    place: int = 0
    index: int = 0
    reordered: bool = False  # after an index like [2], surplus arguments cannot be recognized
    good_index: bool = True
    after_index: bool = False

    def take(self, pattern: str) -> str:
        """Skip what matches here, and return it."""
        match = re.compile(pattern, re.DOTALL).match(self.template, self.place)
        taken = match[0] if match else ""
        self.place += len(taken)
        return taken

    def pieces(self) -> Iterator[str]:
        yield self.take("[^%]*")
        while self.take("%"):
            self.good_index = True
            verb = FormatVerb()
            for flag in self.take("[-#0+ ]*"):
                setattr(verb, _FLAGS[flag], True)
            yield from self.read_width(verb)
            yield from self.read_precision(verb)
            yield self.apply(verb)
            yield self.take("[^%]*")
        if not self.reordered and (surplus := self.arguments[self.index :]):
            texts = (sprintf("%v" if is_nothing(each) else "%T=%[1]v", [each]) for each in surplus)
            yield f"%!(EXTRA {', '.join(texts)})"

    def apply(self, verb: FormatVerb) -> str:
        """Read the verb's letter, and format its argument."""
        if not self.after_index:
            self.read_index()
        letter = self.take(".")
        verb.letter = REPLACEMENT if is_escaped_byte(letter) else letter
        if not letter:
            return "%!(NOVERB)"
        if letter == "%":
            return "%"
        if not self.good_index:
            return f"%!{verb.letter}(BADINDEX)"
        if self.index >= len(self.arguments):
            return f"%!{verb.letter}(MISSING)"
        if letter in "vw":
            verb = replace(verb, sharp_v=verb.sharp, sharp=False, plus_v=verb.plus, plus=False)
        self.index += 1
        return verb.argument(self.arguments[self.index - 1])

    def read_width(self, verb: FormatVerb) -> Iterator[str]:
        self.read_index()
        if not self.take(r"\*"):
            width = self.read_number()
            self.good_index &= not (self.after_index and width is not None)
        elif (width := self.number_argument()) is None:
            yield "%!(BADWIDTH)"
        elif width < 0:
            verb.minus = True
        verb.width = abs(width or 0)

    def read_precision(self, verb: FormatVerb) -> Iterator[str]:
        if not self.take(r"\.(?=.)"):  # a point at the very end is a verb, and a bad one
            return
        self.good_index &= not self.after_index
        self.read_index()
        if not self.take(r"\*"):
            verb.precision = self.read_number() or 0
        elif (precision := self.number_argument()) is None or precision < 0:
            yield "%!(BADPREC)"
        else:
            verb.precision = precision

    def read_number(self) -> int | None:
        """Read digits of the format. If the number is too large, the rest of the format is skipped,
        as in Go."""
        number = None
        for digit in self.take("[0-9]*"):
            if number and number > _LARGEST:
                self.take(".*")
                return None
            number = (number or 0) * 10 + int(digit)
        return number

    def number_argument(self) -> int | None:
        """The `*`: a width or precision that is an argument itself."""
        self.after_index = False
        if self.index >= len(self.arguments):
            return None
        value = self.arguments[self.index]
        self.index += 1
        if kind_of(value) not in kinds.INTEGERS:
            return None
        number: int = plain(value)
        return number if -_LARGEST <= number <= _LARGEST else None

    def read_index(self) -> None:
        """`[2]`: the argument to take, counted from one."""
        written = self.take(r"\[(?=..)[^]]*\]|\[")
        self.reordered |= bool(written)
        self.after_index = bool(re.fullmatch(r"\[[0-9]{1,9}\]", written))
        if self.after_index and 1 <= (number := int(written[1:-1])) <= len(self.arguments):
            self.index = number - 1
        elif written:
            self.good_index = False
