"""All events of a life, and the loop that runs them. Larger groups have their own modules."""

import copy
import random
import traceback

from lab.generators.simulate import folder
from lab.generators.stores import forks, losses, older_data, outages, routine
from lab.generators.stores.life import KILLED, Life
from lab.generators.stores.model import STORES, other_store
from lab.generators.stores.readers import audit, judge_delivery
from lab.generators.stores.restores import restore_target
from lab.generators.stores.retention import HOUR
from lab.generators.stores.rules import Violation
from lab.generators.stores.sequence import LONGEST_WAIT
from lab.generators.stores.targets import draw_target, latest_backup

UNCONFIRMED = (
    "backup prune --keep-last 1",
    "backup prune --keep-last 1 --old-cluster-ended",
    "kv undo /app/ --backup latest",
    "pki rotate-ca --again",
    "restore latest",
)


def damage(life):
    """New files are hit more often, because old ones give way to them."""
    chance = life.chance
    files = [each for each in life.stores.files.values() if each.is_intact and each.kind != "mark"]
    if not files:
        return
    kinds = sorted({each.kind for each in files})
    (kind,) = chance.choices(kinds, [2 if each in ("snapshot", "segment") else 1 for each in kinds])
    files = [each for each in files if each.kind == kind]
    file = chance.choice(files[-2:] if chance.random() < 0.6 else files)
    content = file.content
    at = int(chance.random() * len(content) * 0.95)
    results = {
        "changed": content[:at] + bytes([content[at] ^ 0xFF]) + content[at + 1 :],
        "cut": content[:at],
        "emptied": b"",
        "missing": None,
    }
    how = chance.choice(["changed", "changed", *results])  # the one that no listing shows
    twin = life.stores.files.get((other_store(file.store), file.name))
    for each in (file, twin) if twin in files and chance.random() < 0.4 else (file,):
        life.note(f"{how} {kind}", f"{each.store}/{each.name}")
        life.stores.damage(each, results[how])
    life.has_faults = True


def delete_copies(life):
    """Delete the copies of the state with the present CAs, those of the newest backup, or all."""
    stores = life.chance.choice((STORES, STORES, STORES[:1], STORES[1:]))
    copies = [each for each in life.stores.present(*stores) if each.kind == "state"]
    present = [each for each in copies if life.site.ca_key in each.ca_keys]
    backup = latest_backup(life, stores).item
    newest = [each for each in copies if each.item is backup]
    for file in life.chance.choice((present, present, newest, copies)):
        life.note("missing state", f"{file.store}/{file.name}")
        life.stores.damage(file, None)
    life.has_faults = True


def repair(life):
    """Each damaged copy that the other store has whole must be whole afterwards."""
    routine.replace_lost_stores(life)
    stores = life.stores
    curable = [
        (item, store)
        for store in STORES
        for item in stores.announced(life.site.cluster, store)
        if not stores.is_whole(item, store) and life.can_restore(item, (other_store(store),))
    ]
    if life.run("backup verify --repair", killed_at=life.draw_kill(10)).code == KILLED:
        life.run("backup verify --repair")
    for item, store in curable:
        life.require("a repair uses the other store", stores.is_whole(item, store), item.name)


def wait(life):
    life.hosts.pass_time(life.chance.choice((LONGEST_WAIT, LONGEST_WAIT / 2, 3600)))


def compact(life):
    """The recorder cannot continue its chain afterwards."""
    life.write()
    life.hosts.compact(life.site, life.write())


def undo(life):
    life.write()
    target = latest_backup(life, STORES)
    ended = life.run("kv undo /app/ --backup latest --yes")
    judge_delivery(life, target, ended, "kv undo", life.keys)
    if ended.code == 0:
        life.write(target.keys)


def restore(life):
    life.write()
    if not restore_target(life, draw_target(life)):
        life.require("a refused restore changes no key", life.keys() == life.site.timeline.keys)


def other_cluster(life):
    """The user goes to the other site, saves a backup there, and may stay."""
    life.site, life.other_site = life.other_site, life.site
    if life.site.timeline is None:
        life.describe_site()
        life.build_cluster()
    routine.save(life)
    if life.chance.random() < 0.5:
        life.site, life.other_site = life.other_site, life.site


