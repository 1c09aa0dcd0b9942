"""Sequences in which the copies of the data disagree, or the cluster file is ahead of the cluster.

Each tells one of six stories with random details, and ends with a command that could do harm.
"""

import random
from copy import replace

from lab.generators.simulate.copy_faults import DRAFTS
from lab.generators.simulate.drawing import PICKS, Action, Sequence, draw_command
from lab.generators.simulate.variants import Variant

# Few, because each process builds each of them once.
VARIANTS = {
    Variant(): 4,
    Variant(tls="off"): 6,
    Variant(tls="off", auth=True): 2,
    Variant(auth=True): 1,
    Variant(tls="off", members=5): 2,
    Variant(tls="off", origin="adopted"): 3,
    Variant(tls="off", in_pods=True): 2,
}
WITHOUT_CONSENT = ("apply", "up", "restart", "member start", "upkeep run")
SWITCH = ("stop", "give the cluster")  # how the title of that step of a restore begins
ALL_HOSTS = 2  # the pick with which `return` brings three hosts back


def perhaps(chance, probability, *actions):
    return actions if chance.random() < probability else ()


def each(name, members):
    return [Action(name, member) for member in members]


def returned_majority(chance, minority, majority):
    """A majority is given up. It returns after the recovery, and clients write to it."""
    yield from perhaps(chance, 0.4, *each("stop", minority), Action("write"))
    yield from each("lose", majority)
    yield Action(chance.choice(("recover quorum", "repair", "restore")), then="advice")
    yield Action("return", ALL_HOSTS)
    yield from perhaps(chance, 0.8, Action("write"))
    yield from perhaps(chance, 0.3, *each("stop", majority))


def older_images(chance, minority, majority):
    """After a power cut, a majority has older disk images. It may go on with them."""
    yield from (Action("image"), Action("write", chance.randrange(PICKS)))
    yield from perhaps(chance, 0.2, Action(chance.choice(("backup save", "restart"))))
    yield from each("stop", (*majority, *minority))
    yield from each("roll back", majority)
    if chance.random() < 0.8:
        yield from each("start", majority)
        yield Action("write", chance.randrange(PICKS))
        yield from perhaps(chance, 0.6, Action("compact"))
        yield from perhaps(chance, 0.7, Action("forget log", chance.randrange(PICKS)))
        yield from perhaps(chance, 0.2, *each("stop", majority))


def newer_backup(chance, minority, majority):
    """A backup is saved while a minority is down. Then only that minority is left."""
    yield from each("stop", minority)
    yield from (Action("write"), Action("backup save"))
    yield from perhaps(chance, 0.3, Action("compact"))
    for member in majority:
        yield Action(chance.choice(("wipe", "wipe", "lose")), member)
    yield from perhaps(chance, 0.4, *each("start", minority))


def unapplied_edits(chance, minority, majority):
    """The cluster file has edits that nobody has applied, or lacks a user. Then members fail."""
    for _ in range(chance.randint(1, 2)):
        yield Action(chance.choice((*DRAFTS, "user by hand")), chance.randrange(PICKS))
    for member in chance.choice((minority, minority, minority, majority, ())):
        yield Action(chance.choice(("wipe", "wipe", "stop", "damage", "lose")), member)


def hidden_majority(chance, minority, majority):
    """The controller reaches only a minority. The majority serves, and all hosts reach it."""
    yield from perhaps(chance, 0.7, *each(chance.choice(("stop", "stop", "damage")), minority))
    yield from each("hide", majority)


def interrupted_restore(chance, minority, majority):
    """A restore is killed after it has stopped the old members. Somebody starts them again."""
    yield from each("stop", chance.choice(((), minority, majority, (*minority, *majority))))
    yield Action("restore", killed_at=chance.choice((SWITCH, SWITCH, SWITCH, "configure")))
    started = chance.choice((minority, majority, majority, (*minority, *majority)))
    yield from each("start", started)
    yield from perhaps(chance, 0.8, Action("write"))
    yield from perhaps(chance, 0.6, *each("stop", started))


# How often each is told, and the commands beside `repair` with which it may end.
STORIES = {
    returned_majority: (3, WITHOUT_CONSENT),
    older_images: (4, (*WITHOUT_CONSENT, "member replace", "recover quorum")),
    newer_backup: (2, ("recover quorum", "recover data", "apply")),
    unapplied_edits: (3, ()),
    hidden_majority: (1, ("recover quorum",)),
    interrupted_restore: (2, (*WITHOUT_CONSENT, "recover quorum")),
}


def draw_copies(seed):
    chance = random.Random(f"copies {seed}")
    story = chance.choices(list(STORIES), [weight for weight, _ in STORIES.values()])[0]
    variant = chance.choices(list(VARIANTS), list(VARIANTS.values()))[0]
    if story is hidden_majority:  # all pods are reached through the same API server
        variant = replace(variant, in_pods=False)
    members = chance.sample(range(variant.members), variant.members)
    minority, majority = members[: variant.members // 2], members[variant.members // 2 :]
    actions = list(story(chance, minority, majority))
    # `apply` would delete roles that the cluster file lacks, and the ledger would not see that.
    writes = "only deletes" if variant.auth else chance.choice(("only roles", "only deletes"))
    actions[:0] = perhaps(chance, 0.4, Action(writes))
    fault = Action(chance.choice(("stop", "wipe", "damage", "lose")), chance.choice(members))
    actions += perhaps(chance, 0.15, fault)
    actions += perhaps(chance, 0.1, Action(chance.choice(DRAFTS), chance.randrange(PICKS)))
    others = [name for name in STORIES[story][1] if not (variant.in_pods and name == "up")]
    name = chance.choice(others) if others and chance.random() < 0.4 else "repair"
    command = replace(draw_command(name, chance), meanwhile=None)
    if name.startswith("member"):
        command = replace(command, pick=minority[0])
    if chance.random() < 0.6:
        command = replace(command, killed_at=0, then="advice")
    return Sequence(variant, (*actions, command), chance.random() < 0.7)
