"""For which releases of etcd a text is checked, and how a finding names them."""

from collections.abc import Callable

from etcdpilot.model.etcd.releases import RECOMMENDED
from etcdpilot.model.etcd.versions import Version

Releases = tuple[Version, ...]

# One release of every line: what a line takes hardly changes within it.
EVERY_LINE: Releases = tuple(RECOMMENDED[line] for line in sorted(RECOMMENDED))


def failing(releases: Releases, works: Callable[[Version], bool]) -> Releases:
    return tuple(release for release in releases if not works(release))


def named(some: Releases, releases: Releases) -> str:
    """`3.6 and newer`, `3.4`; empty if it is all of them and there are several."""
    if some == releases and len(releases) > 1:
        return ""
    if len(releases) == 1:
        return str(releases[0])
    lines = [f"{each.major}.{each.minor}" for each in some]
    if len(some) > 1 and some[-1] == EVERY_LINE[-1] and some == releases[-len(some) :]:
        return f"{lines[0]} and newer"
    if some == releases[: len(some)] and len(some) > 1:
        return f"{lines[-1]} and older"
    return ", ".join(lines)
