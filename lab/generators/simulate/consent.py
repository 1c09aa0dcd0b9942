"""Which writes the user agrees to lose with a command line. `--yes` and `--rebuild` cover none."""

import json
import re
from itertools import pairwise

from etcdpilot.model.member_refs import plain_name, read_member
from lab.generators.simulate.world.ledger import EVERYTHING, contains, copies_on, writes_of


def backups_of(user):
    """List the stores of the backups that have a manifest in the cluster's store."""
    home, known = user.site.home, user.world.snapshots
    manifests = (path for name in ("backups", "bucket") for path in home.glob(f"{name}/**/*.json"))
    return [known[each] for each in map(digest_in, manifests) if each in known]


def digest_in(manifest):
    try:
        return json.loads(manifest.read_bytes()).get("sha256")
    except ValueError:  # a killed command has not finished it
        return None


def values_of(option, words):
    return [plain_name(read_member(value)) for name, value in pairwise(words) if name == option]


def data_of_members(world):
    return [each for each in copies_on(world.machines.values()) if not each.is_set_aside]


def only_on_lost_members(world, backups, names=None):
    """Return what these members alone have now. Without names: all that are out of reach."""
    copies = data_of_members(world)
    lost = (each.store for each in copies if names is None or each.name in names)
    left = (each.store for each in copies if each.machine.is_reachable)
    return writes_of(lost) & ~writes_of((*left, *backups))


def history_of(world, name, backups=()):
    """List the stores of this member, and of all copies that continue its history."""
    copies = data_of_members(world)
    is_plain = " " not in name
    former = re.fullmatch(r"former (\S+) on (\S+)", name)
    name = former[1] if former else name.removesuffix(" (old)")
    chosen = [each for each in copies if each.name == name and each.machine.is_reachable]
    chosen = [each for each in chosen if not former or each.machine.address == former[2]]
    if is_plain:  # a predecessor on another host is named differently
        chosen = [x for x in chosen if x.data.cluster_id == world.promises.cluster_id] or chosen
    return [
        store
        for store in (*(each.store for each in copies), *backups)
        for own in chosen
        if own.data.member_id in store.members and contains(store, own.store.writes)
    ]


def names_backup(name, words):
    """Without one, `restore` only continues what an earlier command has begun."""
    return name == "restore" and ("--at" in words or (len(words) > 1 and words[1][0] != "-"))


def consent_of(world, name, words, backups, called_lost=()):
    """Once hosts were `called_lost`, a recovery may run without `--lost`. That covers no write."""
    if name == "destroy" or names_backup(name, words) or world.promises.is_destroyed:
        return EVERYTHING
    if name in ("member remove", "member replace"):
        return writes_of(each.store for each in data_of_members(world) if each.name in words)
    if name == "upkeep run":  # the cluster file allows it to replace lost members
        return only_on_lost_members(world, backups)
    if name not in ("repair", "recover quorum", "recover data"):
        return 0
    if "--accept-data-loss" in words:
        return EVERYTHING
    lost = values_of("--lost", words) if name == "repair" or called_lost else None
    consent = only_on_lost_members(world, backups, lost)
    for chosen in values_of("--member", words):
        if history := history_of(world, chosen, backups):
            consent |= ~writes_of(history)
    return consent
