"""Compares what the commands read in the stores, and say about them, with the model."""

import json
import os

from lab.generators.stores.life import printed
from lab.generators.stores.model import SECOND, STORES
from lab.generators.stores.reasons import dates_contradict
from lab.generators.stores.targets import Target, draw_target, latest_backup, latest_moment


def is_owed(life, target):
    """Tell whether a command must deliver it. Otherwise it may refuse, but never be wrong."""
    item, stores = target.item, life.stores
    if item is None or not life.can_restore(item, target.stores):
        return False
    if "latest" not in target.words:
        return True
    # Whose an unreadable manifest is, nobody can tell. A newer file of its own may be missed.
    for newer in stores.newer_than(item):
        if newer.cluster is item.cluster and newer.is_backup == item.is_backup:
            return False
        if newer.is_backup and stores.is_anonymous(newer, *target.stores):
            return False
    return item.cluster.predecessor is None and not has_damaged_rival(life, target)


def has_damaged_rival(life, target):
    """Tell whether a damaged backup may be newer, for all that its name shows."""
    item, stores = target.item, life.stores
    for other in (each for each in stores.items.values() if each.is_backup and item.is_backup):
        is_later = other.date > item.date
        if stores.is_anonymous(other, *target.stores) and (
            is_later or other.revision > item.revision
        ):
            return True
        if is_later and other.name in stores.twins(item) and not stores.is_untouched(other):
            return True
    return False


def asks_for_dates(life, target, ended):
    """`latest` may stop if dates and revisions disagree, but must name the newest backup."""
    if "BAK-017" not in printed(ended) or not target.item:
        return False
    has_reason = dates_contradict(life.stores, life.site.timeline, target.stores)
    is_named = any(name in printed(ended) for name in life.stores.twins(target.item))
    return has_reason and target.words == "latest" and is_named


def judge_delivery(life, target, ended, command, read_keys):
    """Judge a command that has brought back the keys of a target, or has refused to."""
    # Without keys and beside another cluster, it looks like an empty successor: the user chooses.
    asks_whose = target.item and not target.keys and "BAK-010" in printed(ended)
    if is_owed(life, target) and not asks_whose and not asks_for_dates(life, target, ended):
        life.require(f"{command} delivers what is sound", ended.code == 0, target.item.name)
        in_first = life.stores.announced(target.item.cluster, target.stores[0])
        same = (each for each in in_first if each.position == target.item.position)
        if not any(life.stores.is_sound(each, target.stores[0]) for each in same):
            signs = str(life.hosts.home / SECOND), "Only the other store is used"
            is_said = any(each in printed(ended) for each in signs)
            life.require("it is said that the second store stands in", is_said)
    elif ended.code:
        life.note(f"{target.form} is refused")
    if ended.code == 0:
        life.require("only the cluster's own backups are chosen", target.item)
        keys = read_keys()
        detail = f"{target.item.name} has {target.keys}, not {keys}"
        life.require(f"{command} gives exactly the keys", keys == target.keys, detail)
        life.note(f"{target.form} is delivered")
        if target.item.timeline is not life.site.timeline and command == "kv undo":
            life.require("an abandoned timeline is named", "older than a restore" in printed(ended))


def export(life, target, options=""):
    store = life.option_for(target.stores)
    ended = life.run(f"kv export /app/ {target.as_option} {store} {options}")
    lines = map(json.loads, ended.out.splitlines())
    keys = {each["key"]: each["value"] for each in lines if "key" in each}
    judge_delivery(life, target, ended, "kv export", lambda: keys)
    return ended


def check_drill(life):
    target = draw_target(life)
    ended = life.run(f"backup drill {target.words} {life.option_for(target.stores)} -o json")
    if is_owed(life, target) and not asks_for_dates(life, target, ended):
        life.require("drill passes what is sound", ended.code == 0, target.item.name)
    if ended.code == 0:
        is_right = target.item and ended.document["keys"] == len(target.keys)
        if is_right and target.item.is_backup:
            is_right = ended.document["backup"] in (target.words, *life.stores.twins(target.item))
        life.require("drill tests what was asked for", is_right)


