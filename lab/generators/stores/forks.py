"""The loss of the site is played on spare hosts, while the first cluster lives on."""

import copy
from contextlib import contextmanager

from lab.generators.stores import losses, routine
from lab.generators.stores.model import STORES
from lab.generators.stores.readers import export
from lab.generators.stores.restores import Restore
from lab.generators.stores.targets import latest_backup, newest_data

WRITERS = (
    "backup save",
    "backup save --scheduled",
    "backup save --new-store",
    "backup prune --keep-last 1 --yes",
    "backup prune --keep-last 1 --old-cluster-ended --yes",
    "backup verify --repair",
    "backup stream",
    "pki rotate-ca --again --yes",
    "restore latest --yes-i-mean prod",
    "upkeep run",
)


@contextmanager
def at_spare_site(life):
    first, life.site = life.site, life.spare_site
    yield first
    life.site = first


def restore_beside(life, first, *options, export=None):
    """Use a copy of the first cluster file, with another host. Returns whether it has worked."""
    site = life.site
    destroy(life)
    site.settings = copy.deepcopy(first.settings) | life.hosts.settings(site)
    site.write_file()
    site.timeline, site.credentials = first.timeline, first.credentials
    if export:
        life.must(f"state import {export}")
    target = newest_data(life, STORES)
    words = ["restore", *target.words.split(), *losses.lineage_option(life).split(), *options]
    site.is_clone = bool(target.item) and Restore(life, target, is_clone=True).carry_out(words)
    return site.is_clone


def destroy(life):
    life.site.folder.mkdir(mode=0o700, exist_ok=True)
    life.hosts.wipe(life.site)
    losses.forget_state(life)
    life.site.is_clone = life.site.is_rehearsal = False


def staging_clone(life):
    """It stays, so that the two clusters take turns."""
    with at_spare_site(life) as first:
        if life.site.is_clone or restore_beside(life, first):
            work = (routine.save, save_and_read, routine.record, routine.prune, routine.rotate_ca)
            for action in life.chance.choices(work, (3, 2, 2, 3, 1), k=life.chance.randint(1, 3)):
                is_wrong = action in routine.DATED and life.chance.random() < 0.2
                with life.wrong_clock(life.chance.choice(routine.CLOCK_ERRORS) * is_wrong):
                    action(life)


def save_and_read(life):
    routine.save(life, may_be_killed=False)
    export(life, latest_backup(life, STORES))


def plain_rehearsal(life):
    with at_spare_site(life) as first:
        restore_beside(life, first)
        destroy(life)


def rehearsal(life, lines=()):
    """With `--rehearse`. Later commands may refuse, but must not write to a store."""
    with at_spare_site(life) as first:
        if restore_beside(life, first, "--rehearse"):
            life.write()
            for line in lines or life.chance.sample(WRITERS, 2):
                life.run(line)
        destroy(life)
