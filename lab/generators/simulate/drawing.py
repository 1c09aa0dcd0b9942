"""Draws a sequence from a seed, and makes it simpler."""

import random
from copy import replace
from dataclasses import dataclass

from lab.generators.simulate import in_pods
from lab.generators.simulate.commands import CHANGING, LOOKING, MAINTAINING, OF_EXTERNAL_CLUSTERS
from lab.generators.simulate.second_machine import COPIES
from lab.generators.simulate.sharing import with_sharing
from lab.generators.simulate.variants import (
    Variant,
    draw_variant,
    perhaps_in_pods,
    perhaps_with_lasting_certificates,
    perhaps_with_signer,
)

# Each is followed by `apply`.
EDITS = {
    "edit option": 3,
    "edit tls": 2,
    "edit auth": 1,
    "edit password": 0.5,
    "edit members": 1,
    "edit data": 0.5,
    "edit certificates": 0.5,
}
FAULTS = {
    "stop": 3,
    "wipe": 3,
    "damage": 2,
    "lose": 4,
    "return": 3,
    "reboot": 1,
    "forget": 0.3,
    "grow": 1,
    "fill": 1,
    "wait": 2,
}
DAYS = (0.05, 1, 300, 400)  # of `wait`; certificates last a year
PICKS = 60
MAINTAINED = 1 / 6
# Tests name these seeds for a situation that a stopped member would change.
NOT_MAINTAINED = (40068, 50505, 50889, 90049, 100289, 120027, 123101, 123136)
# At how many moments long commands can be killed, roughly.
MOMENTS = {
    "pki rotate-ca": 120,
    "migrate": 250,
    "restore": 80,
    "recover quorum": 80,
    "recover data": 80,
    "member replace": 80,
}
# With other sources of certificates, these are refused, and drawn less often.
CERTIFICATE_COMMANDS = {
    "own": ("pki renew", "pki rotate-ca", "pki rescue", "pki client", "pki status"),
    "signer": ("pki renew", "pki rotate-ca", "pki rescue", "pki client", "pki status"),
    "requested": ("pki request", "pki import"),
}
LONG_CHANGES = (
    *MOMENTS,
    *("member add", "member remove", "upgrade", "pki rescue"),
    *("edit option", "edit tls", "edit auth", "edit members", "edit data"),
)
DURING_COMMANDS = ("stop", "lose", "reboot", "return")
BESIDE_LOST_HOSTS = (
    *("repair", "repair", "restore", "recover quorum"),
    *("member replace", "apply", "doctor"),
)


@dataclass(frozen=True)
class Action:
    """`pick` chooses among the members, hosts or options that there are when its turn comes.
    `killed_at` counts the moments before and after each change, or names the last step. If the
    command does not succeed, the user may `repeat` it, or follow its `advice`."""

    name: str
    pick: int = 0
    killed_at: int | str | tuple[str, ...] = 0
    then: str = ""
    meanwhile: tuple[str, int] | None = None  # a fault, and the step after which it happens
    outdated: str = ""  # it is typed on a second machine, on which this is outdated
    failed_probe: tuple[str, int] | None = None  # one of `PROBES`, and a pick: see `unsettling.py`


@dataclass(frozen=True)
class Sequence:
    variant: Variant
    actions: tuple[Action, ...]
    hosts_return: bool = True  # at the end; otherwise lost ones are gone for good
    guards_reach_peers: bool = False  # so old members do not start beside a restored cluster