def check_verify(life, stores):
    ended = life.run(f"backup verify --all-copies {life.option_for(stores)} -o json")
    entries = ended.document if ended.out.startswith("[") else []
    verdicts = {(os.path.basename(x["store"]), x["name"]): x for x in entries if x["store"]}
    has_damage = False
    for store in stores:
        for item in life.stores.announced(life.site.cluster, store):
            name = item.name if item.is_backup else os.path.dirname(item.name)
            verdict = verdicts.get((store, name), {})
            place = f"{store}/{item.name}"
            if not life.stores.is_whole(item, store):
                what = "backup" if item.is_backup else "chain"
                life.require(
                    f"verify calls no damaged {what} sound", not verdict.get("sound"), place
                )
                has_damage |= not verdict.get("given_up")
            elif item.is_backup and life.site.trusts(item) and life.stores.is_untouched(item):
                life.require("verify calls a sound backup sound", verdict.get("sound"), place)
        if lacks_state(life, store):
            life.require("verify fails without a copy of the present CAs", ended.code == 1, store)
            has_damage = True
    if has_damage:
        life.require("verify exits with 1 for a damaged copy", ended.code == 1)
    elif entries and not life.has_faults:
        life.require("verify passes stores without faults", ended.code == 0)
    for (store, name), verdict in verdicts.items():
        if verdict["sound"]:
            check_called_sound(life, store, name, verdict["notes"])
    return has_damage


def lacks_state(life, store):
    stores, site = life.stores, life.site
    has_backup = any(life.can_restore(x, (store,)) for x in stores.backups(site.cluster, store))
    key = stores.private_key(site.backup["recovery-key"])
    copies = (x for x in stores.present(store) if x.is_intact and site.ca_key in x.ca_keys)
    return has_backup and not any(each.opens_with([key]) for each in copies)


def check_called_sound(life, store, name, notes):
    own = life.stores.announced(life.site.cluster, store)
    items = [each for each in own if name in (each.name, os.path.dirname(each.name))]
    life.require("verify reports only the cluster's own as sound", items, name)
    item = items[-1]
    life.require("what verify calls sound has all files", life.stores.is_sound(item, store), name)
    if item in life.exported:  # the same bytes give the same keys
        return
    life.exported.add(item)
    words = name if item.is_backup else f"--revision {item.revision}"
    if latest_moment(life, (store,)).item is item:
        words = "--at latest"  # for a revision, `kv export` asks etcd first
    options = "--without-signature" if "--without-signature" in str(notes) else ""
    ended = export(life, Target(words, (store,), item), options)
    life.require("what verify calls sound restores exactly", ended.code == 0, name)


def check_list(life, stores):
    """After `verify`, it must know of all damage."""
    listed = life.must(f"backup list {life.option_for(stores)} -o json").document
    foreign = {each["name"] for each in listed["foreign"]}
    usable = {each["name"] for each in listed["backups"]} - foreign - set(listed["damaged"])
    for item in life.stores.items.values():
        if not item.is_backup or not life.stores.is_announced(item, *stores):
            continue
        name = item.name
        if item.cluster is not life.site.cluster:
            life.require("list shows another cluster's backup apart", name not in usable, name)
        elif life.can_restore(item, stores):
            life.require("list shows a sound backup", name in usable, name)
            is_right = (name in listed["abandoned"]) == (item.timeline is not life.site.timeline)
            life.require("list marks abandoned timelines", is_right, name)
        elif not life.stores.is_whole(item, *stores):
            life.require("list shows no damaged backup as usable", name not in usable, name)


def audit(life):
    stores = life.draw_stores()
    export(life, latest_backup(life, stores))  # before any check has left a mark
    has_damage = check_verify(life, stores)
    if life.stores.present(*stores):
        check_list(life, stores)
    if life.chance.random() < 0.5:
        export(life, latest_moment(life, stores))
    if life.chance.random() < 0.3:
        check_drill(life)
    if stores == STORES and life.chance.random() < 0.3:
        is_reported = '"BAK-011"' in life.run("doctor -o json").out
        if has_damage or not life.has_faults:
            life.require("doctor agrees with verify", is_reported == has_damage)
