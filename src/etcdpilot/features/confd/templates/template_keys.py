"""The keys that a template sees: an immutable tree, asked the way confd's store is asked, quirks
included."""

import posixpath
import re
from bisect import bisect_left
from collections.abc import Iterator, Mapping
from functools import lru_cache

from msgspec import Struct

from etcdpilot.libs.gotemplate.template_errors import FunctionError
from etcdpilot.libs.gotemplate.values import from_bytes, to_bytes

_WILDCARDS = {"*": "[^/]*", "?": "[^/]"}
_IN_CLASS = r"(?:\\.|[^-\]\\])"
_RANGE = re.compile(f"(?P<low>{_IN_CLASS})(?:-{_IN_CLASS})?", re.DOTALL)
_PART = re.compile(rf"\[(?P<negation>\^?+)(?P<ranges>(?:{_RANGE.pattern})+)\]|\\.|.", re.DOTALL)


class KeyTree:
    """Keys begin with a slash and stand without their prefix; values are text, other bytes as
    surrogate escapes."""

    __slots__ = ("entries", "keys")

    def __init__(self, entries: Mapping[str, str]) -> None:
        self.entries = dict(entries)
        self.keys = sorted(self.entries, key=to_bytes)

    def matching(self, pattern: str) -> list[str]:
        """The keys that a glob matches, in order; raises FunctionError for a bad one, if there is
        any key to match."""
        if not self.keys:
            return []
        compiled = glob(pattern)
        return [key for key in self._from(compiled.literal) if compiled.pattern.fullmatch(key)]

    def _from(self, prefix: str) -> Iterator[str]:
        place = bisect_left(self.keys, to_bytes(prefix), key=to_bytes)
        while place < len(self.keys) and self.keys[place].startswith(prefix):
            yield self.keys[place]
            place += 1

    def children(self, path: str) -> list[str]:
        """What lies right below a path; a key at the path itself is listed too, and "/" lists only
        keys of the top."""
        wanted = _terms(path)
        names = {base(key) for key in (path,) if key in self.entries}
        for key in self.keys:
            if key != path and _terms(dir_(key))[: len(wanted)] == wanted:
                names.add(key.removeprefix(path).removeprefix("/").partition("/")[0])
        return sorted(names, key=to_bytes)

    def directories(self, path: str) -> list[str]:
        """Those children that have children; of "/" none, as in confd."""
        wanted = _terms(path)
        folders = (_terms(dir_(key)) for key in self._from(path))
        below = (terms[len(wanted) :] for terms in folders if terms[: len(wanted)] == wanted)
        return sorted({terms[0] for terms in below if terms}, key=to_bytes)


def tree_of(entries: Mapping[bytes, bytes], prefix: str) -> KeyTree:
    """Keys and values as etcd holds them, the keys without the prefix and with a leading slash."""
    cut = len(prefix) if prefix != "/" else 0
    keys = (clean("/" + from_bytes(key)[cut:]) for key in entries)
    return KeyTree(dict(zip(keys, map(from_bytes, entries.values()), strict=True)))


def _terms(path: str) -> list[str]:
    return clean(path).split("/")


# Go's `path`: base, dir, clean and match, where Python's own differ.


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
