"""Finds out which cluster a snapshot belongs to. The cluster ID is not in the file, but can be
computed from the members.

A cluster's ID is computed from the members of its first start (`libs/identifiers.py`). Those are
still in the file, as members or as removed ones, with others that joined later. If no combination
of them gives the ID, the snapshot is from another cluster."""

from collections.abc import Iterable
from itertools import chain, combinations

from etcdpilot.libs.identifiers import cluster_id
from etcdpilot.libs.snapshot.table_values import Tables

MOST_MEMBERS = 18  # 262,143 choices, a third of a second


def is_of_cluster(tables: Tables, wanted: int) -> bool | None:
    """Whether these members can have formed the cluster `wanted`; None when the file cannot tell.

    It is unknown if the file lists no member, or too many removed ones to try all combinations.
    """
    return is_id_of(wanted, [member.id for member in tables.members], tables.removed_members)


def is_id_of(wanted: int, members: Iterable[int], removed: Iterable[int]) -> bool | None:
    present = sorted(set(members))
    everyone = sorted({*present, *removed})
    if cluster_id(present) == wanted or cluster_id(everyone) == wanted:
        return True
    if not everyone or len(everyone) > MOST_MEMBERS:
        return None
    choices = chain.from_iterable(combinations(everyone, size) for size in range(1, len(everyone)))
    return any(cluster_id(choice) == wanted for choice in choices)
