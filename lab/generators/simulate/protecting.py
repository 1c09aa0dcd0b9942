"""Adds encrypted backups and the recorder to a sequence. It runs one command at a time, so the
recorder runs for some seconds between the others, and catches up with them."""

import random
from copy import replace

from lab.generators.simulate.drawing import PICKS, Action, draw_command


def protected(sequence, seed):
    if sequence.variant.origin == "external":
        return sequence
    chance, actions = random.Random(f"protection {seed}"), list(sequence.actions)
    first = next((at + 1 for at, each in enumerate(actions) if each.name == "adopt"), 0)
    added = [Action("encrypt", chance.randrange(PICKS)) for _ in range(chance.randint(0, 2))]
    added += [draw_command("backup stream", chance) for _ in range(chance.randint(1, 3))]
    for action in added:
        actions.insert(chance.randint(first, len(actions)), replace(action, meanwhile=None))
    if chance.random() < 0.5:
        actions.append(draw_command("restore", chance))
    return replace(sequence, actions=tuple(actions))
