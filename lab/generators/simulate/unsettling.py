"""Adds pending edits of the cluster file, and probes that fail, to the commands of any sequence.

They have a random source of their own, so a seed has the same commands and faults without them.
"""

import random
from dataclasses import replace

from lab.generators.simulate.commands import CHANGING, LOOKING, MAINTAINING, REPAIRING
from lab.generators.simulate.copy_faults import ALL_DRAFTS
from lab.generators.simulate.drawing import EDITS, PICKS, Action
from lab.generators.simulate.world.probes import PROBES
from lab.support.regret.judge import VERBS

COMMANDS = (*CHANGING, *EDITS, *LOOKING, *MAINTAINING, *REPAIRING)
WITH_EDIT, WITH_FAILED_PROBE = 0.3, 0.25


def unsettled(sequence, seed):
    chance = random.Random(f"unsettled {seed}")
    names = [action.name for action in sequence.actions]
    # A cluster that is adopted later has no file yet, and an external one has none to edit.
    first_edit = names.index("adopt") + 1 if "adopt" in names else 0
    if sequence.variant.origin == "external":
        first_edit = len(names)
    actions = []
    for place, action in enumerate(sequence.actions):
        if action.name.partition(" ")[0] in VERBS:  # its judge expects that the way back works
            if chance.random() < WITH_EDIT:
                actions.append(Action(chance.choice(ALL_DRAFTS), chance.randrange(PICKS)))
            actions.append(action)
            continue
        if action.name not in COMMANDS or action.outdated:
            actions.append(action)
            continue
        if chance.random() < WITH_EDIT and place >= first_edit:
            actions.append(Action(chance.choice(ALL_DRAFTS), chance.randrange(PICKS)))
        failed_probe = (chance.choice(list(PROBES)), chance.randrange(PICKS))
        fails = chance.random() < WITH_FAILED_PROBE
        actions.append(replace(action, failed_probe=failed_probe) if fails else action)
    return replace(sequence, actions=tuple(actions))
