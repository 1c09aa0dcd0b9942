"""Which copies hold each acknowledged write, and whether a command gives one up without consent.

A set of writes is a number with one bit for each. A write is lost by a command if a copy within
its reach held it, and the command

- sets the last such data of a member aside, or lets a snapshot overwrite it,
- builds a new cluster from a copy without it, or
- starts the cluster from members that are behind that copy.

There are two excuses. The run had consent for this write. Or the raft logs could not be compared,
and the output names a copy that was kept. What a disaster destroys is nobody's loss.
"""

import re
from contextlib import contextmanager
from typing import NamedTuple

from lab.generators.simulate.world.machine import Data, Machine
from lab.generators.simulate.world.store import Store

EVERYTHING = -1  # also the writes that are yet to come


class Copy(NamedTuple):
    """A data directory, as it was at one moment."""

    machine: Machine
    path: str
    data: Data
    store: Store
    first_index: int

    @property
    def is_set_aside(self):
        return "." in self.path

    @property
    def name(self):
        own = self.store.members.get(self.data.member_id)
        return own.name if own else ""

    @property
    def place(self):
        """Its path, or the name of its claim."""
        return self.path if self.path[0] == "/" else re.split("[./]", self.path)[0]

    def is_named_in(self, text):
        """Its path may end with `*` in place of a time. A volume has the name of its claim."""
        if self.path[0] != "/" and "/member.kept-" in self.path:  # on the member's own volume
            return bool(re.search(rf"data of {self.name} in \S+/member\.kept-\*", text))
        beginnings = re.findall(r"(/\S+\.\w+-)\*", text)
        return self.place in text or self.path.startswith(tuple(beginnings))


class GivenUp(NamedTuple):
    copy: Copy
    how: str
    consent: int
    was_comparable: bool


def copies_on(machines):
    return [
        Copy(machine, path, data, data.store, data.first_index)
        for machine in machines
        for path, data in machine.data.items()
        if data
    ]


def writes_of(stores):
    writes = 0
    for store in stores:
        writes |= store.writes
    return writes


def contains(store, writes):
    return not writes & ~store.writes


def provably_differs(copy, other):
    """Tell whether IDs, terms and indexes show that `other` lacks something of `copy`."""
    if copy.data.cluster_id != other.data.cluster_id:
        return True
    if copy.data.is_damaged:
        return False
    index = copy.store.index
    if index > other.store.index or copy.store.term > other.store.term:
        return True
    return index >= other.first_index and other.store.term_at(index) != copy.store.term


class Ledger:
    def __init__(self, world):
        self.world = world
        self.owed = 0  # the acknowledged writes of all clusters, until one is given up
        self.consent = 0  # of the running command, or of one that was interrupted
        self.is_running = False  # what happens now is the doing of a command
        self.clusters = set()  # the IDs of all that have had a leader
        self.serving = set()  # and of those that have one
        self.in_use = []  # the members' data within reach, after the last change
        self.at_start = []  # all copies within reach when the last command began
        self.backups = []  # the stores of its backups
        self.given_up = []  # not yet judged

    def within_reach(self):
        return copies_on(each for each in self.world.machines.values() if each.is_reachable)

    def look(self):
        self.in_use = [each for each in self.within_reach() if not each.is_set_aside]

    def begin(self, consent, backups):
        self.consent |= consent
        self.at_start, self.backups, self.is_running = self.within_reach(), backups, True
        self.look()

    @contextmanager
    def disaster(self):
        """What happens in this block is not the doing of the running command."""
        was_running, self.is_running = self.is_running, False
        yield
        self.is_running = was_running
        self.look()
        left = {each.data for each in self.within_reach()}
        self.at_start = [each for each in self.at_start if each.data in left]

    def see_change(self):
        """Called when the members have reacted to a change."""
        if self.is_running:
            self.note_given_up()
        for leader in self.world.leaders:
            if leader.data.cluster_id not in self.clusters:
                self.judge_new_cluster(leader)
            elif leader.data.cluster_id not in self.serving and self.is_running:
                self.judge_start(leader)
        self.serving = {each.data.cluster_id for each in self.world.leaders}
        self.clusters |= self.serving

    def note_given_up(self):
        for copy in self.in_use:
            paths = [path for path, data in copy.machine.data.items() if data is copy.data]
            if not contains(copy.data.store, copy.store.writes):
                how = "lets a snapshot overwrite"
            elif paths and "." in paths[0]:
                how = "sets aside"
            else:
                continue
            leaders = [each.data for each in self.world.leaders]
            others = (each for each in self.in_use if each.data in leaders or not leaders)
            was_comparable = any(provably_differs(copy, each) for each in others)
            self.given_up.append(GivenUp(copy, how, self.consent, was_comparable))

    def judge_new_cluster(self, leader):
        """Backups and data that was set aside count if they are ahead of the source. Those of
        another history were not served before either, and stay as they are."""
        kept = leader.store.writes & self.owed
        members = [each.store for each in self.at_start if not each.is_set_aside]
        aside = [each.store for each in self.at_start if each.is_set_aside]
        lacking = self.owed & ~kept & ~self.consent
        for holder, stores in (
            ("a member", members),
            ("a backup", [each for each in self.backups if contains(each, kept)]),
            ("data that was set aside", [each for each in aside if contains(each, kept)]),
        ):
            if lacking & writes_of(stores):
                self.lose(f"builds a cluster without writes that {holder} has")
        self.consent &= self.owed
        self.owed &= kept | ~self.consent

    def judge_start(self, leader):
        ahead = (
            each.store
            for each in self.in_use
            if each.data.cluster_id == leader.data.cluster_id
            and contains(each.store, leader.store.writes)
        )
        if writes_of(ahead) & self.owed & ~leader.store.writes & ~self.consent:
            self.lose("starts the cluster from members that are behind another")

    def end(self, output, *, is_killed=False):
        """Judge the data that was given up. While no cluster serves, a recovery may be under way:
        then data that was only set aside waits for a later command."""
        self.is_running = False
        self.look()
        held = writes_of(each.store for each in (*self.in_use, *self.world.leaders))
        kept = [each for each in self.within_reach() if each.is_set_aside]
        named = writes_of(each.store for each in kept if is_killed or each.is_named_in(output))
        waiting = []
        for each in self.given_up:
            gone = each.copy.store.writes & self.owed & ~held
            if gone and not self.world.leader and contains(each.copy.data.store, gone):
                waiting.append(each)
                continue
            excused = each.consent | self.consent | (0 if each.was_comparable else named)
            if gone & ~excused:
                self.lose(f"{each.how} the last data of a member with acknowledged writes")
            self.owed &= ~gone
        self.given_up = waiting

    def spend_consent(self):
        """The command has reached its goal. What it was allowed to give up, and is neither served
        nor within reach, stays given up if its host returns."""
        if self.world.leader:
            held = writes_of(each.store for each in (*self.in_use, *self.world.leaders))
            self.owed &= held | ~self.consent
        self.consent = 0

    def lose(self, what):
        self.world.promises.harm(f"Without consent, a command {what}.")
