"""Draws the events of a sequence from its seed."""

import random
from dataclasses import dataclass

LONGEST_WAIT = 3 * 24 * 3600  # seconds
WEIGHTS = {
    "save": 14,
    "record": 9,
    "prune": 9,
    "damage": 11,
    "wait": 5,
    "compact": 1,
    "audit": 2,
    "repair": 2,
    "undo": 2,
    "restore": 4,
    "change_key": 3,
    "change_signer": 2,
    "rotate_ca": 1,
    "other_cluster": 4,
    "outdated_clone": 2,
    "unapplied_keep": 2,
    "lose_hosts": 1,
    "lose_state": 1,
    "lose_store": 1,
    "lose_site": 2,
    "start_empty": 1,
    "unconfirmed": 2,
    "end_old_cluster": 0.5,
    "staging_clone": 2,
    "plain_rehearsal": 1,
    "rehearsal": 1,
    "delete_copies": 2,
    "wrong_clock": 8,
    "unmount_store": 1.5,
    "fill_store": 2,
    "lose_site_and_key": 1,
    "lose_site_and_mounts": 0.5,
    "slow_new_machine": 1,
    "old_export": 1,
    "restore_lagging_store": 1,
    "hide_newer_store": 1,
    "lose_site_twice": 1,
    "damage_newest": 1,
}
# Most faults show only if the next save does not come first.
LIKELY_AFTER = {
    "save": {"damage": 25},
    "damage": {"prune": 40, "repair": 8, "lose_site": 6},
    "wait": {"record": 30},
    "rotate_ca": {"lose_site": 15, "outdated_clone": 15, "damage": 25, "delete_copies": 40},
    "delete_copies": {"lose_site": 40, "audit": 15},
    "wrong_clock": {"prune": 30, "restore": 10, "lose_site": 8},
    "staging_clone": {"save": 40, "lose_site": 25, "restore": 10, "staging_clone": 10},
    "plain_rehearsal": {"save": 80, "lose_site": 15},
    "lose_site": {"end_old_cluster": 15, "save": 30},
    "restore": {"lose_site": 6, "outdated_clone": 6},
    "outdated_clone": {"lose_site": 10, "lose_state": 5},
}


@dataclass(frozen=True)
class Event:
    """It draws its details from its own seed, so it stays the same if others are left out."""

    name: str
    seed: int


@dataclass(frozen=True)
class Sequence:
    seed: int
    events: tuple[Event, ...]
    is_encrypted: bool = False
    has_token: bool = False  # a cluster that is built again then gets the same ID


def draw(seed):
    chance = random.Random(f"stores {seed}")
    names = ["save"]
    for _ in range(chance.randint(5, 10)):
        weights = WEIGHTS | LIKELY_AFTER.get(names[-1], {})
        names += chance.choices(list(weights), list(weights.values()))
    if {"staging_clone", "plain_rehearsal"} & set(names) and chance.random() < 0.5:
        names.append("lose_site")  # only then does a fork do its harm
    events = tuple(Event(name, chance.getrandbits(32)) for name in (*names, "audit"))
    return Sequence(seed, events, chance.random() < 0.5, chance.random() < 0.2)
