"""The losses after which the user needs a restore: hosts, state, a store, or a site."""

import shutil

from lab.generators.stores import reasons, routine
from lab.generators.stores.life import printed
from lab.generators.stores.model import FIRST, STORES
from lab.generators.stores.readers import is_owed
from lab.generators.stores.restores import Restore, restore_target
from lab.generators.stores.targets import (
    Target,
    latest_backup,
    latest_moment,
    newest_data,
    target_of,
)


def read_plan(life, options=""):
    """Run a restore without its confirmation."""
    ca_key = life.site.ca_key
    ended = life.run(f"restore {newest_data(life, STORES).words} {options}")
    life.require("an unconfirmed restore changes no store", ended.code and not life.changes.touched)
    life.require("an unconfirmed restore imports no state", life.site.ca_key == ca_key)


def follow_doctor(life):
    """Run the first restore or repair that `doctor` advises. Returns whether it has worked."""
    newest = newest_data(life, STORES)
    if not is_owed(life, newest):
        return False
    step = life.run("doctor -o json").document["next_step"]
    commands = (each["argv"][1:] for each in step["commands"] if each["argv"])
    advice = [each for each in commands if each[0] in ("restore", "repair")]
    life.require("doctor advises a restore", advice)
    target = newest if advice[0][0] == "repair" else target_of(life, advice[0], STORES)
    view = life.stores, life.site.timeline, STORES
    is_unclear = reasons.has_other_history(*view) or reasons.may_have_forked(*view)
    is_unclear = life.site.has_missed_restore if life.site.ca_key else is_unclear
    if not is_unclear:  # else the restore has to find out which history is meant
        meant = [newest.keys]
        if newest.item.timeline is not life.site.timeline:
            meant.append(life.site.timeline.writes[0])  # what the last restore has chosen
        life.require("doctor advises the newest data", target.item and target.keys in meant)
    life.require("doctor advises what this cluster has", target.item)
    return Restore(life, target).carry_out(advice[0])


def rebuild(life, options=""):
    """Try the advice of `doctor`, both kinds of `latest`, a sound backup, and an empty start."""
    if life.chance.random() < 0.25:
        read_plan(life, options)
    if life.chance.random() < 0.4 and follow_doctor(life):
        return
    stores = life.draw_stores()
    targets = [latest_moment(life, stores), latest_backup(life, stores)]
    life.chance.shuffle(targets)
    backups = life.stores.backups(life.site.cluster, *STORES)
    sound = [each for each in backups if life.can_restore(each, STORES)]
    targets += [Target(each.name, STORES, each) for each in sound[-1:]]
    if not any(restore_target(life, each, options) for each in targets if each.item):
        life.note("nothing can be restored")
        start_empty(life)


def lose_store(life, store):
    life.note(f"loss of the {store} store")
    life.has_faults = life.has_lost_store = True
    for site in life.sites:
        site.knows_stores = False
    shutil.rmtree(life.hosts.home / store, ignore_errors=True)
    for file in life.stores.files.values():
        if file.store == store:
            file.content = None


def lineage_option(life):
    """Without the state, only the user can tell which of several clusters is meant."""
    cluster = life.site.cluster
    is_alone = all(cluster in (x.cluster, x.cluster.origin) for x in life.stores.items.values())
    return "" if is_alone or not cluster.lineage else f"--lineage {cluster.lineage}"


def forget_state(life):
    shutil.rmtree(life.site.state.parent, ignore_errors=True)
    life.site.knows_stores = life.site.has_old_export = False


def lose_hosts(life):
    life.hosts.wipe(life.site)
    rebuild(life)


def lose_state(life):
    site = life.site
    forget_state(life)
    has_copy = bool(life.stores.copies_of_ca_key(site.cluster, *STORES))
    ended = life.run(f"state take-over --decrypt-with {life.key_file} {lineage_option(life)}")
    if has_copy or ended.code == 0:
        is_back = ended.code == 0 and site.ca_key == site.cluster.ca_keys[-1]
        life.require("take-over brings back the CA key", is_back)
    else:
        start_empty(life)


def lose_site(life):
    life.hosts.wipe(life.site)
    forget_state(life)
    if life.chance.random() < 0.4:
        lose_store(life, FIRST)
    rebuild(life, lineage_option(life))


def lose_site_and_key(life, *, keeps_old=None):
    """The keys are changed. After the loss, the user gives only the old ones, or the new one."""
    routine.save(life, may_be_killed=False)
    public, keys = life.new_key(), life.stores.private_keys
    if "encrypt-to" in life.site.backup:
        life.site.backup["encrypt-to"] = [public]
    routine.change_recovery_key(life, public)
    if life.chance.random() < 0.3:
        routine.save(life)
    keeps_old = life.chance.random() < 0.5 if keeps_old is None else keeps_old
    life.note("only the old keys" if keeps_old else "only the new key")
    life.give_keys(keys[:-1] if keeps_old else keys[-1:])
    lose_site(life)
    life.give_keys(keys)


def return_with_export(life, meanwhile):
    """The site is lost, and the user imports an export from before the events of `meanwhile`."""
    file = life.hosts.home / f"export-{next(life.values)}"
    life.must(f"state export {file}")
    for event in meanwhile:
        event(life)
    life.hosts.wipe(life.site)
    forget_state(life)
    life.site.has_old_export = True
    life.must(f"state import {file}")
    rebuild(life)


def start_empty(life):
    """The hosts and the state are lost, and the user runs `apply --empty` in place of `restore`."""
    lost = life.site.cluster
    life.hosts.wipe(life.site)
    forget_state(life)
    ended = life.build_cluster(predecessor=lost)
    if any(life.can_restore(each, STORES) for each in life.stores.backups(lost, *STORES)):
        is_named = "etcdpilot restore" in printed(ended)
        life.require("an empty start names the restore", is_named)
