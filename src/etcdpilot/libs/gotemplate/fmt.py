"""Go's `fmt`: print, println and printf, with its verbs, its flags and its texts for wrong
arguments."""

import math
import re
from collections.abc import Iterator, Sequence
from copy import replace
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from itertools import pairwise
from typing import Any

from etcdpilot.libs.gotemplate import values
from etcdpilot.libs.gotemplate.string_literals import (
    REPLACEMENT,
    can_backquote,
    is_escaped_byte,
    is_valid_rune,
    quote,
    quote_rune,
)
from etcdpilot.libs.gotemplate.values import (
    GoStruct,
    Kind,
    Mapped,
    Pointer,
    Sequenced,
    Value,
    is_nil,
    is_nothing,
    joined,
    kind_of,
    plain,
    sorted_keys,
    to_bytes,
    type_of,
)

_NIL = "<nil>"
_FLOAT_VERBS = "vbgGxXfFeE"
# The address of a pointer differs from run to run in Go. A rendered file must not, so every one is
# this.
_ADDRESS = 0xC000000000

SHORTEST = -1

_FLAGS = {"#": "sharp", "0": "zero", "+": "plus", "-": "minus", " ": "space"}
# Go takes no width or precision beyond this one.
_LARGEST = 1_000_000


@dataclass(slots=True)
class FormatVerb:
    """A verb with its flags, such as %-8s. Methods return None if it does not suit their type."""

    letter: str = "v"
    width: int = 0
    precision: int | None = None
    minus: bool = False
    plus: bool = False
    sharp: bool = False
    space: bool = False
    zero: bool = False
    plus_v: bool = False  # %+v
    sharp_v: bool = False  # %#v
    calls_methods: bool = True

    def pad(self, text: str, *, zeros: bool = True) -> str:
        if self.minus:
            return text.ljust(self.width)
        return text.rjust(self.width, "0" if self.zero and zeros else " ")

    def sign(self, is_negative: bool) -> str:
        return "-" if is_negative else "+" if self.plus else " " if self.space else ""

    def zero_filled(self, sign: str, digits: str) -> str:
        """Zeros that fill the width stand behind the sign."""
        return digits.zfill(self.width - len(sign)) if self.zero and not self.minus else digits

    # Anything.

    def argument(self, value: Value) -> str:
        """Format one argument. nil, %T, %p and %w are handled here."""
        if is_nothing(value):
            return self.pad(_NIL) if self.letter in "Tv" else f"%!{self.letter}({_NIL})"
        if self.letter == "T":
            return self.pad(type_of(value).text[: self.precision])
        if self.letter == "p" and isinstance(value, Pointer | Mapped | Sequenced):
            return self.address(value)
        return self.mismatch(value) if self.letter in "pw" else self.value(value, is_top=True)

    def value(self, value: Value, *, is_top: bool = False) -> str:
        if is_nothing(value):
            return "interface {}(nil)" if self.sharp_v else _NIL
        method = type_of(value).methods.get("String")
        if method and self.calls_methods and not self.sharp_v and self.letter in "vsxXq":
            value = method.call(value)
        match value:
            case Mapped() | GoStruct() | Sequenced():
                return self.composite(value)
            case Pointer(target=Mapped() | GoStruct() | Sequenced()) if is_top:
                return "&" + self.value(value.target)
            case Pointer():
                return self.address(value)
        text = self.scalar(type_of(value).kind, plain(value))
        return self.mismatch(value) if text is None else text

    def mismatch(self, value: Value) -> str:
        text = replace(self, letter="v", calls_methods=False).value(value, is_top=True)
        return f"%!{self.letter}({type_of(value).text}={text})"

    # Scalars.

    def scalar(self, kind: Kind, bare: Any) -> str | None:
        match kind:
            case Kind.STRING:
                return self.string(bare)
            case Kind.BOOL if self.letter in "tv":
                return self.pad("true" if bare else "false")
            case Kind.UINT if self.sharp_v:
                return replace(self, letter="x", sharp=True).digits(bare)
            case Kind.INT | Kind.UINT:
                return self.integer(bare)
            case Kind.FLOAT if self.letter in _FLOAT_VERBS:
                return self.real(bare)
            case Kind.COMPLEX128 if self.letter in _FLOAT_VERBS:
                return f"({self.real(bare.real)}{replace(self, plus=True).real(bare.imag)}i)"
        return None

    def string(self, text: str) -> str | None:
        if self.letter in "xX":
            prefix = f"0{self.letter}" if self.sharp else ""
            digits = [f"{byte:02{self.letter}}" for byte in to_bytes(text)[: self.precision]]
            separator = f" {prefix}" if self.space else ""
            return self.pad(prefix + separator.join(digits) if digits else "")
        text = text[: self.precision]
        if self.letter == "q" or self.sharp_v:
            is_raw = self.sharp and can_backquote(text)
            return self.pad(f"`{text}`" if is_raw else quote(text, ascii_only=self.plus))
        return self.pad(text) if self.letter in "vs" else None

    def integer(self, number: int) -> str | None:
        match self.letter:
            case "c":
                return self.pad(chr(number) if is_valid_rune(number) else REPLACEMENT)
            case "q":
                return self.pad(quote_rune(number, ascii_only=self.plus))
            case "U":
                text = f"U+{number % (1 << 64):0{max(4, self.precision or 0)}X}"
                if self.sharp and is_valid_rune(number) and chr(number).isprintable():
                    text += f" '{chr(number)}'"
                return self.pad(text, zeros=False)
        return self.digits(number) if self.letter in "vdboOxX" else None

    def digits(self, number: int) -> str:
        if self.precision == 0 and number == 0:
            return self.pad("", zeros=False)
        sign = self.sign(number < 0)
        digits = format(abs(number), {"v": "d", "O": "o"}.get(self.letter, self.letter))
        if self.precision is None:
            digits = self.zero_filled(sign, digits)
        else:
            digits = digits.zfill(self.precision)
        return self.pad(sign + self.base_prefix(digits) + digits, zeros=False)

    def base_prefix(self, digits: str) -> str:
        if self.letter in "oO":
            zero = "0" if self.sharp and not digits.startswith("0") else ""
            return f"0o{zero}" if self.letter == "O" else zero
        return f"0{self.letter}" if self.sharp and self.letter in "bxX" else ""

    def real(self, number: float) -> str:
        letter = {"v": "g", "F": "f"}.get(self.letter, self.letter)
        usual = 6 if letter in "feE" else SHORTEST
        precision = usual if self.precision is None else self.precision
        text = format_float(number, letter, precision)
        if self.sharp and letter != "b":
            text = _with_point(text, letter, precision)
        sign = self.sign(math.copysign(1, number) < 0)
        return self.pad(sign + self.zero_filled(sign, text))

    # What holds other things.

    def composite(self, value: Mapped | GoStruct | Sequenced) -> str:
        match value:
            case Mapped(entries=entries):
                form = "map[%s]"
                keys = sorted_keys(value)
                parts = [f"{self.value(key)}:{self.value(entries[key])}" for key in keys]
            case GoStruct():
                form = "{%s}"
                parts = [
                    (f"{name}:" if self.plus_v or self.sharp_v else "") + self.value(part)
                    for (name, _), part in zip(value.type.fields, value.values, strict=True)
                ]
            case Sequenced():
                form = "[%s]"
                parts = [self.value(item) for item in value.items]
        if self.sharp_v:
            return value.type.text + ("(nil)" if is_nil(value) else f"{{{', '.join(parts)}}}")
        return form % " ".join(parts)

    def address(self, value: Pointer | Mapped | Sequenced) -> str:
        address = 0 if is_nil(value) else _ADDRESS
        if self.letter in "vp":
            text = replace(self, letter="x", sharp=not self.sharp).digits(address)
            return f"({value.type.text})({text})" if self.sharp_v else text
        return self.digits(address) if self.letter in "bodxX" else self.mismatch(value)


