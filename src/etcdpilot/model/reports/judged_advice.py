"""Judges printed steps in their order, by the rules that judge the steps of a plan.

A person who follows advice passes no check, and may go on after a command was refused. So:

- What only interrupts the cluster is printed after what must happen first. It is not withheld,
  because the restart of a working member may be the cure for the one that is down.
- What would cost the quorum for good, or the only copy of a write, is withheld.
- What remains is printed with its costs, and what cannot be judged with its condition.
"""

from collections.abc import Iterator, Mapping, Sequence
from copy import replace

from msgspec import Struct, field

from etcdpilot.model.advice import (
    SOME_MEMBER,
    Act,
    Advice,
    Command,
    HandAction,
    Part,
    Remedy,
    actions_in,
    conditions_of,
)
from etcdpilot.model.etcd.v2_api import (
    COST_OF_DEFAULT,
    COST_OF_REMOVAL,
    REMOVED,
    loses_v2,
    serves_v2,
)
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.reports.copies import NO_COPIES, Copies, DataCopy, not_compared
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.membership import (
    PAUSE,
    Membership,
    MemberState,
    QuorumRisk,
    pauses_at_any_restart,
    quorum_risk,
)

Line = tuple[Part, ...]
# These check themselves, but the steps by hand around them depend on what they do.
OWN_ACTS = {"member remove": Act.REMOVE, "member replace": Act.REMOVE, "backup save": Act.COPY}
LOOK_AGAIN = "Then check again: " + Command("doctor")
READ_ALL_HOSTS = Remedy(
    "A member whose host was not read may fail to start again. Check all hosts:",
    Command("doctor --host HOST…", selects=False),
    "If that finds no error, go on with the following.",
)
COMPARE = Remedy(
    "Keep its data. This compares the members, and asks which to keep:", Command("repair")
)


class AdvisedCluster(Struct, frozen=True):
    """What is known of the cluster in which advice will be followed."""

    members: Membership
    aliases: Mapping[str, str] = field(default_factory=dict)  # by ID, pod, or name in its files
    copies: Copies = NO_COPIES  # judged ones
    unwritten: frozenset[str] = frozenset()  # members that have acknowledged no write
    # Each with what to do instead. Signs show that the others may lack its writes:
    only_copies: Mapping[str, Advice] = field(default_factory=dict)
    # Its data would not survive a stop:
    fragile: Mapping[str, Advice] = field(default_factory=dict)
    # It works, but would not start again:
    unstartable: Mapping[str, Advice] = field(default_factory=dict)
    unread: frozenset[str] = frozenset()  # its host was not read, although those of others were
    releases: Mapping[str, Version] = field(default_factory=dict)
    options: Mapping[str, Mapping[str, str]] = field(default_factory=dict)

    def name_of(self, word: str) -> str:
        return word if word in self.members.names else self.aliases.get(word, word)

    def copy_of(self, name: str) -> DataCopy | None:
        return next((each for each in self.copies if self.name_of(each.name) == name), None)


class UnsafeAdvice(Exception):
    def __init__(self, *instead: Advice | Command) -> None:
        self.instead = Remedy(*instead)


def judged_advice(advice: Advice, cluster: AdvisedCluster, about: Sequence[str] = ()) -> Advice:
    """Return the advice as it may be printed. `about`: the members of actions that name none.

    Its edits stay: `repair` makes a plan of them.
    """
    remedy = Remedy(advice).on(*about)
    removed = (x.members for x in actions_of(remedy.parts, cluster) if x.act is Act.REMOVE)
    if not remedy.actions and all(map(cluster.only_copies.keys().isdisjoint, removed)):
        return advice
    ways = []
    for lines in alternatives(remedy):
        try:
            ways.append(Rehearsal(cluster, has_edits=bool(remedy.edits)).annotated(lines))
        except UnsafeAdvice as unsafe:
            ways.append(Remedy(lines[0] if is_choice(lines[0]) else None, unsafe.instead))
    return Remedy(*ways, edits=remedy.edits).checked()


def is_choice(line: Line) -> bool:
    return any(each.act is Act.KEEP for each in Remedy(line).actions)


def alternatives(remedy: Remedy) -> list[list[Line]]:
    """Split the advice into ways that each begin with the cluster as it is."""
    ways: list[list[Line]] = []
    for line in filter(None, remedy.lines()):
        if not ways or is_choice(line):
            ways.append([])
        ways[-1].append(line)
    return ways


def actions_of(line: Line, cluster: AdvisedCluster) -> Iterator[HandAction]:
    for part in line:
        actions = actions_in(part)
        if isinstance(part, Command) and (act := OWN_ACTS.get(part.verb)):
            names = tuple(each for each in part.arguments[:1] if isinstance(each, str))
            actions = (HandAction(act, names),) if names or act is Act.COPY else ()
        for action in actions:
            yield replace(action, members=tuple(map(cluster.name_of, action.members)))


