"""Floats in Go's formats: e, f, g, x, b, with the shortest digits that read back as the same
number."""

import math
from decimal import Decimal
from fractions import Fraction

SHORTEST = -1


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
