"""How a cluster gets a new member or another release: by our command, or by other steps.

Whoever advises `member add`, `member replace` or `upgrade` asks `MemberWays`, so no rule and no
planner has to know the manager of the members, or their release.

etcd before 3.4 ignores the request for a learner and adds a voter. That voter counts for the quorum
before it has started. So such a cluster is upgraded first, which needs all its members.
By hand, a lost member rejoins as a voter instead, if the others are a quorum without it.
"""

from collections.abc import Iterable, Mapping

from msgspec import Struct, field

from etcdpilot.model.advice import Act, Advice, Command, Placeholder, Remedy, Word, instruct
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.releases import OLDEST_LINE, OLDEST_TO_UPGRADE, lines_up_to
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.facts import Ailment, Fix
from etcdpilot.model.spec.cluster_spec import ClusterSpec, Directory
from etcdpilot.model.spec.managers import Manager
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
            *(Command("member add {}", name).plus(host) for name in names),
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

    def steps_for(self, command: Command) -> Remedy | None:
        """Return what takes the place of a command that adds a member. None for any other."""
        name, host = command.arguments[:1], command.arguments[1:]
        if command.verb == "member add":
            return Remedy(self.steps(name), UPGRADE_FIRST)
        if command.verb != "member replace":
            return None
        if rejoin := self.as_voter(name[0], moves=bool(host)):
            return Remedy(rejoin, START_EMPTY.on(*name))
        return Remedy(self.steps(name, name), UPGRADE_FIRST)


class MemberWays(Struct, frozen=True):
    """Gives the advice that works for one cluster. `first` is None if its release has learners."""

    manager: Manager
    first: UpgradeFirst | None = None

    def steps_for(self, command: Command) -> Remedy | None:
        """Return what takes the place of a command of etcdpilot. None if it works as it is."""
        steps = self.manager.steps_for(command)
        return self.first.steps_for(command) if self.first and not steps else steps

    def to(self, command: Command) -> Remedy:
        """Return the lines that do what this command is for."""
        return self.steps_for(command) or Remedy(self.manager.as_typed(command))

    def after(self, text: str, command: Command) -> Remedy:
        """Return the text with the command on the same line, or else with the steps below it."""
        if steps := self.steps_for(command):
            return Remedy(text, steps)
        return text + " " + self.manager.as_typed(command)

    def fix(self, ailment: Ailment, purpose: str) -> Fix:
        """State a fault for a finding, with the way to its cure."""
        return Fix(self.after(purpose + ":", ailment.command), ailment=ailment)

    def from_catalog(self, todo: Advice) -> Remedy:
        """Return the advice for an entry of the catalogue, which is written for any cluster."""
        return Remedy(todo).expanding(self.steps_for).replacing(self.manager.as_typed)
