"""Backups and moments, as the user or a printed command names them."""

from dataclasses import dataclass

from lab.generators.simulate.advice import suggestions
from lab.generators.stores.model import Item


@dataclass(frozen=True)
class Target:
    """A backup or a moment as the user names it, and the item that has it, if there is one."""

    words: str
    stores: tuple[str, ...]
    item: Item | None
    revision: int = 0

    @property
    def keys(self):
        return self.item.timeline.keys_at(self.revision or self.item.revision)

    @property
    def position(self):
        return self.item.timeline.number, self.revision or self.item.revision

    @property
    def as_option(self):
        return self.words if self.words.startswith("--") else f"--backup {self.words}"

    @property
    def form(self):
        return self.words if "latest" in self.words else self.as_option.split()[0]


def latest_backup(life, stores):
    backups = life.stores.backups(life.site.cluster, *stores)
    return Target("latest", stores, backups[-1] if backups else None)


def latest_moment(life, stores):
    segments = life.stores.segments(life.site.cluster, *stores)
    return Target("--at latest", stores, segments[-1] if segments else None)


def draw_target(life):
    stores, cluster = life.draw_stores(), life.site.cluster
    targets = [latest_backup(life, stores)]
    if backups := life.stores.backups(cluster, *stores):
        backup = life.chance.choice(backups)
        targets.append(Target(backup.name, stores, backup))
    if segments := life.stores.segments(cluster, *stores):
        segment = life.chance.choice(segments)
        base = life.stores.base_of(segment)
        written = [x for x in segment.timeline.writes if base.revision <= x < segment.revision]
        revision = life.chance.choice([*written, segment.revision])
        targets.append(Target(f"--revision {revision}", stores, segment, revision))
        targets.append(latest_moment(life, stores))
    return life.chance.choice(targets)


def newest_data(life, stores):
    newest = life.stores.newest(life.site.cluster, *stores)
    return (latest_moment if newest and not newest.is_backup else latest_backup)(life, stores)


def answers_in(ended):
    """List the words of each restore that an error prints."""
    commands = suggestions(ended.err.rpartition("✗")[2], complete=True)
    return [list(each) for each in commands if each[0] == "restore"]


def option_in(words, option):
    return words[words.index(option) + 1] if option in words else ""


def target_of(life, words, stores):
    """Return what a printed restore names. It has no item if that is not of this cluster."""
    own = life.stores.announced(life.site.cluster, *stores)
    if revision := int(option_in(words, "--revision") or 0):
        segments = [each for each in own if not each.is_backup]
        holders = [x for x in segments if life.stores.base_of(x).revision <= revision <= x.revision]
        sound = [each for each in holders if life.can_restore(each, stores)]
        return Target(f"--revision {revision}", stores, next(iter(sound + holders), None), revision)
    if "latest" in words:
        return (latest_moment if "--at" in words else latest_backup)(life, stores)
    backup = next((each for each in own if each.name in words), None)
    return Target(backup.name if backup else words[1], stores, backup)
