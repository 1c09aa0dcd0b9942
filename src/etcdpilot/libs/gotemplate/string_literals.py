r"""Go's string literals: written as `strconv.Quote` does, read as `strconv.Unquote` does."""

import re

from etcdpilot.libs.gotemplate.values import from_bytes

_SHORT = {"\a": r"\a", "\b": r"\b", "\f": r"\f", "\n": r"\n", "\r": r"\r", "\t": r"\t", "\v": r"\v"}
# One character of a literal. Python has the same escapes. A wrong one gives a lone backslash.
_CHARACTER = re.compile(
    r"(?P<byte>\\x[0-9a-fA-F]{2}|\\[0-3][0-7]{2})"
    r"|\\(?P<rune>u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8})"
    r"""|\\[abfnrtv\\'"]|."""
)
MAX_RUNE = 0x10FFFF
REPLACEMENT = "\ufffd"


class BadLiteral(ValueError):
    """Text that is not a Go literal. The message is Go's."""

    def __init__(self, message: str = "invalid syntax") -> None:
        super().__init__(message)


def is_escaped_byte(character: str) -> bool:
    """Whether the character represents a byte that is not UTF-8."""
    return "\udc80" <= character <= "\udcff"


def quote(text: str, *, ascii_only: bool = False) -> str:
    return '"' + "".join(_escaped(character, '"', ascii_only) for character in text) + '"'


def quote_rune(rune: int, *, ascii_only: bool = False) -> str:
    character = chr(rune) if is_valid_rune(rune) else REPLACEMENT
    return "'" + _escaped(character, "'", ascii_only) + "'"


def is_valid_rune(rune: int) -> bool:
    return 0 <= rune < 0xD800 or 0xE000 <= rune <= MAX_RUNE


def can_backquote(text: str) -> bool:
    """Whether it can be written between back quotes, on one line, without losing anything."""
    return not any(
        is_escaped_byte(character)
        or character in "`\x7f\ufeff"
        or (character < " " and character != "\t")
        for character in text
    )


def _escaped(character: str, mark: str, ascii_only: bool) -> str:
    if character in (mark, "\\"):
        return "\\" + character
    if is_escaped_byte(character):
        return f"\\x{ord(character) - 0xDC00:02x}"
    if character.isprintable() and not (ascii_only and character >= "\x80"):
        return character
    return _SHORT.get(character) or _numeric_escape(ord(character))


def _numeric_escape(rune: int) -> str:
    if rune < 0x20 or rune == 0x7F:
        return f"\\x{rune:02x}"
    return f"\\u{rune:04x}" if rune < 0x10000 else f"\\U{rune:08x}"


def unquote(literal: str) -> str:
    """The value of a string literal in double or back quotes. Raises BadLiteral."""
    mark, body = literal[0], literal[1:-1]
    if mark == "`":
        return body.replace("\r", "")
    out = bytearray()
    for character in _CHARACTER.finditer(body):
        rune = _rune(character, mark)
        out += bytes([rune]) if character["byte"] else chr(rune).encode()
    return from_bytes(bytes(out))


def unquote_rune(literal: str) -> int:
    """The value of a literal in single quotes. Raises BadLiteral."""
    first, *others = _CHARACTER.finditer(literal, 1)
    rune = _rune(first, "'")
    if len(others) != 1:  # the closing quote
        raise BadLiteral(f"malformed character constant: {literal}")
    return rune


def _rune(character: re.Match[str], mark: str) -> int:
    written = character[0]
    other_mark = '"' if mark == "'" else "'"
    if written in (mark, "\\", "\\" + other_mark):
        raise BadLiteral
    if character["rune"] and not is_valid_rune(int(written[2:], 16)):
        raise BadLiteral
    if len(written) == 1:
        return ord(REPLACEMENT if is_escaped_byte(written) else written)
    return ord(written.encode().decode("unicode_escape"))
