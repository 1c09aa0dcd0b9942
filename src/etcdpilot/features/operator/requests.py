"""What people can ask the operator to plan. A request is written like the command."""

from __future__ import annotations

import re

from etcdpilot.libs.values import dataclass
from etcdpilot.model.errors import SpecError
from etcdpilot.model.reports.survivors import RECOVER_QUORUM

RESTORE, DESTROY = "restore", "destroy"
OPTIONS = {
    RESTORE: ("--lost", "--keep-revisions", "--of-another-cluster"),
    RECOVER_QUORUM: ("--lost", "--member", "--keep-revisions", "--accept-data-loss"),
    DESTROY: ("--gone",),
}
NAME_MEMBERS = ("--lost", "--member", "--gone")
BACKUP = re.compile(r"([A-Za-z0-9][\w.-]*/)?[A-Za-z0-9][\w.-]*", re.ASCII)  # never a path


@dataclass(frozen=True, slots=True)
class OperatorRequest:
    """`options`: names with their values, which are empty for flags."""

    verb: str
    backup: str = ""
    options: tuple[tuple[str, str], ...] = ()

    def values(self, option: str) -> tuple[str, ...]:
        return tuple(value for name, value in self.options if name == option)

    def has(self, flag: str) -> bool:
        return bool(self.values(flag))

    @property
    def text(self) -> str:
        words = (self.verb, self.backup, *(word for pair in self.options for word in pair))
        return " ".join(filter(None, words))


def read_request(text: str) -> OperatorRequest:
    """What follows `#` is a remark, which makes a request different from the one before."""
    words = text.partition("#")[0].replace("=", " ").split()
    verb = next((each for each in OPTIONS if words[: len(each.split())] == each.split()), None)
    if verb is None:
        raise wrong(
            text, "The operator plans: restore NAME, restore latest, recover quorum, destroy."
        )
    del words[: len(verb.split())]
    backup = words.pop(0) if verb == RESTORE and words else ""
    if verb == RESTORE and not BACKUP.fullmatch(backup):
        raise wrong(text, "Name a backup in the store after restore, or write latest.")
    options = []
    while words:
        name = words.pop(0)
        if name not in OPTIONS[verb]:
            raise wrong(text, f"{name[:40]!r} is not one of: {', '.join(OPTIONS[verb])}.")
        if name in NAME_MEMBERS and not words:
            raise wrong(text, f"Name a member after {name}.")
        options.append((name, words.pop(0) if name in NAME_MEMBERS else ""))
    return OperatorRequest(verb, backup, tuple(options))


def wrong(text: str, remedy: str) -> SpecError:
    return SpecError(f"The request {text[:80]!r} cannot be read.", remedy=remedy)
