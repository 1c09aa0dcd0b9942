"""How a cluster whose release has no learners gets a new member.

etcd before 3.4 ignores the request for a learner and adds a voter. That voter counts for the quorum
before it has started. So such a cluster is upgraded first, which needs all its members.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Advice
from etcdpilot.model.cluster import ClusterSpec, Directory
from etcdpilot.model.releases import OLDEST_TO_UPGRADE
from etcdpilot.model.versions import Version

UPGRADE_FIRST = "The upgrade comes first, because etcd before 3.4 has no learners."
# A suggested command that adds a member, with the punctuation around it.
JOINING = re.compile(r"\s*`?etcdpilot member (?:add|replace) (?P<name>[^\s`]+)[^`\n]*(?:`\.?)?")


@dataclass(frozen=True, slots=True)
class UpgradeFirst:
    """The advice for a cluster whose oldest `release` has no learners.

    `down`: members that do not answer. `options`: the words that select the cluster.
    """

    release: Version
    managed: bool
    down: tuple[str, ...] = ()
    needs_directory: bool = False
    needs_host: bool = True
    options: str = ""

    @classmethod
    def of(cls, wanted: ClusterSpec, release: Version, down: tuple[str, ...] = ()) -> UpgradeFirst:
        named = isinstance(wanted.source, Directory)
        return cls(release, wanted.has_hosts, down, named, wanted.abilities.needs_host)

    def steps(self, joining: Iterable[str], leaving: Iterable[str] = ()) -> str:
        """One line for each thing to do. Members that are down leave before the upgrade."""
        gone = dict.fromkeys((*leaving, *self.down))
        host = " HOST" if self.needs_host else ""
        return "\n".join(
            (
                *(self._command(f"member remove {name}") for name in gone),
                *self.upgrade(),
                *(
                    self._command(f"member add {name}{host}")
                    for name in gone | dict.fromkeys(joining)
                ),
            )
        )

    def upgrade(self) -> tuple[str, ...]:
        """The lines that lead to etcd 3.4."""
        lines = [f"3.{minor}" for minor in range(self.release.minor + 1, 5)]
        if not self.managed:
            return (f"    Upgrade etcd to {', then to '.join(lines)}, one member at a time.",)
        ours = self._command(
            "upgrade 3.4 --etcd-dir DIR" if self.needs_directory else "upgrade 3.4"
        )
        if self.release.line >= OLDEST_TO_UPGRADE:
            return (ours,)
        return (
            f"    Upgrade etcd by hand to {', then to '.join(lines[:-1])}, one member at a time.",
            "    Write that release into the cluster file, as etcd.version.",
            ours,
        )

    def corrected(self, advice: str) -> str:
        """The advice, with these steps in place of each command that adds a member."""

        def instead(command: re.Match[str]) -> str:
            name = command["name"]
            leaving = (name,) if "member replace" in command[0] else ()
            return f"\n{self.steps((name,), leaving)}"

        text, found = JOINING.subn(instead, advice)
        if not found or UPGRADE_FIRST in advice:
            return advice
        return f"{text}\n{UPGRADE_FIRST}"

    def _command(self, words: str) -> str:
        return f"    etcdpilot {words} {self.options}".rstrip()


def workable(advice: Advice, first: UpgradeFirst | None) -> Advice:
    """The advice as it works for this cluster. `first` is None if it has learners."""
    return first.corrected(str(advice)) if first else advice
