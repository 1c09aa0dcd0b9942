"""Visits every state that a number of faults can lead to, and follows the table from there.

Faults strike between any two phases of a repair. Every move that the table offers must be safe,
with every answer. Its first moves must lead to health.
"""

from etcdpilot.model.repair_picture import Cure
from etcdpilot.planning.repair import table
from lab.generators.repair_table.cluster import (
    OF_THIS_HISTORY,
    Cluster,
    Member,
    common_faults,
    picture_of,
    rare_faults,
)
from lab.generators.repair_table.effects import Violation, after_person, phases, require

WELL = {Member(), Member(stays=False)}  # to remove a working voter is no repair


class Check:
    def __init__(self, moves=None):
        self.moves = moves or table.moves
        self.steps = {}  # by state: the longest way to health
        self.cures = set()  # that the table has offered
        self.followers = {}  # by state: where any move, or a kill during it, leads

    def run(self, size, most_faults, progress=lambda faults, states: None):
        """At most one of the faults is a rare one. Raises Violation."""
        seen, seen_after_rare = set(), set()
        front, front_after_rare = {Cluster((Member(),) * size)}, set()
        for count in range(most_faults + 1):
            new = self.visit(front, seen)
            seen_after_rare |= new
            new_after_rare = self.visit(front_after_rare, seen_after_rare)
            progress(count, len(self.steps))
            if count == most_faults or not (new or new_after_rare):
                break
            front = struck(new, common_faults)
            front_after_rare = struck(new, rare_faults) | struck(new_after_rare, common_faults)
        return self

    def visit(self, front, seen):
        new = set()
        while front := front - seen:
            seen |= front
            new |= front
            for cluster in front:
                self.steps_to_health(cluster)
            front = {each for cluster in front for each in self.followers[cluster]}
        return new

    def steps_to_health(self, cluster):
        if cluster not in self.steps:
            self.steps[cluster], passed = None, []
            try:
                ends = self.ends(cluster, picture_of(cluster), (), passed)
                is_healthy = set(cluster.members) <= WELL and not cluster.flags
                require(ends or is_healthy or has_only_one_voice(cluster), "a false success")
            except Violation as violation:
                violation.add_note(str(cluster))
                raise
            self.followers[cluster] = tuple({each.settled() for each in {*passed, *ends}})
            ways = (1 + self.steps_to_health(each.settled()) for each in ends)
            self.steps[cluster] = max(ways, default=0)
        if self.steps[cluster] is None:
            raise Violation(f"the table runs in a circle: {cluster}")
        return self.steps[cluster]

    def ends(self, cluster, picture, given_up, passed):
        """Return where the first move that changes something leads, for each answer."""
        first = []
        for move in self.moves(picture):
            self.cures.add(move.cure)
            if move.cure is Cure.CALL_PERSON:
                return first or [after_person(cluster)]
            ends = self.ends_of(move, cluster, picture, given_up, passed)
            passed += ends
            first = first or [each for each in ends if each != cluster]
        return first

    def ends_of(self, move, cluster, picture, given_up, passed):
        if move.cure is Cure.ASK_HOST:
            back = lost = cluster
            for at in map(int, move.members):
                back = back.changed(at, host="up")
                lost = lost.changed(at, host="lost", unit=lost.members[at].ended)
            return [back, lost]
        if move.cure is Cure.ASK_LOSS:
            names = (*given_up, *move.members)
            return self.ends(cluster, picture.giving_up(move.members), names, passed)
        if move.cure is Cure.ASK_HISTORY:
            ends = []
            for kept in picture.histories:
                others = [name for each in picture.histories if each != kept for name in each]
                ends += self.ends(
                    choosing(cluster, int(kept[0])), picture.keeping(kept), others, passed
                )
            return ends
        states = phases(cluster, move, given_up)
        passed += states
        return states[-1:]


def choosing(cluster, at):
    """If a person keeps a rival, its history is the right one from now on."""
    if cluster.members[at].data != "rival":
        return cluster
    others = cluster.mapped(lambda x: x._replace(data="rival") if x.data in OF_THIS_HISTORY else x)
    return others.changed(at, unit=cluster.members[at].ended, data="current")


def struck(clusters, faults):
    return {each.settled() for each in {x for cluster in clusters for x in faults(cluster)}}


def has_only_one_voice(cluster):
    """Nothing can contradict the wrong value of a single member."""
    return cluster == Cluster((Member(data="wrong"),))
