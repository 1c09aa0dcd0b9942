"""What no command may do to the stores, also if it is killed."""

from collections import Counter
from contextlib import contextmanager

from tests.store_life.model import STORES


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


@contextmanager
def guarded(judge, stores, timeline, *, may_delete):
    """Judge the command that runs in this block for the cluster of the timeline."""
    cluster = timeline.cluster
    treasures = [treasures_in(stores, cluster, store) for store in STORES if may_delete]
    yield
    changes = stores.read_changes(timeline)
    touched = [*changes.added, *changes.deleted, *(old for old, _ in changes.replaced)]
    if touched and any(each.cluster is not cluster for each in stores.items.values()):
        foreign = [each for each in touched if each.item and each.item.cluster is not cluster]
        judge.require("another cluster's files are not touched", not foreign, names(foreign))
    if touched:
        lost = [old for old, new in changes.replaced if loses_data(old, new)]
        judge.require("no intact file is overwritten", not lost, names(lost))
    deleted = [each for each in changes.deleted if each.kind != "mark"]
    if intact := [each for each in deleted if each.is_intact]:
        judge.require("only pruning with current settings deletes", may_delete, names(intact))
    for store, backup, segment, ca_copies in treasures:
        kinds = {each.kind for each in deleted if each.store == store}
        if backup and kinds:
            stays = has_sound_since(stores, backup, store)
            judge.require("the newest sound backup stays", stays, f"{store}/{backup.name}")
        if segment and kinds:
            stays = has_sound_since(stores, segment, store)
            judge.require("the last recorded write stays", stays, f"{store}/{segment.name}")
        if ca_copies and "state" in kinds:
            left = stores.copies_of_ca_key(cluster, store)
            judge.require("the last copy of a CA key stays", left, names(ca_copies))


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
    own = (each for each in (item, *stores.newer_than(item)) if each.cluster is item.cluster)
    return any(stores.is_sound(each, store) for each in own if each.is_backup == item.is_backup)


def names(files):
    return ", ".join(f"{each.store}/{each.name}" for each in files)
