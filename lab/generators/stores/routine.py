"""What the user does with a running cluster: backups, recording, pruning, and new keys."""

import shlex

from lab.generators.stores.life import KILLED
from lab.generators.stores.model import SECOND, SIGNING_KEY, STORES
from lab.generators.stores.readers import lacks_state
from lab.generators.stores.retention import DAY, HOUR
from lab.generators.stores.targets import latest_backup

CLOCK_ERRORS = (-365 * DAY, -3 * DAY, -2 * HOUR, 2 * HOUR, 3 * DAY, 30 * DAY, 365 * DAY)


def replace_lost_stores(life):
    """Accept a new store in place of a lost one, if `doctor` advises it."""
    if not life.has_lost_store or life.site.knows_stores:
        return
    findings = life.run("doctor -o json").document["findings"]
    if missing := [each for each in findings if each["rule"] == "BAK-019"]:
        advice = [x["argv"] for x in missing[0]["commands"] if "--new-store" in x["argv"]]
        life.require("doctor says how to replace a store", advice)
        life.write()
        life.must(shlex.join(advice[0][1:]))
        check_saved(life)


def save(life, *, may_be_killed=True):
    replace_lost_stores(life)
    life.write()
    is_scheduled = life.chance.random() < 0.6
    line = "backup save --scheduled" if is_scheduled else "backup save"
    killed_at = life.draw_kill(36) if may_be_killed else 0
    if life.must(line, may_delete=is_scheduled, killed_at=killed_at).code != KILLED:
        check_saved(life)


def check_saved(life):
    life.site.knows_stores = True
    backup = latest_backup(life, STORES).item
    for store in STORES:
        is_there = life.stores.is_sound(backup, store) and backup.keys == life.site.timeline.keys
        has_ca = life.stores.copies_of_ca_key(life.site.cluster, store)
        life.require("a save brings the keys and the CA to both stores", is_there and has_ca, store)


def record(life):
    replace_lost_stores(life)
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
    replace_lost_stores(life)
    rule = life.chance.choice(("", "--keep-last 1", "--keep-last 2", "--keep-daily 14"))
    store = life.option_for(life.draw_stores())
    life.must(f"backup prune {rule} {store} --yes", may_delete=True, killed_at=life.draw_kill(8))


def end_old_cluster(life):
    """Say that the cluster from before the loss of the site has ended."""
    replace_lost_stores(life)
    life.site.cluster.confirmed = life.site.timeline.number
    life.must("backup prune --old-cluster-ended --yes", may_delete=True)


def change_key(life):
    replace_lost_stores(life)
    backup = life.site.backup
    if life.chance.random() < 0.3:
        return change_recovery_key(life, life.new_key())
    is_first = "encrypt-to" not in backup
    life.note("encryption begins" if is_first else "new key for encryption")
    life.has_faults |= is_first  # earlier files have no signature
    backup["encrypt-to"] = [life.new_key()]
    life.site.write_file()
    life.must("apply --yes --allow-revert")


def change_recovery_key(life, public):
    life.note("new recovery key")
    life.site.backup["recovery-key"] = public
    life.site.write_file()
    life.must("apply --yes --allow-revert")
    for store in STORES:
        life.require("a new recovery key opens a copy", not lacks_state(life, store), store)


def change_signer(life):
    """Follow the guide for a signing key that was exposed."""
    site = life.site
    if exposed := site.signer:
        life.note("new signer")
        replace_lost_stores(life)
        if site.cluster.blind_restores:
            end_old_cluster(life)
        (site.state / SIGNING_KEY).unlink()
        life.finish(f"backup sign {exposed} --yes", 30)
        site.backup["signed-by"].remove(exposed)
        site.write_file()
        life.must("apply --yes --allow-revert")


def rotate_ca(life):
    replace_lost_stores(life)
    life.finish("pki rotate-ca --again --yes", 200)
    life.site.hand_out_certificates()


DATED = (save, record, prune)  # they issue no certificate, so they work with any clock