def draw(seed, *, only_pods=False, second=False):
    chance = random.Random(seed)
    variant = perhaps_with_signer(perhaps_in_pods(draw_variant(chance), seed), seed)
    variant = perhaps_with_lasting_certificates(variant, seed)
    if only_pods:
        tls = "off" if variant.tls == "off" else "own"
        selection = variant.selection.replace("--endpoints", "-f")
        variant = replace(
            variant, origin="built", tls=tls, consumers=False, selection=selection, in_pods=True
        )
    weights, faults = CHANGING | EDITS | dict.fromkeys(LOOKING, 0.4), FAULTS
    if variant.in_pods:
        weights = {name: each for name, each in weights.items() if name not in in_pods.NOT_DRAWN}
        weights, faults = weights | {"edit members": 4, "edit size": 1}, FAULTS | in_pods.FAULTS
    if variant.origin == "external":
        weights = {name: weights[name] for name in (*OF_EXTERNAL_CLUSTERS, "status", "doctor")}
    else:
        fitting = CERTIFICATE_COMMANDS.get(variant.tls, ())
        others = (name for name in weights if name.startswith("pki") and name not in fitting)
        weights |= {name: weights[name] / 6 for name in others}
    actions = []
    for _ in range(chance.randint(1, 4)):
        name = weighted(chance, weights)
        while chance.random() < 0.25:
            actions.append(Action(weighted(chance, faults), chance.randrange(PICKS)))
        if chance.random() < 0.7:
            actions += occasion(name, variant, chance)
        actions.append(draw_command(name, chance))
    if variant.origin == "adopted" and not variant.auth:
        actions[:0] = before_adoption(random.Random(-seed - 1))
    if variant.origin != "external":
        actions = with_second_machine(actions, weights, random.Random(f"second {seed}"), second)
    actions = with_sharing(actions, variant, seed, draw_command)
    fatal = random.Random(f"fatal {seed}")
    if variant.origin == "built" and fatal.random() < 0.15:
        actions.insert(0, draw_command("fatal change", fatal))
    elif fatal.random() < 0.05 and all(each.name != "adopt" for each in actions):
        actions.insert(0, Action("disaster", fatal.randrange(PICKS)))
    if variant.origin != "external" and seed not in NOT_MAINTAINED:
        actions = with_maintenance(actions, random.Random(f"maintenance {seed}"))
    actions += final_repair(faults, random.Random(f"repair {seed}"))
    return Sequence(variant, tuple(actions), chance.random() < 0.7)


def draw_half_done(seed, *, only_pods=False):
    """One long change is killed, late as often as early. Then a member fails, and `repair` runs."""
    chance = random.Random(f"half done {seed}")
    variant = draw(seed, only_pods=only_pods).variant
    if variant.origin == "external":
        variant = Variant(members=variant.members)
    names = [x for x in LONG_CHANGES if not (variant.in_pods and x in in_pods.NOT_DRAWN)]
    name = chance.choice(names)
    change = Action(name, chance.randrange(PICKS), chance.randint(10, MOMENTS.get(name, 60)))
    victim = chance.choice((change.pick, -1, chance.randrange(PICKS)))  # -1: the newest member
    fault = Action(chance.choice(("damage", "wipe", "lose", "lose", "fill")), victim)
    repair = Action("repair", then="advice")
    return Sequence(variant, (*occasion(name, variant, chance), change, fault, repair), False)


def draw_lost_hosts(seed, *, only_pods=False):
    """A recovery leaves lost hosts out. More repairs follow, while hosts return or are lost too."""
    chance = random.Random(f"lost hosts {seed}")
    variant = draw(seed, only_pods=only_pods).variant
    if variant.origin == "external" or variant.members == 1:
        variant = Variant(members=chance.choice((3, 5)), in_pods=only_pods)
    actions = [
        *occasion("recover quorum", variant, chance),
        Action("recover quorum", then="repeat"),
    ]
    for _ in range(chance.randint(2, 4)):
        for _ in range(chance.randint(0, 2)):
            fault = chance.choice(("return", "return", "lose", "lose", "wipe"))
            actions.append(Action(fault, chance.randrange(PICKS)))
        actions.append(draw_command(chance.choice(BESIDE_LOST_HOSTS), chance))
    return Sequence(variant, tuple(actions), chance.random() < 0.5)


def with_maintenance(actions, chance):
    """In one of six sequences, a member is stopped. In half of those, it is started later."""
    if chance.random() > MAINTAINED:
        return actions
    actions = list(actions)
    openings = ("adopt", "fatal change", "disaster")
    first = max((at + 1 for at, each in enumerate(actions) if each.name in openings), default=0)
    place = chance.randint(first, len(actions) - 1)
    stop, start = (draw_command(name, chance) for name in MAINTAINING)
    actions.insert(place, stop)
    if chance.random() < 0.5:
        actions.insert(chance.randint(place + 1, len(actions)), replace(start, pick=stop.pick))
    return actions


