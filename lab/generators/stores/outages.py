"""A store is not mounted, or is full, for a while."""

from contextlib import contextmanager

from lab.generators.stores import losses, routine
from lab.generators.stores.life import printed
from lab.generators.stores.model import STORES, other_store
from lab.generators.stores.quota import used_in
from lab.generators.stores.targets import latest_backup

WRITERS = ("backup stream", "backup prune --yes", "backup verify --repair", "upkeep run")


@contextmanager
def unmounted(life, store, *, is_mount_point):
    """The store is the mount point itself, which stays as an empty directory, or lies below it."""
    path, volume = life.hosts.home / store, life.hosts.home / f"volume-of-{store}"
    life.note(f"the {store} store is not mounted")
    life.has_faults = True
    life.stores.roots[store] = path.rename(volume)
    if is_mount_point:
        path.mkdir(mode=0o700)
    yield
    life.require("nothing is written in place of a missing store", not list(path.glob("*")), store)
    life.stores.roots[store] = volume.rename(path)


def unmount_store(life, store=None):
    store = store or life.chance.choice(STORES)
    if not life.site.knows_stores:
        routine.save(life, may_be_killed=False)
    with unmounted(life, store, is_mount_point=life.chance.random() < 0.5):
        save_without(life, store)
        life.run(life.chance.choice(WRITERS), may_delete=True)
        life.require("verify fails for a missing store", life.run("backup verify").code)
        life.require("doctor reports a missing store", "BAK-019" in life.run("doctor -o json").out)


def lose_site_and_mounts(life):
    """The new machine has not mounted the stores yet."""
    if not life.site.knows_stores:
        routine.save(life, may_be_killed=False)
    life.hosts.wipe(life.site)
    losses.forget_state(life)
    first, second = (unmounted(life, each, is_mount_point=False) for each in STORES)
    with first, second:
        is_named = str(life.hosts.home / STORES[0]) in printed(life.run("doctor"))
        life.require("doctor names a store that does not exist", is_named)
        ended = life.run("restore latest --yes-i-mean prod")
        life.require("nothing is restored without a store", ended.code and not life.site.ca_key)
    losses.rebuild(life, losses.lineage_option(life))


def save_without(life, store):
    revision = life.write()
    life.run("backup save --scheduled", may_delete=True)
    stores = (other_store(store),)
    backup = latest_backup(life, stores).item
    is_saved = backup and backup.revision == revision and life.stores.is_sound(backup, *stores)
    life.require("the other store stands in", is_saved)
    return backup


@contextmanager
def full(life, store, room=0):
    path = life.hosts.home / store
    life.note(f"the {store} store is full")
    life.has_faults = True
    life.hosts.capacities = {str(path): used_in(path) + room}
    yield
    life.hosts.capacities = {}


def fill_store(life):
    """With a little room, only some files of a backup fit."""
    routine.replace_lost_stores(life)
    store = life.chance.choice(STORES)
    with full(life, store, life.chance.choice((0, 0, 4_000, 16_000))):
        save_without(life, store)
        life.run(life.chance.choice(WRITERS), may_delete=True)
