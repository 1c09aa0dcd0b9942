"""Go's `path`: base, dir, clean and match, where Python's own differ."""

import posixpath
import re
from functools import lru_cache

from msgspec import Struct

from etcdpilot.libs.gotemplate.errors import FunctionError

_WILDCARDS = {"*": "[^/]*", "?": "[^/]"}
_IN_CLASS = r"(?:\\.|[^-\]\\])"
_RANGE = re.compile(f"(?P<low>{_IN_CLASS})(?:-{_IN_CLASS})?", re.DOTALL)
_PART = re.compile(rf"\[(?P<negation>\^?+)(?P<ranges>(?:{_RANGE.pattern})+)\]|\\.|.", re.DOTALL)


def clean(path: str) -> str:
    cleaned = posixpath.normpath(path)
    # POSIX gives two leading slashes a meaning of their own; Go does not.
    return cleaned[1:] if cleaned.startswith("//") else cleaned


def base(path: str) -> str:
    if not path:
        return "."
    stripped = path.rstrip("/")
    return stripped.rpartition("/")[2] if stripped else "/"


def dir_(path: str) -> str:
    return clean(path[: path.rfind("/") + 1])


class Glob(Struct, frozen=True):
    """`literal` is what every match begins with: keys that do not need not be looked at."""

    literal: str
    pattern: re.Pattern[str]


@lru_cache(maxsize=1024)
def glob(text: str) -> Glob:
    """`*` and `?` stop at a slash, `[a-z]` and `[^a]` are classes, a backslash takes the next as it
    is. Raises FunctionError for a pattern that Go calls bad."""
    literal = re.split(r"[*?\[\\]", text)[0]
    return Glob(literal, re.compile(_PART.sub(_translate, text), re.DOTALL))


def _translate(part: re.Match[str]) -> str:
    if part[0] in ("[", "\\"):  # an empty or unclosed class, or a backslash at the end
        raise FunctionError("syntax error in pattern")
    if not part["ranges"]:
        return _WILDCARDS.get(part[0]) or re.escape(part[0][-1])
    inside = ""
    for each in _RANGE.finditer(part["ranges"]):
        low, high = each["low"][-1], each[0][-1]
        if low <= high:  # a range that runs backwards matches nothing
            inside += f"{re.escape(low)}-{re.escape(high)}"
    if not inside:
        return "." if part["negation"] else "(?!)"
    # Unlike * and ?, a class may match a slash.
    return f"[{part['negation']}{inside}]"
