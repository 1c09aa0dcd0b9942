"""Collects the problems and warnings of a cluster file."""

import difflib
from collections.abc import Iterable
from dataclasses import dataclass, field

from etcdpilot.files.misplaced_secrets import is_secret

Path = tuple[str | int, ...]


@dataclass(slots=True)
class Report:
    """The problems and warnings that were found, so that all can be reported together."""

    problems: list[tuple[Path, str]] = field(default_factory=list)
    unread: list[Path] = field(default_factory=list)  # paths of values that could not be read
    warnings: list[tuple[Path, str]] = field(default_factory=list)
    skips_options: bool = False  # those that etcd does not know are left out, and are no problem

    def unreadable(self, path: Path, what: str) -> None:
        self.unread.append(path)
        self.problems.append((path, what))

    def error(self, path: Path, what: str) -> None:
        """Add a problem. Ignored if the value could not be read, because then only a placeholder
        was checked."""
        known = any(
            path[: len(place)] == place or place[: len(path)] == path for place in self.unread
        )
        if not known and (path, what) not in self.problems:
            self.problems.append((path, what))

    def warn(self, path: Path, what: str) -> None:
        if (path, what) not in self.warnings:
            self.warnings.append((path, what))


def path_text(path: Path) -> str:
    """A path as text, such as `members[2].host`. Characters that cannot be printed are escaped."""
    text = ""
    for part in path:
        if isinstance(part, int):
            text += f"[{part}]"
        elif is_secret(part):
            text += "[a secret]"
        else:
            plain = part if part.isprintable() and part.isascii() else ascii(part)[1:-1]
            text += ("." if text else "") + (plain if len(plain) <= 60 else plain[:57] + "...")
    return text


def did_you_mean(word: str, known: Iterable[str]) -> str:
    """` Did you mean host-keys?`, to append to a sentence. Empty if no known word is similar."""
    near = difflib.get_close_matches(word.lower().replace("_", "-"), list(known), n=1, cutoff=0.7)
    return f" Did you mean {near[0]}?" if near else ""