def _with_point(text: str, verb: str, precision: int) -> str:
    """The sharp flag: always a decimal point, and for %g the zeros that were left out."""
    exponents = "pP" if verb in "xX" else "eEpP"
    split = next((place for place, mark in enumerate(text) if mark in exponents), len(text))
    body, tail = text[:split], text[split:]
    wanted = (6 if precision == SHORTEST else precision) if verb in "gGx" else 0
    significant = len(body.replace(".", "").lstrip("0"))
    missing = wanted - significant
    if "." not in body:
        missing -= body == "0"
        body += "."
    return body + "0" * max(missing, 0) + tail


def sprint(values: Sequence[Value]) -> str:
    """Go's `fmt.Sprint`: a space between two operands when neither is a string."""
    text = ""
    for before, value in pairwise(["", *values]):
        text += "" if Kind.STRING in (kind_of(before), kind_of(value)) else " "
        text += verb_of(value, "v")
    return joined(text)


def sprintln(values: Sequence[Value]) -> str:
    return " ".join(verb_of(value, "v") for value in values) + "\n"


def verb_of(value: Value, verb: str) -> str:
    """One value through one verb, without flags."""
    return joined(FormatVerb(verb).argument(value))


# Floats in Go's formats: e, f, g, x, b, with the shortest digits that read back as the same number.