def clone_of(site):
    return copy.deepcopy(site.settings), folder.copy_of(site.state)


def put_in_place(site, settings, state):
    site.settings = settings
    site.write_file()
    folder.put_back(site.state, state)


def unapplied_keep(life):
    """For a while, the file has a shorter retention. The judge goes by the applied one."""
    site = life.site
    routine.replace_lost_stores(life)
    life.must("backup prune --yes", may_delete=True)
    applied = {key: site.backup[key] for key in ("keep", "stream")}
    site.backup.update(keep={"last": 1}, stream={"keep": "1s"})
    site.write_file()
    site.backup.update(applied)
    life.write()
    line = life.chance.choice(("backup save --scheduled", "backup prune --yes"))
    life.must(line, may_delete=True)
    site.write_file()


def outdated_clone(life):
    """A longer retention is applied. A clone from the cluster's first days goes on without it."""
    routine.replace_lost_stores(life)
    site = life.site
    site.backup["keep"] = {"last": site.backup["keep"].get("last", 1) + 1}
    site.write_file()
    life.must("apply --yes")
    life.write()
    current = clone_of(site)
    put_in_place(site, *site.clone)
    life.run("backup save --scheduled")
    life.run(life.chance.choice(("backup prune --yes", "backup prune --keep-last 1 --yes")))
    signers = site.signers
    site.clone = clone_of(site)
    put_in_place(site, *current)
    site.trust(signers)
    life.note("back from the clone")


def lose_store(life):
    losses.lose_store(life, life.chance.choice(STORES))


def wrong_clock(life):
    routine.replace_lost_stores(life)
    with life.wrong_clock(life.chance.choice(routine.CLOCK_ERRORS)):
        life.chance.choice((routine.save, *routine.DATED))(life)


def slow_new_machine(life):
    """A fast clock is not drawn here: etcd would reject the certificates that it dates."""
    with life.wrong_clock(life.chance.choice((-2 * HOUR, -600))):
        life.chance.choice((losses.lose_site, losses.lose_site, restore))(life)


def old_export(life):
    meanwhile = life.chance.sample((routine.rotate_ca, routine.save, routine.record, restore), 2)
    losses.return_with_export(life, meanwhile)


def unconfirmed(life):
    life.write()
    life.run(life.chance.choice(UNCONFIRMED))
    site = life.site
    is_same = life.keys() == site.timeline.keys and site.ca_key == site.cluster.ca_keys[-1]
    life.require("an unconfirmed command changes nothing", is_same and not life.changes.touched)


GROUPS = (
    (*routine.DATED, wait, compact, audit, repair, undo, restore, unconfirmed, unapplied_keep),
    (routine.change_key, routine.change_signer, routine.rotate_ca, routine.end_old_cluster),
    (other_cluster, outdated_clone, forks.staging_clone, forks.plain_rehearsal, forks.rehearsal),
    (damage, delete_copies, wrong_clock, lose_store, outages.unmount_store, outages.fill_store),
    (losses.lose_hosts, losses.lose_state, losses.lose_site, losses.start_empty),
    (losses.lose_site_and_key, outages.lose_site_and_mounts, slow_new_machine, old_export),
    (older_data.restore_lagging_store, older_data.hide_newer_store),
    (older_data.damage_newest, older_data.lose_site_twice),
)
EVENTS = {each.__name__: each for group in GROUPS for each in group}


def live(hosts, sequence):
    """Run a sequence up to its first broken rule."""
    with hosts.fresh(sequence):
        life = Life(hosts, sequence)
        try:
            life.describe_site()
            life.build_cluster()
            for event in sequence.events:
                life.site.clone = life.site.clone or clone_of(life.site)
                life.chance = random.Random(event.seed)
                life.note(event.name)
                EVENTS[event.name](life)
        except Violation as violation:
            life.broken_rule = violation.rule
            life.transcript.append(str(violation))
        except Exception as error:
            life.broken_rule = f"the test raises no {type(error).__name__}"
            life.transcript.append(traceback.format_exc())
    return life
