"""Events after which `latest` could take older or undone data. Chance alone rarely builds them."""

from lab.generators.stores import losses, outages, routine
from lab.generators.stores.life import REFUSED
from lab.generators.stores.model import FIRST, SECOND, STORES
from lab.generators.stores.restores import restore_target
from lab.generators.stores.targets import Target, latest_backup


def let_second_store_lag(life):
    """Return a backup that only the first store has."""
    routine.save(life, may_be_killed=False)
    with outages.unmounted(life, SECOND, is_mount_point=True):
        return outages.save_without(life, SECOND)


def lose(life, *, with_state):
    """Wipe the hosts, and return the options that a restore needs then."""
    life.hosts.wipe(life.site)
    if not with_state:
        return ""
    losses.forget_state(life)
    return losses.lineage_option(life)


def require_refusal(life, words, rule):
    ended = life.run(f"restore {words} --trust-state-copy --yes-i-mean prod")
    life.require(rule, ended.code == REFUSED)
    return ended


def restore_lagging_store(life):
    let_second_store_lag(life)
    restore_target(life, latest_backup(life, (SECOND,)))


def hide_newer_store(life):
    let_second_store_lag(life)
    options = lose(life, with_state=life.chance.random() < 0.6)
    for is_mount_point in (True, False):
        with outages.unmounted(life, FIRST, is_mount_point=is_mount_point):
            require_refusal(life, f"latest {options}", "latest passes over no unmounted store")
    losses.rebuild(life, options)


def lose_site_twice(life):
    """The first restore undoes a write, and no backup follows it."""
    routine.replace_lost_stores(life)
    for _ in range(2):
        life.write()
        life.must("backup save")
    good = life.stores.backups(life.site.cluster, *STORES)[-2]
    restore_target(life, Target(good.name, STORES, good), lose(life, with_state=True))
    losses.lose_site(life)


def cut(life, item):
    life.note("cut in both stores", item.name)
    life.has_faults = True
    for file in life.stores.files_of(item, *STORES):
        if file.kind in ("snapshot", "segment") and file.is_intact:
            life.stores.damage(file, file.content[:10])


def damage_newest(life):
    """The newest snapshot or the end of the recording is cut, and the other kind is older."""
    for event in life.chance.sample((routine.save, routine.record), 2):
        event(life)
    if newest := life.stores.newest(life.site.cluster, *STORES):
        cut(life, newest)
    losses.rebuild(life, lose(life, with_state=life.chance.random() < 0.5))
