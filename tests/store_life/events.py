"""What the user does, and what happens to the stores. `losses.py` has the disasters."""

import copy
import random
import traceback

from tests.simulation import folder
from tests.store_life import losses
from tests.store_life.life import KILLED, Life
from tests.store_life.model import SECOND, SIGNING_KEY, STORES, other_store
from tests.store_life.readers import audit, draw_target, judge_delivery, latest_backup
from tests.store_life.rules import Violation
from tests.store_life.sequence import LONGEST_WAIT


def save(life):
    life.write()
    is_scheduled = life.chance.random() < 0.6
    line = "backup save --scheduled" if is_scheduled else "backup save"
    if life.must(line, may_delete=is_scheduled, killed_at=life.draw_kill(36)).code == KILLED:
        return
    backup = latest_backup(life, STORES).item
    for store in STORES:
        is_there = life.stores.is_sound(backup, store) and backup.keys == life.site.timeline.keys
        has_ca = life.stores.copies_of_ca_key(life.site.cluster, store)
        life.require("a save brings the keys and the CA to both stores", is_there and has_ca, store)


def record(life):
    writes = (life.write() for _ in range(life.chance.randint(1, 5)))
    killed_at = life.draw_kill(40)
    ended = life.must("backup stream", may_delete=True, killed_at=killed_at, meanwhile=writes)
    if ended.code != KILLED:
        last = life.stores.segments(life.site.cluster, *STORES)[-1]
        is_complete = last.keys == life.site.timeline.keys and life.stores.is_sound(last, *STORES)
        life.require("a stopped recorder leaves its last write restorable", is_complete, last.name)
        if not life.has_faults:
            life.require("the second store has the last write", life.stores.is_sound(last, SECOND))


def prune(life):
    rule = life.chance.choice(("", "--keep-last 1", "--keep-last 2", "--keep-daily 14"))
    store = life.option_for(life.draw_stores())
    life.must(f"backup prune {rule} {store} --yes", may_delete=True, killed_at=life.draw_kill(8))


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


def repair(life):
    """Each damaged copy that the other store has whole must be whole afterwards."""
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
    if not losses.restore_target(life, draw_target(life)):
        life.require("a refused restore changes no key", life.keys() == life.site.timeline.keys)


def change_key(life):
    backup = life.site.backup
    if life.chance.random() < 0.3:
        life.note("new recovery key")
        backup["recovery-key"] = life.new_key()
    else:
        is_first = "encrypt-to" not in backup
        life.note("encryption begins" if is_first else "new key for encryption")
        life.has_faults |= is_first  # earlier files have no signature
        backup["encrypt-to"] = [life.new_key()]
    life.site.write_file()
    life.must("apply --yes --allow-revert")


def change_signer(life):
    """Follow the guide for a signing key that was exposed."""
    site = life.site
    if exposed := site.signer:
        life.note("new signer")
        (site.state / SIGNING_KEY).unlink()
        life.finish(f"backup sign {exposed} --yes", 30)
        site.backup["signed-by"].remove(exposed)
        site.write_file()
        life.must("apply --yes --allow-revert")


def rotate_ca(life):
    life.finish("pki rotate-ca --again --yes", 200)
    life.site.hand_out_certificates()


def other_cluster(life):
    """The user goes to the other site, saves a backup there, and may stay."""
    life.site, life.other_site = life.other_site, life.site
    if life.site.timeline is None:
        life.describe_site()
        life.build_cluster()
    save(life)
    if life.chance.random() < 0.5:
        life.site, life.other_site = life.other_site, life.site


def clone_of(site):
    return copy.deepcopy(site.settings), folder.copy_of(site.state)


def put_in_place(site, settings, state):
    site.settings = settings
    site.write_file()
    folder.put_back(site.state, state)


def outdated_clone(life):
    """A longer retention is applied. A clone from the cluster's first days goes on without it."""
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


USUAL = (save, record, prune, damage, wait, compact, audit, repair, undo, restore)
RARE = (change_key, change_signer, rotate_ca, other_cluster, outdated_clone)
DISASTERS = (lose_store, losses.lose_hosts, losses.lose_state, losses.lose_site, losses.start_empty)
EVENTS = {each.__name__: each for each in (*USUAL, *RARE, *DISASTERS)}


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
