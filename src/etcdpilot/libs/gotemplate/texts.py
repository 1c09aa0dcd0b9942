"""Go's string functions that differ from those of Python."""

from collections.abc import Callable

from etcdpilot.libs.gotemplate.string_literals import REPLACEMENT, is_escaped_byte


def upper(text: str) -> str:
    return _mapped(text, str.upper)


def lower(text: str) -> str:
    return _mapped(text, str.lower)


def _mapped(text: str, change: Callable[[str], str]) -> str:
    """Convert each character separately. In Go, one character never becomes two, and a byte that is
    not UTF-8 becomes U+FFFD."""
    if text.isascii():
        return change(text)
    return "".join(
        REPLACEMENT if is_escaped_byte(one) else _single(one, change(one)) for one in text
    )


def _single(one: str, changed: str) -> str:
    return changed if len(changed) == 1 else one
