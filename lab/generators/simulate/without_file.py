"""Draws sequences for members of somebody else's units, which have no cluster file.

The user selects them with all their hosts, with one host, or with only their endpoints. The faults
and the stories are those of the other sequences, and `repair` takes the place of the commands that
need a file.
"""

import random
from copy import replace

from lab.generators.simulate import copies, regrets
from lab.generators.simulate.commands import BOTH_LOOKS, FROM_BACKUP, REBUILD, WITHOUT_FILE
from lab.generators.simulate.drawing import (
    FAULTS,
    PICKS,
    Action,
    Sequence,
    draw_command,
    occasion,
    weighted,
)
from lab.generators.simulate.site import SAVED
from lab.generators.simulate.variants import ALL_HOSTS, NEW, OLD, ONE_HOST, Variant
from lab.support.regret.stories import draw_story_without_file

SELECTIONS = {ALL_HOSTS: 7, ONE_HOST: 2, "--endpoints": 1}
# Few, because each process builds each of them once.
VARIANTS = {
    Variant("external", "off"): 5,
    Variant("external", "given", release=NEW): 2,
    Variant("external", "given", auth=True, release=NEW): 1,
    Variant("external", "off", members=5, release=OLD): 1,
}
SINGLE_MEMBER = Variant("external", "off", members=1)
# Nobody has a password to forget, and only the user could renew certificates.
HOST_FAULTS = {name: each for name, each in FAULTS.items() if name not in ("forget", "wait")}
HOST_FAULTS |= {"start": 1, "write": 2}
STORIES = {
    story: weight
    for story, (weight, _) in copies.STORIES.items()
    if story is not copies.unapplied_edits
}
IN_PLACE_OF = {"recover quorum": REBUILD, "recover data": REBUILD, "restore": FROM_BACKUP}
MOMENTS_OF_REBUILD = 70
MOSTLY = 0.8  # so many users also copy the data of a member when they save a backup


def draw_without_file(seed):
    chance = random.Random(f"without file {seed}")
    variant = weighted(chance, VARIANTS | {SINGLE_MEMBER: 1})
    variant = replace(variant, selection=weighted(chance, SELECTIONS))
    if variant.is_over_ssh and variant.members > 1 and chance.random() < 0.35:
        actions = story_of_copies(variant, chance)
    else:
        actions = [each for _ in range(chance.randint(1, 3)) for each in incident(variant, chance)]
    return Sequence(variant, tuple(actions), chance.random() < 0.7)


def incident(variant, chance):
    """Yield faults, a look with `status` and `doctor`, and a command."""
    name = weighted(chance, WITHOUT_FILE)
    if name == FROM_BACKUP:
        yield from backup(chance)
    while chance.random() < 0.4:
        yield Action(weighted(chance, HOST_FAULTS), chance.randrange(PICKS))
    if name == "repair" and chance.random() < 0.5:
        yield Action(chance.choice(("stop", "wipe", "damage", "lose")), chance.randrange(PICKS))
    elif name in ("repair", REBUILD):
        yield from occasion(chance.choice(("recover quorum", "recover data")), variant, chance)
    else:
        yield from occasion(name, variant, chance)
    yield from copies.perhaps(chance, 0.5, Action(BOTH_LOOKS))
    yield command(name, chance)


def backup(chance):
    yield Action("backup save")
    yield from copies.perhaps(chance, MOSTLY, Action(f"copy {SAVED}", chance.randrange(PICKS)))
    yield Action("write")


def story_of_copies(variant, chance):
    members = chance.sample(range(variant.members), variant.members)
    minority, majority = members[: variant.members // 2], members[variant.members // 2 :]
    told = list(weighted(chance, STORIES)(chance, minority, majority))
    first = [*copies.perhaps(chance, 0.3, Action(chance.choice(("only roles", "only deletes"))))]
    if any(each.name == "restore" for each in told):
        first += backup(chance)
    return [
        *first,
        *(in_place(each) for each in told if each.name != "restart"),
        *copies.perhaps(chance, 0.5, Action(BOTH_LOOKS)),
        command(chance.choice(("repair", "repair", REBUILD)), chance),
    ]


def command(name, chance):
    """A rebuild is killed late as often as early, because its last steps are the dangerous ones."""
    drawn = draw_command(name, chance)
    if name in (REBUILD, FROM_BACKUP) and drawn.killed_at:
        return replace(drawn, killed_at=chance.randint(1, MOMENTS_OF_REBUILD))
    return drawn


def in_place(action):
    return replace(action, name=IN_PLACE_OF.get(action.name, action.name))


def draw_regret_without_file(seed):
    chance = random.Random(f"regret without file {seed}")
    variant = replace(weighted(chance, VARIANTS), selection=ALL_HOSTS)
    lines = draw_story_without_file(chance, variant.members)
    if "type backup save" in lines and chance.random() < MOSTLY:
        lines.insert(lines.index("type backup save"), f"copy {SAVED} etcd-{chance.randrange(3)}")
    if chance.random() < 0.15:
        lines.insert(0, chance.choice(("only roles", "only deletes")))
    return sequence_of(variant, lines)


def sequence_of(variant, lines):
    """Read lines as those of `lab/support/regret/stories.py`."""
    return Sequence(variant, tuple(map(in_place, regrets.sequence_of(variant, lines).actions)))