def start_of_step(lines: Sequence[Line], number: int) -> int:
    """Go back to the sentence that introduces this line."""
    while number and (str(lines[number][0])[0] == " " or str(lines[number - 1][-1])[-1] == ":"):
        number -= 1
    return max(number, int(is_choice(lines[0])))


class Rehearsal:
    """Follows one way through advice. Its methods yield what must come before an action."""

    def __init__(self, cluster: AdvisedCluster, *, has_edits: bool) -> None:
        self.cluster, self.members = cluster, cluster.members
        self.later: list[HandAction] = []
        self.costs: list[str] = []
        self.stopped: set[str] = set()
        self.is_rebuild = False  # the reader gives up the cluster as it is, as in a restore
        self.may_save_data = has_edits  # an edit may lead a member back to its data

    def annotated(self, lines: Sequence[Line]) -> Remedy:
        placed = [(at, x) for at, line in enumerate(lines) for x in actions_of(line, self.cluster)]
        first: dict[Advice, int] = {}
        for done, (number, action) in enumerate(placed, 1):
            self.later = [each for _, each in placed[done:]]
            for task in self.take(action):
                first.setdefault(task, start_of_step(lines, number))
        printed: list[Advice | Line] = list(lines)
        for task, number in reversed(first.items()):
            printed.insert(number, task)
        return Remedy(*printed, *dict.fromkeys(self.costs))

    def take(self, action: HandAction) -> Iterator[Advice]:
        act, names = action.act, [each for each in action.members if each != SOME_MEMBER]
        if act is Act.KEEP:
            self.is_rebuild = True
        elif act is Act.COPY:
            self.may_save_data = True
        elif act is Act.STOP_ALL:
            yield from self.stop_all()
        elif act in (Act.RESTART, Act.UPGRADE):
            for name in names or sorted({*self.members.names, *self.cluster.fragile}):
                yield from self.restart(name)
            if act is Act.UPGRADE:
                yield from self.keep_v2(action.release or REMOVED)
        elif names:
            for name in names:
                yield from self.take_for(name, act)
        elif not self.is_rebuild:
            self.costs += conditions_of(act)

    def take_for(self, name: str, act: Act) -> Iterator[Advice]:
        if act is Act.STOP:
            yield from self.stop(name)
        elif act is Act.START:
            self.start(name)
        elif act is Act.REMOVE:
            yield from self.remove(name)
        elif act is Act.ADD_VOTER:
            yield from self.change(name, act, self.members.with_state(name, MemberState.DOWN))
        elif act is Act.SET_ASIDE:
            self.set_aside(name)
        elif act is Act.FORCE_NEW:
            self.force_new(name)

    def follows(self, name: str, *acts: Act) -> bool:
        return any(each.act in acts and name in each.members for each in self.later)

    def works(self, name: str) -> bool:
        return name in self.members.voters and not self.members.standing_of(name).has_failed

    def stop_all(self) -> Iterator[Advice]:
        for name in self.cluster.fragile:
            yield from self.close_files(name)
        if self.members.quorum.holds:
            self.costs += conditions_of(Act.STOP_ALL)
        self.members, self.is_rebuild = Membership(), True

    def restart(self, name: str) -> Iterator[Advice]:
        if first := self.cluster.unstartable.get(name):
            raise UnsafeAdvice(f"That needs a restart of {name}, which would fail. " + first)
        if name in self.cluster.unread and self.works(name):
            yield READ_ALL_HOSTS
        yield from self.stop(name, Act.RESTART)
        self.start(name)

    def stop(self, name: str, act: Act = Act.STOP) -> Iterator[Advice]:
        is_replaced = self.members.quorum.holds and (
            self.follows(name, Act.REMOVE)
            or name in self.cluster.members.names - self.members.names
        )
        is_replaced &= not self.is_rebuild  # the history that stays lacks its writes
        if name in self.cluster.fragile and not is_replaced:
            yield from self.close_files(name)
        if self.works(name):
            self.stopped.add(name)
            yield from self.change(name, act, self.members.with_state(name, MemberState.DOWN))

    def start(self, name: str) -> None:
        """Count only on a member that worked before the advice stopped it."""
        if name in self.stopped and name in self.members.voters:
            self.members = self.members.with_state(name, MemberState.VOTING)
        self.stopped.discard(name)

    def close_files(self, name: str) -> Iterator[Advice]:
        danger = f"{name} would lose its data if it stopped. "
        if not self.may_save_data:
            raise UnsafeAdvice(danger + self.cluster.fragile[name])
        yield danger + "Go on only once you have a backup of its keys."

    def remove(self, name: str) -> Iterator[Advice]:
        self.give_up(name)
        if name in self.members.names:
            yield from self.change(
                name, Act.REMOVE, self.members.with_state(name, MemberState.ABSENT)
            )

    def change(self, name: str, act: Act, then: Membership) -> Iterator[Advice]:
        """Ask the quorum rule."""
        before, self.members = self.members, then
        if self.is_rebuild:
            return
        if self.cluster.members.quorum.unseen or not before.is_listed:
            self.costs += conditions_of(act)
            return
        is_final = act is Act.ADD_VOTER or self.follows(name, Act.SET_ASIDE, Act.REMOVE)
        removes = name if act is Act.REMOVE else ""
        pauses = not (is_final or removes)
        risk = quorum_risk(before, then.quorum, then.quorum, pauses=pauses, removes=removes)
        if removes and is_final and not before.quorum.holds:
            raise UnsafeAdvice(
                f"Keep the data of {name}: without a quorum, etcd cannot remove it. Start the members that are down.",
                LOOK_AGAIN,
            )
        if risk is None:
            if pauses and pauses_at_any_restart(before.quorum):
                self.costs.append(PAUSE)
        elif is_final or risk is QuorumRisk.LAST_VOTER:
            raise UnsafeAdvice(way_around(risk, name, act, before), LOOK_AGAIN)
        else:
            yield way_around(risk, name, act, before)

    def give_up(self, name: str) -> None:
        """Refuse to give up writes that the cluster lacks, unless the reader has chosen that."""
        if self.is_rebuild:
            return
        copy = self.cluster.copy_of(name)
        fate = self.cluster.copies.fate(copy) if copy else Relation.UNKNOWN
        if name in self.cluster.only_copies and fate is not Relation.CONTAINS:
            raise UnsafeAdvice(self.cluster.only_copies[name])
        if fate is Relation.DIFFERS:
            raise UnsafeAdvice(f"{name} has writes that the other members lack.", COMPARE)

    def set_aside(self, name: str) -> None:
        self.give_up(name)
        self.stopped.discard(name)
        if self.is_rebuild or name in self.cluster.unwritten:
            return
        if self.works(name):
            raise UnsafeAdvice(f"Keep the data of {name}: it is a voter that works.")
        copy = self.cluster.copy_of(name)
        if copy is None or self.cluster.copies.fate(copy) is Relation.UNKNOWN:
            self.costs.append(not_compared(name))
        if copy and not self.cluster.copies.may_set_aside(copy):
            self.costs.append("It may be the only copy of some writes.")

    def force_new(self, name: str) -> None:
        """All other members leave at once, and no quorum agrees to that."""
        if self.is_rebuild:
            return
        if self.cluster.members.quorum.holds:
            raise UnsafeAdvice(f"The cluster has a quorum. Do not make a second one of {name}.")
        for other in sorted(self.members.voters - self.cluster.unwritten - {name}):
            copy = self.cluster.copy_of(other)
            if copy and name in self.cluster.copies.of(copy).missing_in:
                raise UnsafeAdvice(f"{other} has writes that {name} lacks.", COMPARE)
            if not (copy and name in self.cluster.copies.of(copy).found_in):
                self.costs.append(not_compared(other))

    def keep_v2(self, line: tuple[int, int]) -> Iterator[Advice]:
        for name, release in self.cluster.releases.items():
            options = self.cluster.options.get(name, {})
            if loses_v2(options, release, Version(*line, 0)):
                yield f"To keep the v2 API, set `enable-v2: true` on every member before the upgrade. {COST_OF_DEFAULT}"
            if serves_v2(options, release) and release.line < REMOVED <= line:
                yield f"Move any v2 keys before etcd 3.6, which has no v2 API. {COST_OF_REMOVAL}"
        if not self.cluster.releases:
            self.costs += conditions_of(Act.UPGRADE)


def way_around(risk: QuorumRisk, name: str, act: Act, members: Membership) -> Advice:
    """Say what must happen before this action keeps the quorum."""
    if len(members.voters) == 1 and act is not Act.ADD_VOTER:
        return f"{name} is the last voter. Keep its data, and add another member first."
    danger = "the cluster would lose its quorum"
    if risk is QuorumRisk.NO_MARGIN:
        danger = "one more failure would stop the cluster"
    if down := tuple(x for x, each in members.unusable.items() if each.has_failed and x != name):
        return f"First bring back {listed(down)}: if another member stopped or left now, {danger}."
    if act is Act.STOP:
        return Remedy(
            f"Remove {name} before you stop it, or {danger}:", Command("member remove {}", name)
        )
    return f"Leave the member list as it is: {danger}."