def format_float(number: float, verb: str, precision: int) -> str:
    """As `strconv.FormatFloat`, without the sign; `verb` is one of eEfgGxXb. `precision` may be
    SHORTEST, except for eEf. No template can get an infinite number, or NaN."""
    size = abs(number)
    match verb:
        case "x" | "X":
            text = _hexadecimal(size, precision)
            return text.upper() if verb == "X" else text
        case "b":
            return _binary(size)
        case "e" | "E" | "f":
            return f"{size:.{precision}{verb}}"
        case _:
            return _general(size, verb, precision)


def _general(size: float, verb: str, precision: int) -> str:
    if precision != SHORTEST:
        return f"{size:.{precision or 1}{verb}}"
    shortest = Decimal(repr(size)).normalize()
    exponent = shortest.adjusted()
    # So a million from JSON prints as 1e+06, and 100000 as itself.
    if -4 <= exponent < 6:
        return f"{shortest:f}"
    mark = "e" if verb == "g" else "E"
    return f"{shortest.scaleb(-exponent):f}{mark}{exponent:+03d}"


def _hexadecimal(size: float, precision: int) -> str:
    """`0x1.8p+01`: one digit before the point, at least two in the exponent."""
    if not size:
        return f"0x0{'.' + '0' * precision if precision > 0 else ''}p+00"
    fraction, exponent = math.frexp(size)
    # 1.xxx as an integer with 60 bits behind the point, which holds every digit of a float.
    mantissa, exponent = int(math.ldexp(fraction, 61)), exponent - 1
    if 0 <= precision < 15:
        unit = 1 << (60 - 4 * precision)
        mantissa = round(Fraction(mantissa, unit)) * unit
        if mantissa >> 61:
            mantissa, exponent = mantissa >> 1, exponent + 1
    digits = f"{mantissa & ((1 << 60) - 1):015x}"
    digits = (
        digits.rstrip("0") if precision == SHORTEST else digits[:precision].ljust(precision, "0")
    )
    return f"0x1{'.' if digits else ''}{digits}p{'-' if exponent < 0 else '+'}{abs(exponent):02d}"


def _binary(size: float) -> str:
    """The mantissa as an integer, and the power of two that it is multiplied by."""
    mantissa_bits, smallest = 52, -1074
    if not size:
        return f"0p{smallest}"
    exponent = max(math.frexp(size)[1] - 1 - mantissa_bits, smallest)
    mantissa = int(math.ldexp(size, -exponent))
    return f"{mantissa}p{'+' if exponent >= 0 else ''}{exponent}"


# Go's `fmt.Sprintf`: reads a format and gives each verb its argument.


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
        if kind_of(value) not in values.INTEGERS:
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
