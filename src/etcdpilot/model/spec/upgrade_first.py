"""How a cluster whose release has no learners gets a new member.

etcd before 3.4 ignores the request for a learner and adds a voter. That voter counts for the quorum
before it has started. So such a cluster is upgraded first, which needs all its members.
"""

from __future__ import annotations

from collections.abc import Iterable

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Advice, Command, Remedy, Word
from etcdpilot.model.etcd.releases import OLDEST_LINE, OLDEST_TO_UPGRADE, lines_up_to
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster import ClusterSpec, Directory

UPGRADE_FIRST = "The upgrade comes first, because etcd before 3.4 has no learners."


@dataclass(frozen=True, slots=True)
class UpgradeFirst:
    """The advice for a cluster whose oldest `release` has no learners.

    `down`: members that do not answer.
    """

    release: Version
    managed: bool
    down: tuple[str, ...] = ()
    needs_directory: bool = False
    needs_host: bool = True

    @classmethod
    def of(cls, wanted: ClusterSpec, release: Version, down: tuple[str, ...] = ()) -> UpgradeFirst:
        named = isinstance(wanted.source, Directory)
        return cls(release, wanted.has_hosts, down, named, wanted.abilities.needs_host)

    def steps(self, joining: Iterable[Word], leaving: Iterable[Word] = ()) -> Remedy:
        """One line for each thing to do. Members that are down leave before the upgrade."""
        gone = dict.fromkeys((*leaving, *self.down))
        host = "HOST" if self.needs_host else ""
        names = gone | dict.fromkeys(joining)
        return Remedy(
            *(Command("member remove {}", name) for name in gone),
            *self.upgrade(),
            *(Command("member add {}", name, final=True).plus(host) for name in names),
        )

    def upgrade(self) -> tuple[str | Command, ...]:
        """The lines that lead to etcd 3.4."""
        lines = lines_up_to(self.release, OLDEST_LINE)
        if not self.managed:
            return (f"    Upgrade etcd to {', then to '.join(lines)}, one member at a time.",)
        ours = Command("upgrade 3.4").plus("--etcd-dir DIR" if self.needs_directory else "")
        if self.release.line >= OLDEST_TO_UPGRADE:
            return (ours,)
        by_hand = lines_up_to(self.release, OLDEST_TO_UPGRADE)
        return (
            f"    Upgrade etcd by hand to {', then to '.join(by_hand)}, one member at a time.",
            "    Write that release into the cluster file, as etcd.version.",
            ours,
        )

    def corrected(self, advice: Advice) -> Advice:
        """The advice, with these steps in place of each command that adds a member."""
        if not any(map(adds_member, Remedy(advice).commands)):
            return advice
        return Remedy(Remedy(advice).expanding(self._steps_for), UPGRADE_FIRST)

    def _steps_for(self, command: Command) -> Remedy | None:
        if not adds_member(command):
            return None
        name = command.arguments[:1]
        return self.steps(name, name if command.verb == "member replace" else ())


def adds_member(command: Command) -> bool:
    return command.verb in ("member add", "member replace") and not command.final


def workable(advice: Advice, first: UpgradeFirst | None) -> Advice:
    """The advice as it works for this cluster. `first` is None if it has learners."""
    return first.corrected(advice) if first else advice
