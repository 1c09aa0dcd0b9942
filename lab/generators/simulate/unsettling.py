"""Adds a revocation, pending edits of the cluster file, and probes that fail, to any sequence.

They have a random source of their own, so a seed has the same commands and faults without them.
"""

import random
from copy import replace

from lab.generators.simulate.commands import (
    CHANGING,
    FROM_BACKUP,
    LOOKING,
    MAINTAINING,
    REBUILD,
    REPAIRING,
)
from lab.generators.simulate.copy_faults import ALL_DRAFTS
from lab.generators.simulate.drawing import EDITS, PICKS, Action, draw_command
from lab.generators.simulate.operated.sequences import REQUESTS, Happening
from lab.generators.simulate.world.probes import PROBES
from lab.support.regret.judge import VERBS

COMMANDS = (*CHANGING, *EDITS, *LOOKING, *MAINTAINING, *REPAIRING, REBUILD, FROM_BACKUP)
ASKING = ("request", "approve", *REQUESTS)
WITH_EDIT, WITH_FAILED_PROBE = 0.3, 0.25
WITH_REVOCATION = 0.25


def unsettled(sequence, seed):
    chance = random.Random(f"unsettled {seed}")
    names = [action.name for action in sequence.actions]
    # A cluster that is adopted later has no file yet, and an external one has none to edit.
    first_edit = names.index("adopt") + 1 if "adopt" in names else 0
    if sequence.variant.origin == "external":
        first_edit = len(names)
    actions = []
    for place, action in enumerate(sequence.actions):
        is_command = action.name in COMMANDS or action.name.partition(" ")[0] in VERBS
        if not is_command or action.outdated:
            actions.append(action)
            continue
        if chance.random() < WITH_EDIT and place >= first_edit:
            actions.append(Action(chance.choice(ALL_DRAFTS), chance.randrange(PICKS)))
        failed_probe = (chance.choice(list(PROBES)), chance.randrange(PICKS))
        fails = chance.random() < WITH_FAILED_PROBE
        actions.append(replace(action, failed_probe=failed_probe) if fails else action)
    return with_revocation(replace(sequence, actions=tuple(actions)), seed)


def with_revocation(sequence, seed):
    """Put `pki revoke` before a command of some sequences, or at their end."""
    chance, actions = random.Random(f"revocation {seed}"), sequence.actions
    names = [action.name for action in actions]
    has_own_ca = sequence.variant.origin != "external" and sequence.variant.tls in ("own", "signer")
    is_of_regret = any(name.partition(" ")[0] in VERBS for name in names)
    if chance.random() > WITH_REVOCATION or not has_own_ca or is_of_regret:
        return sequence
    first = names.index("adopt") + 1 if "adopt" in names else 0
    places = [at for at, name in enumerate(names) if at >= first and name in COMMANDS]
    place = chance.choice([*places, len(actions)])
    added = [draw_command("pki revoke", chance)]
    if chance.random() < WITH_FAILED_PROBE:
        probe = (chance.choice(list(PROBES)), chance.randrange(PICKS))
        added = [replace(added[0], failed_probe=probe)]
    if chance.random() < WITH_EDIT:
        added.insert(0, Action(chance.choice(ALL_DRAFTS), chance.randrange(PICKS)))
    return replace(sequence, actions=(*actions[:place], *added, *actions[place:]))


def unsettled_operator(sequence, seed):
    """Let probes fail in some rounds, and edit the spec just before some requests and approvals.

    Such an edit is pending, because no round comes between the two.
    """
    chance = random.Random(f"unsettled {seed}")
    happenings = []
    for happening in sequence.happenings:
        if happening.name in ASKING and chance.random() < WITH_EDIT:
            happenings.append(Happening(chance.choice(("option", "upgrade")), has_round=False))
        failed_probe = (chance.choice(list(PROBES)), chance.randrange(PICKS))
        fails = happening.has_round and chance.random() < WITH_FAILED_PROBE
        happenings.append(replace(happening, failed_probe=failed_probe) if fails else happening)
    return replace(sequence, happenings=tuple(happenings))
