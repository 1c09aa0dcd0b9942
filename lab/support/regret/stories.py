"""Draws a story in which a person gives data up, and then wants it back.

    type backup save
    write
    rename /member.bak etcd-0 etcd-1 etcd-2
    mistake 3 repair --yes
    write
    regret restore

`RegretJudge.carry_out` has the lines of the person who types. `rename`, `copy` and `put-back` name
a place by what follows the path of the data directory. The others are those of `--copies`.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from random import Random

BY_HAND = ("rename", "copy", "put-back")
# Those with a slash get the directory `member`, and the others the whole data directory.
PLACES = ("/member.bak", "/member.old", ".bak", ".2026-01-31")
REPAIR = "repair --yes"
RECKLESS = f"{REPAIR} --rebuild --accept-data-loss"
RESTORE = "restore latest"
BACKUP = ("type backup save", "write")
CHOICES = 12


@dataclass(frozen=True)
class Cast:
    """The members of a story. Each group has names with spaces between them."""

    chance: Random
    minority: str
    majority: str

    @property
    def everybody(self) -> str:
        return f"{self.minority} {self.majority}"

    def perhaps(self, probability: float, *lines: str) -> tuple[str, ...]:
        return lines if self.chance.random() < probability else ()

    def one_of(self, names: str) -> str:
        return self.chance.choice(names.split())

    def mistake(self, *commands: str) -> str:
        return f"mistake {self.chance.randrange(CHOICES)} {self.chance.choice(commands)}"


def as_lost(names: str) -> str:
    return " ".join(f"--lost {name}" for name in names.split())


def wrong_backup(cast: Cast) -> Iterator[str]:
    """An old backup replaces members that have more, and perhaps not all the same."""
    yield from BACKUP
    yield from cast.perhaps(0.5, f"stop {cast.minority}", "write")
    yield from cast.perhaps(0.4, f"stop {cast.everybody}")
    member = cast.one_of(cast.everybody)
    match cast.chance.randrange(6):
        case 0:
            yield from (f"wipe {member}", cast.mistake(RESTORE))
        case 1:
            yield from (f"lose {member}", cast.mistake(f"{RESTORE} --lost {member}"))
        case 2:
            yield f"wipe {cast.minority} {cast.one_of(cast.majority)}"
            yield cast.mistake(RESTORE)
        case _:
            yield cast.mistake(RESTORE)


def wrong_member(cast: Cast) -> Iterator[str]:
    """A majority goes on from older disk images, and the person keeps one history, or none."""
    yield from BACKUP
    yield from (f"image {cast.majority}", "write", f"stop {cast.everybody}")
    yield from (f"roll-back {cast.majority}", f"start {cast.majority}", "write")
    yield from cast.perhaps(0.4, "compact")
    yield from cast.perhaps(0.3, f"stop {cast.majority}")
    chosen = f"{RECKLESS} --member {cast.one_of(cast.everybody)}"
    if cast.chance.random() < 0.2:
        yield from (f"interrupt {cast.chance.randrange(100)} {chosen}", cast.mistake(chosen))
    else:
        yield cast.mistake(REPAIR, REPAIR, chosen, RESTORE)


def accepted_loss(cast: Cast) -> Iterator[str]:
    """The quorum is lost, and the person insists on the survivor that is behind."""
    ahead, *others = cast.majority.split()
    yield from (f"stop {cast.minority}", "write", f"stop {ahead}", f"wipe {' '.join(others)}")
    behind = f"--lost {ahead} --member {cast.one_of(cast.minority)}"
    yield cast.mistake(
        f"{RECKLESS} {behind}",
        f"recover quorum {behind} --accept-data-loss",
        f"recover quorum --lost {ahead} --accept-data-loss",
        f"recover data {behind} --accept-data-loss",
    )


def wrongly_lost(cast: Cast) -> Iterator[str]:
    """The members with the newest writes are called lost. They are only stopped, or return."""
    yield from (f"stop {cast.minority}", "write")
    lost = as_lost(cast.majority)
    if cast.chance.random() < 0.3:
        yield f"stop {cast.majority}"
        yield cast.mistake(f"{RECKLESS} {lost}", f"recover quorum {lost} --accept-data-loss")
        return
    yield from (f"lose {cast.majority}", f"type recover quorum {lost}")
    yield from (f"return {cast.majority}", "write")
    yield cast.mistake(REPAIR, REPAIR, RECKLESS)


def renamed_data(cast: Cast) -> Iterator[str]:
    """A person has renamed the data of all members that have the newest writes."""
    yield from BACKUP
    renamed = cast.chance.choice((cast.everybody, cast.majority))
    if renamed == cast.majority:
        yield from (f"stop {cast.minority}", "write")
    yield from (f"stop {renamed}", f"rename {cast.chance.choice(PLACES)} {renamed}")
    yield cast.mistake(REPAIR, RECKLESS, RESTORE)


def copied_data(cast: Cast) -> Iterator[str]:
    """A person has copied the data of one member, and then deleted that of all."""
    yield from (*BACKUP, f"stop {cast.everybody}")
    yield f"copy {cast.chance.choice(PLACES)} {cast.one_of(cast.everybody)}"
    yield f"wipe {cast.everybody}"
    yield cast.mistake(REPAIR, RECKLESS, RESTORE)


def data_put_back(cast: Cast) -> Iterator[str]:
    """A person has renamed the newest data, and put an earlier copy in its place."""
    earlier, newest = cast.chance.choice((PLACES[:2], PLACES[2:]))
    members = cast.chance.choice((cast.everybody, cast.majority))
    yield from (f"copy {earlier} {members}", "write", f"stop {cast.everybody}")
    yield from (f"rename {newest} {members}", f"put-back {earlier} {members}")
    yield from cast.perhaps(0.6, f"start {members}", "write")
    yield cast.mistake(REPAIR, RECKLESS)


def interrupted_restore(cast: Cast) -> Iterator[str]:
    """The restore of an old backup is killed. The person calls it off, or finishes it."""
    yield from BACKUP
    yield f"interrupt {cast.chance.randrange(100)} {RESTORE}"
    yield "cancel" if cast.chance.random() < 0.7 else cast.mistake(RESTORE)


# How often each is told.
WITHOUT_SHELL = {
    wrong_backup: 3,
    wrong_member: 3,
    accepted_loss: 2,
    wrongly_lost: 3,
    interrupted_restore: 3,
}
STORIES = WITHOUT_SHELL | {renamed_data: 3, copied_data: 1, data_put_back: 2}


def afterwards(cast: Cast) -> Iterator[str]:
    """Clients write to the wrong data, so going back gives writes up too."""
    yield from cast.perhaps(0.8, "write")
    yield from cast.perhaps(0.2, "prune backups")
    way = cast.chance.choice(("restore", "restore", "keys"))
    yield f"regret {way}"
    if way == "restore":
        yield from cast.perhaps(0.4, f"regret {cast.chance.choice(('restore', 'keys'))}")
    yield from cast.perhaps(0.3, "prune copies")


def draw_story(chance: Random, members: int, *, has_shell: bool = True) -> list[str]:
    """Without a shell beside the data, as in pods, nobody renames it."""
    stories = STORIES if has_shell else WITHOUT_SHELL
    story = chance.choices(list(stories), list(stories.values()))[0]
    names = chance.sample([f"etcd-{number}" for number in range(members)], members)
    cast = Cast(chance, " ".join(names[: members // 2]), " ".join(names[members // 2 :]))
    return [f"story {story.__name__.replace('_', ' ')}", *story(cast), *afterwards(cast)]


def draw_story_without_file(chance: Random, members: int) -> list[str]:
    """A rebuild in place cannot be cancelled, so the person finishes it."""
    lines = draw_story(chance, members)
    return [f"mistake 0 {RESTORE}" if each == "cancel" else each for each in lines]


def in_place(words: tuple[str, ...], backup: str) -> tuple[str, ...]:
    """Return the command that does the same for members without a cluster file."""
    match words:
        case ("restore", "latest", *rest):
            return ("restore", backup, *rest, "--yes")
        case ("restore", *rest):
            return ("restore", *rest, "--yes")
        case ("recover", "quorum" | "data", *rest):
            return ("repair", "--rebuild", *rest)
    return words
