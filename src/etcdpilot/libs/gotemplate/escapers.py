"""The functions html, js and urlquery, which escape text. Nothing is escaped unless a template
calls them."""

from collections.abc import Sequence
from urllib.parse import quote_plus

from etcdpilot.libs.gotemplate.fmt import sprint
from etcdpilot.libs.gotemplate.string_literals import is_escaped_byte
from etcdpilot.libs.gotemplate.values import NO_VALUE, Value, indirect, to_bytes

_HTML = str.maketrans(
    {"\0": "\ufffd", '"': "&#34;", "'": "&#39;", "&": "&amp;", "<": "&lt;", ">": "&gt;"}
)


def html(*values: Value) -> str:
    return _text(values).translate(_HTML)


def js(*values: Value) -> str:
    return "".join(_js(character) for character in _text(values))


def _js(character: str) -> str:
    if character in "\\'\"":
        return "\\" + character
    if character < " " or character in "<>&=":
        return f"\\u00{ord(character):02X}"
    if character < "\x80" or is_escaped_byte(character) or character.isprintable():
        return character
    return f"\\u{ord(character):04X}"


def urlquery(*values: Value) -> str:
    return quote_plus(to_bytes(_text(values)))


def _text(values: Sequence[Value]) -> str:
    return sprint([printable(value) for value in values])


def printable(value: Value) -> Value:
    """The value to print: the target of a pointer, or Go's text for a missing value."""
    return NO_VALUE.value if value is NO_VALUE or value is None else indirect(value)
