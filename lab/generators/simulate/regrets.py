"""Tells the stories of `lab/support/regret` on simulated hosts."""

import random
import re
from copy import replace

from etcdpilot.model.spec.pod_spec import VOLUME_PATH
from lab.generators.simulate.actions import failing
from lab.generators.simulate.copies import ALL_HOSTS, VARIANTS
from lab.generators.simulate.drawing import Action, Sequence
from lab.generators.simulate.user import Harm
from lab.support.regret.judge import PREFIX, VERBS, Held, Irreversible, Output, RegretJudge
from lab.support.regret.stories import BY_HAND, draw_story, in_place

MOMENTS_OF_RESTORE = 80
OWN_KEY = re.compile(rb"%b\d+" % PREFIX.encode())  # it is written once


def draw_regret(seed):
    chance = random.Random(f"regret {seed}")
    weights = [weight * (2 if each.in_pods else 1) for each, weight in VARIANTS.items()]
    variant = chance.choices(list(VARIANTS), weights)[0]
    variant = replace(variant, selection=chance.choice(("directory", "-f", "--state")))
    lines = draw_story(chance, variant.members, has_shell=not variant.in_pods)
    if chance.random() < 0.15:
        writes = "only deletes" if variant.auth else chance.choice(("only roles", "only deletes"))
        lines.insert(0, writes)
    return sequence_of(variant, lines)


def sequence_of(variant, lines):
    return Sequence(variant, tuple(action for line in lines for action in actions_of(line)))


def actions_of(line):
    match line.split():
        case ["return", *_]:
            return [Action("return", ALL_HOSTS)]
        case ["image", *_]:
            return [Action("image")]
        case ["type", group, command, *_]:  # `actions.py` gives it its arguments
            return [Action(f"{group} {command}")]
        case ["lose", *names]:  # Kubernetes needs minutes to give a node up
            return [*(Action("lose", number_of(name)) for name in names), Action("wait")]
        case ["stop" | "start" | "wipe" | "roll-back" as fault, *names]:
            return [Action(fault.replace("-", " "), number_of(name)) for name in names]
        case [verb, place, *names] if verb in BY_HAND:
            return [Action(f"{verb} {place}", number_of(name)) for name in names]
    return [Action(line)]


def number_of(name):
    return int(name.rpartition("-")[2])


def is_of_regret(action):
    verb, _, rest = action.name.partition(" ")
    return verb in VERBS or (verb in BY_HAND and bool(rest))


def act(user, action):
    words = tuple(action.name.split())
    if words[0] in BY_HAND:
        move_by_hand(user, *words, user.members[action.pick % len(user.members)])
        return
    user.say(action.name)
    user.regret = user.regret or SimulatedRegret(user)
    user.regret.failed_probe = action.failed_probe
    try:
        user.regret.carry_out(words)
    except Irreversible as problem:
        raise Harm(str(problem)) from None


def move_by_hand(user, verb, place, member):
    """A shrunk sequence may lack the stop or the copy that this needs. Then nothing happens."""
    world = user.world
    machine = world.machines[member["host"]]
    path = next((re.split(r"/member\.|\.", each)[0] for each in machine.data), "")
    source, target = (path + place, path) if verb == "put-back" else (path, path + place)
    data = machine.data.get(source)
    is_open = verb != "copy" and any(each.data is data for each in world.processes)
    if data is None or is_open or machine.data.get(target):
        return
    user.say(f"on {member['host']}: {'cp -a' if verb == 'copy' else 'mv'} {source} {target}")
    machine.data[target] = replace(data) if verb == "copy" else machine.data.pop(source)
    if place.startswith("/"):
        machine.data.setdefault(path, None)
    if verb == "put-back":  # the promises follow one history
        user.notes.add(verb)
        world.promises.acknowledged &= data.store.writes
    world.settle()


def place_of(copy):
    """A copy within a volume has a path in the pod, or below its claim once that is set aside."""
    volume, _, inner = copy.path.partition("/")
    if not (volume and inner):
        return copy.place
    return f"{copy.place if '.' in volume else VOLUME_PATH}/data/{inner}"


def held(store, **more):
    writes = (str(bit) for bit in range(store.writes.bit_length()) if store.writes >> bit & 1)
    keys = (f"{key}={each.value}" for key, each in store.keys.items() if OWN_KEY.fullmatch(key))
    return Held(frozenset(writes), frozenset(keys), revision=store.revision, **more)


class SimulatedRegret(RegretJudge):
    def __init__(self, user):
        super().__init__()
        self.user, self.selection = user, user.site.selection
        self.failed_probe = None

    def type(self, words, killed_at=0):
        """A command that fails beside a failed probe is typed again when that works.

        So each mistake and each way back may stop at what it cannot read, but must lose nothing.
        """
        if self.user.site.variant.is_over_ssh:
            words = in_place(words, self.user.site.last_backup)
        if words[0] in ("repair", "undo") and "--yes" not in words:  # it has no terminal
            words = (*words, "--yes")
        printed = ""
        if self.failed_probe and words[:2] != ("backup", "list"):
            with failing(self.user, *self.failed_probe):
                result = self.user.type_literally(words, killed_at)
            if result.code <= 0:
                return Output(result.code, result.text)
            printed = result.text
        result = self.user.type_literally(words, killed_at)
        return Output(result.code, printed + result.text)

    def type_and_kill(self, words, percent):
        return self.type(words, 1 + percent * MOMENTS_OF_RESTORE // 100)

    def copies(self):
        return [
            held(each.store, place=place_of(each), is_in_use=not each.is_set_aside)
            for each in self.user.world.ledger.within_reach()
        ]

    def served(self):
        return [held(each.store) for each in self.user.world.leaders]