def final_repair(faults, chance):
    """Two of five sequences end with more faults, and `repair`."""
    if chance.random() > 0.4:
        return []
    names = [weighted(chance, faults) for _ in range(chance.randint(0, 2))]
    more = [Action(name, chance.randrange(PICKS)) for name in names]
    return [*more, replace(draw_command("repair", chance), meanwhile=None)]


def with_second_machine(actions, weights, chance, always):
    """In a third of the sequences. It has its copies from the beginning, or from a later `copy`."""
    first = next(place for place, each in enumerate(actions) if each.name in weights)
    if chance.random() > 1 / 3 and not always:
        return actions
    weights = {name: each for name, each in weights.items() if not name.startswith("state ")}
    weights |= {"apply": 25, "upkeep run": 6, "status": 2, "doctor": 2}
    actions = list(actions)
    for _ in range(chance.randint(1, 2)):
        command = draw_command(weighted(chance, weights), chance)
        command = replace(command, outdated=chance.choice(COPIES), meanwhile=None)
        actions.insert(chance.randint(first + 1, len(actions)), command)
    if chance.random() < 0.4:
        actions.insert(chance.randint(first + 1, len(actions) - 1), Action("copy"))
    return actions


def before_adoption(chance):
    """Half of the clusters that were built by hand are broken when `adopt` first sees them."""
    if chance.random() < 0.5:
        return []
    faults = [
        Action(chance.choice(("stop", "stop", "wipe", "lose", "lose")), chance.randrange(PICKS))
        for _ in range(chance.randint(1, 3))
    ]
    expiry = [Action("wait", DAYS.index(400))] if chance.random() < 0.3 else []
    then = chance.choice(("", "advice", "advice"))
    return [*faults, *expiry, Action("adopt", chance.randrange(PICKS), then=then)]


def occasion(command, variant, chance):
    """Faults after which a command is needed. Without them, it would mostly be refused."""
    member = chance.randrange(PICKS)
    match command:
        case "recover quorum":
            majority = range(member, member + (variant.members + 1) // 2)
            return [Action(chance.choice(("lose", "lose", "wipe")), each) for each in majority]
        case "recover data":
            count = chance.randint((variant.members + 1) // 2, variant.members)
            faults = ("damage", "damage", "damage", "lose")
            return [Action(chance.choice(faults), member + each) for each in range(count)]
        case "recover nospace":
            return [Action("fill")]
        case "recover password":
            return [Action("forget")]
        case "defrag":
            return [Action("grow")]
        case "pki rescue":
            return [Action("wait", DAYS.index(400))]
        case "upkeep run":
            return [Action(chance.choice(("wait", "fill", "grow", "lose")), member)]
    return []


def draw_command(name, chance):
    most_moments = MOMENTS.get(name, 40)
    return Action(
        name,
        pick=chance.randrange(PICKS),
        killed_at=round(most_moments ** chance.uniform(0.2, 1)) if chance.random() < 0.55 else 0,
        then=chance.choice(("", "", "repeat", "advice")),
        meanwhile=(chance.choice(DURING_COMMANDS), chance.randint(1, 6))
        if chance.random() < 0.2
        else None,
    )


def weighted(chance, weights):
    return chance.choices(list(weights), list(weights.values()))[0]


def simpler(sequence):
    """Sequences with one thing less."""
    actions, plain = sequence.actions, Variant()
    for place in range(len(actions)):
        yield replace(sequence, actions=actions[:place] + actions[place + 1 :])
    if sequence.variant.origin != "external":
        for name, value in vars(plain).items():
            if getattr(sequence.variant, name) != value:
                yield replace(sequence, variant=replace(sequence.variant, **{name: value}))
    if not sequence.hosts_return:
        yield replace(sequence, hosts_return=True)
    if sequence.guards_reach_peers:
        yield replace(sequence, guards_reach_peers=False)
    for place, action in enumerate(actions):
        for name in ("killed_at", "then", "meanwhile", "failed_probe", "pick"):
            value = getattr(Action(action.name), name)
            if getattr(action, name) != value:
                easier = replace(action, **{name: value})
                yield replace(sequence, actions=(*actions[:place], easier, *actions[place + 1 :]))
