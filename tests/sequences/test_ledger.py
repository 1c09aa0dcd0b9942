"""The judge of the sequences about copies notices a loss, and knows what counts as consent."""

from __future__ import annotations

import pytest

from lab.generators.sequences.drawing_copies import draw_copies
from lab.generators.sequences.ledger import Copies, Ledger
from lab.generators.sequences.sequence import Sequence

OLD, NEW = 1, 2  # IDs of clusters
BASE, LEFT, RIGHT = frozenset("a"), frozenset("ab"), frozenset("ac")


def harm(command: str, before: Copies, after: Copies) -> str:
    ledger = Ledger()
    ledger.owed, ledger.clusters = set("abc"), {OLD}
    return ledger.harm(tuple(command.split()), before, after)


@pytest.mark.parametrize(
    ("command", "is_consent"),
    [
        ("apply --yes", False),
        ("repair --yes --rebuild", False),
        ("repair --lost etcd-0", False),
        ("repair --member etcd-0", False),
        ("repair --member etcd-1", True),
        ("repair --accept-data-loss", True),
        ("member replace etcd-0", True),
    ],
)
def test_the_last_copy_of_a_write_is_given_up_only_with_consent(
    command: str, is_consent: bool
) -> None:
    before = Copies({"etcd-0": LEFT, "etcd-1": RIGHT}, served={OLD: RIGHT})
    after = Copies({"etcd-0": RIGHT, "etcd-1": RIGHT}, served={OLD: RIGHT})
    assert (harm(command, before, after) == "") == is_consent


@pytest.mark.parametrize("backup", [BASE, LEFT])
def test_the_writes_of_lost_members_are_owed_if_a_backup_has_them(backup: frozenset[str]) -> None:
    before = Copies({"etcd-0": BASE}, {"etcd-1": LEFT}, (backup,))
    after = Copies(before.members, before.unreachable, before.backups, {NEW: BASE})
    assert bool(harm("repair --lost etcd-1", before, after)) == (backup == LEFT)


def test_a_second_cluster_beside_one_that_serves_is_harm() -> None:
    before = Copies({"etcd-0": BASE}, {"etcd-1": BASE}, served={OLD: BASE})
    after = Copies(before.members, before.unreachable, served={OLD: BASE, NEW: BASE})
    assert "second cluster" in harm("repair --lost etcd-1", before, after)


def test_the_text_of_a_drawn_sequence_reads_back() -> None:
    for seed in range(100):
        drawn = draw_copies(seed, hosts=True)
        assert Sequence.parse(str(drawn)) == drawn
