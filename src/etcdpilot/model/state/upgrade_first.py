"""How a cluster whose release has no learners gets a new member.

etcd before 3.4 ignores the request for a learner and adds a voter. That voter counts for the quorum
before it has started. So such a cluster is upgraded first, which needs all its members.
By hand, a lost member rejoins as a voter instead, if the others are a quorum without it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial

from msgspec import Struct, field

from etcdpilot.model.advice import Act, Advice, Command, Placeholder, Remedy, Word, instruct
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.releases import OLDEST_LINE, OLDEST_TO_UPGRADE, lines_up_to
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster import ClusterSpec, Directory
from etcdpilot.model.state.membership import Membership, MemberState, quorum_risk

UPGRADE_FIRST = "The upgrade comes first, because etcd before 3.4 has no learners."
AS_VOTER = (
    "etcd before 3.4 has no learners, so it joins as a voter. The others are a quorum without it."
)
START_EMPTY = Remedy(
    instruct(
        "On its host, stop it, and rename `member` in its data directory, if that is left. Then start "
        "it with the settings that etcdctl has printed.",
        Act.STOP,
        Act.SET_ASIDE,
    )
)
NO_MEMBERS = Membership()


class UpgradeFirst(Struct, frozen=True):
    """The advice for a cluster whose oldest `release` has no learners.

    `down`: members that do not answer.
    """

    release: Version
    managed: bool
    down: tuple[str, ...] = ()
    needs_directory: bool = False
    needs_host: bool = True
    members: Membership = NO_MEMBERS
    entries: Mapping[str, MemberEntry] = field(default_factory=dict)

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

    def as_voter(self, name: Word, *, moves: bool = False) -> Remedy:
        """Register a failed member again. Empty if that is not safe, or if etcdpilot has its host.

        An upgrade of the rest would interrupt them. etcd adds a voter only if all others are up.
        """
        if self.managed or not isinstance(name, str) or name not in self.entries:
            return Remedy()
        rest = self.members.with_state(name, MemberState.ABSENT)
        then = rest.with_state(name, MemberState.DOWN).quorum
        has_failed = self.members.standing_of(name).has_failed
        if not (has_failed and rest.quorum.is_complete) or quorum_risk(rest, then, then):
            return Remedy()
        urls = (
            url
            for x in sorted(rest.voters & self.entries.keys())
            for url in self.entries[x].client_urls
        )
        own = self.entries[name]
        add = Command.shell(
            "env ETCDCTL_API=3 etcdctl --endpoints {} member add {} --peer-urls {}",
            ",".join(urls),
            own.name or Placeholder("NAME"),
            Placeholder("PEER-URL") if moves else ",".join(own.peer_urls),
            remark="# with your options for TLS and login",
        ).doing(Act.ADD_VOTER, on=[name])
        return Remedy(Command("member remove {}", name), add, AS_VOTER)

    def upgrade(self) -> tuple[str | Command, ...]:
        """The lines that lead to etcd 3.4."""
        lines = lines_up_to(self.release, OLDEST_LINE)
        if not self.managed:
            return (
                instruct(
                    f"    Upgrade etcd to {', then to '.join(lines)}, one member at a time.",
                    Act.UPGRADE,
                    release=OLDEST_LINE,
                ),
            )
        ours = Command("upgrade 3.4").plus("--etcd-dir DIR" if self.needs_directory else "")
        if self.release.line >= OLDEST_TO_UPGRADE:
            return (ours,)
        by_hand = lines_up_to(self.release, OLDEST_TO_UPGRADE)
        return (
            instruct(
                f"    Upgrade etcd by hand to {', then to '.join(by_hand)}, one member at a time.",
                Act.UPGRADE,
                release=OLDEST_TO_UPGRADE,
            ),
            "    Write that release into the cluster file, as etcd.version.",
            ours,
        )

    def corrected(self, advice: Advice) -> Advice:
        """The advice, with these steps in place of each command that adds a member."""
        if not any(map(adds_member, Remedy(advice).commands)):
            return advice
        has_own_steps = any(each.act is Act.SET_ASIDE for each in Remedy(advice).actions)
        advice = Remedy(advice).expanding(partial(self._rejoin_for, has_own_steps=has_own_steps))
        if not any(map(adds_member, advice.commands)):
            return advice
        return Remedy(advice.expanding(self._steps_for), UPGRADE_FIRST)

    def _rejoin_for(self, command: Command, *, has_own_steps: bool) -> Remedy | None:
        if command.verb != "member replace" or not command.arguments:
            return None
        name, *host = command.arguments
        steps = self.as_voter(name, moves=bool(host))
        return Remedy(steps, None if has_own_steps else START_EMPTY.on(name)) if steps else None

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
