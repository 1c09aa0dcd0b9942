"""Numbers in a template. One constant can be used as int, uint, float and complex if it fits."""

import math
import re

from etcdpilot.libs.gotemplate.nodes import NumberNode
from etcdpilot.libs.gotemplate.string_literals import BadLiteral, quote, unquote_rune

_HEX = "[0-9a-f]+(_[0-9a-f]+)*"
_HEX_FLOAT = re.compile(rf"[+-]?0x(_?{_HEX})?(\.({_HEX})?)?p[+-]?\d+(_\d+)*", re.IGNORECASE)
_OLD_OCTAL = re.compile(r"^[+-]?0(?=[0-9_])")  # apart from 0755, Python writes integers as Go does


def character_constant(position: int, text: str) -> NumberNode:
    """`'x'`, quotes included; raises BadLiteral."""
    rune = unquote_rune(text)
    return NumberNode(position, text, rune, rune, float(rune))


def complex_constant(position: int, text: str) -> NumberNode:
    """`1+2i`; raises BadLiteral."""
    split = max(text.rfind("+"), text.rfind("-"))
    if split > 1 and text[split - 1] in "eEpP":
        split = max(text.rfind("+", 0, split), text.rfind("-", 0, split))
    real, imaginary = parse_float(text[:split]), parse_float(text[split:-1])
    if real is None or imaginary is None:
        raise BadLiteral("syntax error scanning complex number")
    return _simplified(position, text, complex(real, imaginary))


def number_constant(position: int, text: str) -> NumberNode:
    """Any other number; raises BadLiteral."""
    if text.endswith("i") and (imaginary := parse_float(text[:-1])) is not None:
        return _simplified(position, text, complex(0, imaginary))
    number = _parse_integer(text)
    if number is not None:
        # A sign makes it no unsigned number, but for zero, which may be written -0.
        unsigned = number if number == 0 or text[0] not in "+-" else None
        return NumberNode(position, text, _signed(number), unsigned, float(number))
    real = parse_float(text)
    if real is None:
        raise BadLiteral(f"illegal number syntax: {quote(text)}")
    if not any(mark in text for mark in ".eEpP"):
        raise BadLiteral(f"integer overflow: {quote(text)}")
    return NumberNode(position, text, _signed(real), _unsigned(real), real)


def _parse_integer(text: str) -> int | None:
    """Go's integer with a base prefix and underscores, if it fits 64 bits."""
    try:
        number = int(_OLD_OCTAL.sub(r"\g<0>o", text), 0)
    except ValueError:
        return None
    fits = -(1 << 63) <= number < (1 << 63 if text[0] in "+-" else 1 << 64)
    return number if fits else None


def parse_float(text: str) -> float | None:
    """A float as Go's `strconv.ParseFloat` reads it; None if it is not a number, or too large."""
    try:
        number = float.fromhex(text.replace("_", "")) if _HEX_FLOAT.fullmatch(text) else float(text)
    except ValueError, OverflowError:
        return None
    return None if math.isinf(number) else number


def _simplified(position: int, text: str, number: complex) -> NumberNode:
    if number.imag:
        return NumberNode(position, text, complex=number)
    return NumberNode(
        position, text, _signed(number.real), _unsigned(number.real), number.real, number
    )


def _signed(real: float) -> int | None:
    return int(real) if -(2.0**63) <= real < 2.0**63 and real == int(real) else None


def _unsigned(real: float) -> int | None:
    return int(real) if 0 <= real < 2.0**64 and real == int(real) else None
