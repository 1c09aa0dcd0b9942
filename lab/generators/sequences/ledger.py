"""Judges one command by the copies of the data before and after it. It asks etcdpilot nothing.

The rules are those of `lab/generators/simulate/world/ledger.py`. These sequences are so short that
etcd purges no WAL file. So the logs can always be compared, and only consent excuses a loss.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import pairwise

from lab.generators.sequences.sequence import Words

Writes = frozenset[str]


@dataclass(frozen=True)
class Copies:
    """The writes that each copy holds at one moment."""

    members: dict[str, Writes]  # within the controller's reach
    unreachable: dict[str, Writes] = field(default_factory=dict)
    backups: tuple[Writes, ...] = ()
    served: dict[int, Writes] = field(default_factory=dict)  # by the ID of each cluster with quorum


def union(copies: Iterable[Writes]) -> Writes:
    return frozenset().union(*copies)


def values_of(option: str, words: Words) -> list[str]:
    return [value for name, value in pairwise(words) if name == option]


def consent_of(words: Words, copies: Copies) -> Writes:
    """Return the writes that the user agrees to lose with this command line."""
    members, reachable = copies.members, (*copies.members.values(), *copies.backups)
    everything = union((*reachable, *copies.unreachable.values()))
    match words:
        case ("restore", "latest", *_) | ("destroy", *_):
            return everything
        case ("repair" | "recover", *rest) if "--accept-data-loss" in rest:
            return everything
        case ("member", "remove" | "replace", name, *_):
            return (members | copies.unreachable).get(name, frozenset())
        case ("repair" | "recover", *_):
            lost = values_of("--lost", words) if words[0] == "repair" else copies.unreachable
            consent = union(copies.unreachable.get(name, frozenset()) for name in lost)
            consent -= union(reachable)
            for name in members.keys() & values_of("--member", words):
                consent |= everything - members[name] - ahead_of(members[name], copies)
            return consent
    return frozenset()


def ahead_of(writes: Writes, copies: Copies) -> Writes:
    """Return the writes of all copies that continue this history."""
    reachable = (*copies.members.values(), *copies.backups)
    return union(each for each in reachable if each >= writes)


class Ledger:
    def __init__(self) -> None:
        self.owed: set[str] = set()  # the acknowledged writes of all clusters, until given up
        self.clusters: set[int] = set()  # the IDs of all that have served
        self.given_up: Writes = frozenset()  # while no cluster serves, a recovery may be under way

    def harm(self, words: Words, before: Copies, after: Copies) -> str:
        """Return what the command has done without consent; empty if it has done no harm."""
        self.clusters |= before.served.keys()
        held = union((*after.members.values(), *after.served.values()))
        consent = consent_of(words, before)
        self.given_up = (self.given_up | (union(before.members.values()) - consent)) - held
        if not after.served:
            return ""
        if len(after.served) > 1 and after.served.keys() - before.served.keys():
            return "has made a second cluster beside one that serves"
        if lost := self.given_up & self.owed:
            return f"has given up the last data of a member with {len(lost)} acknowledged writes"
        for cluster in after.served.keys() - before.served.keys():
            served = after.served[cluster] & self.owed
            # A backup is no part of a cluster that only starts again.
            sources = before if cluster not in self.clusters else Copies(before.members)
            if lost := (ahead_of(served, sources) & self.owed) - served - consent:
                return f"has started the cluster without {len(lost)} writes that a newer copy has"
        if after != before:
            self.owed -= consent - held
        return ""
