"""Draws containers and their mistake from a seed. All kinds are equally likely."""

from __future__ import annotations

from copy import replace
from random import Random

from lab.generators.broken.cases import SOUND, Case, Mistake, Wishes, possible
from lab.generators.broken.containers.installation import LAYOUTS, STYLES, Design, sound_services
from lab.generators.broken.containers.table import TABLE
from lab.generators.broken.installation import RELEASES
from lab.generators.broken.table import FIRST, LATER
from lab.support.programs import LabError

KINDS = sorted({each.kind for each in TABLE})


def draw(seed: int, wishes: Wishes) -> Case:
    """Every twentieth seed is sound. No mistake takes the data or the containers of all three."""
    random = Random(seed)
    name = next(iter(wishes.mistakes), random.choice(KINDS) if seed % 20 else SOUND)
    for _ in range(200):
        design = replace(draw_design(random), **wishes.design)
        moment = wishes.moment or random.choices((FIRST, LATER), (2, 3))[0]
        case = Case(seed, design, moment, *(sound_services(design) for _ in range(3)), [])
        if name == SOUND:
            return case
        if rows := possible(name, design, moment, TABLE):
            break
    else:
        raise LabError(f"no such containers can have {name}: see --list")
    row, subjects = random.choice(rows)
    subject = random.choice(subjects)
    on = wishes.on or random.choices(("one", "all"), (2, 1))[0]
    most = 2 if row.spoils_data or row.spoils_membership else 3
    services = case.members[:most] if on == "all" else [random.choice(case.members)]
    case.mistakes.append(Mistake(row, subject, {x.name: row.plant(x, subject) for x in services}))
    return case


def draw_design(random: Random) -> Design:
    style, storage = random.choice(STYLES), random.choice(("named", "directory"))
    has_user = style == "bitnami" or (storage == "directory" and random.random() < 0.5)
    return Design(
        layout=random.choices(LAYOUTS, (2, 1))[0],
        style=style,
        size=random.choice((1, 3)),
        release=random.choice(RELEASES),
        storage=storage,
        user="1001" if has_user else "",
        restart=random.choice(("always", "unless-stopped", "no")),
        names_containers=random.random() < 0.5,
        over_ssh=random.random() < 0.7,
    )
