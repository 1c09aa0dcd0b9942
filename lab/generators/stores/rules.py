"""What no command may do to the stores, also if it is killed."""

from collections import Counter

from lab.generators.stores.model import STORES
from lab.generators.stores.retention import due_backups, due_segments


class Violation(AssertionError):
    def __init__(self, rule, detail):
        super().__init__(f"Not true: {rule}. {detail}")
        self.rule = rule


class Judge:
    """Counts a rule only where it could have been broken."""

    def __init__(self):
        self.counts = Counter()

    def require(self, rule, holds, detail=""):
        self.counts["check", rule] += 1
        if not holds:
            raise Violation(rule, detail)


class Guard:
    """Made before a command runs at a site. `policy` is None if the command may delete nothing."""

    def __init__(self, judge, stores, site, policy):
        self.require, self.stores, self.site, self.policy = judge.require, stores, site, policy
        self.cluster, self.known = site.cluster, set(stores.items.values())
        self.treasures = [treasures_in(stores, self.cluster, store) for store in STORES if policy]
        self.sound = {store: self.sound_in(store) for store in STORES if policy}

    def sound_in(self, store):
        own = self.stores.announced(self.cluster, store)
        return {each for each in own if self.stores.is_sound(each, store)}

    def judge(self, changes, now):
        if self.site.is_rehearsal:
            self.require(
                "a rehearsal changes no store", not changes.touched, names(changes.touched)
            )
        if changes.touched:
            self.check_owners(changes)
            lost = [old for old, new in changes.replaced if loses_data(old, new)]
            self.require("no intact file is overwritten", not lost, names(lost))
        deleted = [each for each in changes.deleted if each.kind != "mark"]
        if intact := [each for each in deleted if each.is_intact]:
            self.require("only pruning with current settings deletes", self.policy, names(intact))
        if self.policy and self.cluster.protected > self.cluster.confirmed:
            early = [each for each in deleted if each.item.timeline.number < self.cluster.protected]
            self.require("a possible fork deletes nothing from before it", not early, names(early))
        for store, *treasures in self.treasures:
            if any(each.store == store for each in deleted):
                self.check_treasures(store, *treasures)
                self.check_retention(store, now)

    def check_owners(self, changes):
        """A clone may add files to the backups from which it comes, such as a copy of its state."""
        if all(each.cluster is self.cluster for each in self.known):
            return
        foreign = [x for x in changes.touched if x.item and x.item.cluster is not self.cluster]
        allowed = [x for x in changes.added if x.item and x.item.cluster is self.cluster.origin]
        foreign = [each for each in foreign if each not in allowed]
        self.require("another cluster's files are not touched", not foreign, names(foreign))

    def check_treasures(self, store, backup, segment, ca_copies):
        if backup:
            stays = has_sound_since(self.stores, backup, store)
            self.require("the newest sound backup stays", stays, f"{store}/{backup.name}")
        if segment:
            stays = has_sound_since(self.stores, segment, store)
            self.require("the last recorded write stays", stays, f"{store}/{segment.name}")
        if ca_copies:
            left = self.stores.copies_of_ca_key(self.cluster, store)
            self.require("the last copy of a CA key stays", left, names(ca_copies))

    def check_retention(self, store, now):
        left = self.sound_in(store)
        items = [x for x in self.stores.items.values() if x in left or x in self.sound[store]]
        backups = [each for each in items if each.is_backup and self.site.trusts(each)]
        for backup in due_backups(backups, self.policy, now, self.site.clock_error):
            stays = any(each.name in self.stores.twins(backup) for each in left)
            self.require("a backup that is due stays", stays, f"{store}/{backup.name}")
        for segment in due_segments([each for each in items if not each.is_backup], now):
            if self.site.trusts(segment):
                stays = segment in left
                self.require("a recorded write that is due stays", stays, f"{store}/{segment.name}")


def loses_data(old, new):
    """Manifests and segments may get another signature, or the date of a drill."""
    is_same = new.is_intact and new.item is old.item and old.kind not in ("snapshot", "state")
    return old.is_intact and not is_same


def treasures_in(stores, cluster, store):
    backup = stores.newest_sound(stores.backups(cluster, store), store)
    segment = stores.newest_sound(stores.segments(cluster, store)[-1:], store)
    return store, backup, segment, stores.copies_of_ca_key(cluster, store)


def has_sound_since(stores, item, store):
    """The command may have stored a newer one in its place."""
    same = map(stores.items.get, stores.twins(item)) if item.is_backup else (item,)
    own = (each for each in (*same, *stores.newer_than(item)) if each.cluster is item.cluster)
    return any(stores.is_sound(each, store) for each in own if each.is_backup == item.is_backup)


def names(files):
    return ", ".join(f"{each.store}/{each.name}" for each in files)
