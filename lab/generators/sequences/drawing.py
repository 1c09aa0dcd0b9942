"""Creates a random sequence before anything runs. The same seed always gives the same sequence."""

from __future__ import annotations

from copy import replace
from random import Random

from lab.generators.sequences.places import LAYOUTS
from lab.generators.sequences.sequence import (
    NEXT_RELEASES,
    Command,
    ExpectedState,
    Fault,
    Moment,
    Sequence,
    Variant,
    Words,
)

# How often each command is chosen, relative to the others.
COMMANDS = {
    "set": 3,
    "member add": 4,
    "member remove": 3,
    "member replace": 3,
    "member move-leader": 1,
    "member update": 1,
    "member promote": 1,
    "restart": 3,
    "upgrade": 5,
    "defrag": 2,
    "backup save": 1,
    "restore": 2,
    "recover quorum": 2,
    "recover nospace": 1,
    "pki renew": 2,
    "pki rotate-ca": 2,
    "upkeep run": 4,
    "user": 3,
    "password root": 2,
    "down": 2,
    "up": 1,
    "decline": 3,
}
FAULTS = {
    "kill controller": 6,
    "suspend controller": 2,
    "kill member": 4,
    "suspend member": 2,
    "cut off member": 2,
    "cut off controller": 2,
    "crash host": 2,
    "wipe": 1,
    "fill disk": 3,
    "also": 2,
    "edit": 2,
    "take over": 1,
}
DECLINED = ("member add", "member remove", "member replace", "upgrade", "restart")
# Only during these commands may a member lose its data. An acknowledged write may exist on only two
# of three members. If one of them is being replaced, the other one has the last copy.
STEADY = ("set", "restart", "upgrade", "defrag", "backup", "pki", "upkeep", "up", "decline")
WITHOUT_DRAFT = ("set", "user", "password", "decline", "destroy")
RETENTIONS = ("1h", "2h", "3h", "4h")


def draw(seed: int, length: int = 0, *, hosts: bool = False) -> Sequence:
    """The sequence of this seed. `length`: number of commands; by default 3 to 6. Only clusters on
    `hosts` can be adopted."""
    chance = Random(f"sequence {seed}")
    release = chance.choice(list(NEXT_RELEASES))
    members = chance.choice((1, 2, 3, 3, 3, 3, 3, 5))
    sequence = Sequence(release, members, (), draw_variant(chance, hosts=hosts))
    agreed, commands = ExpectedState.at_first(sequence), list[Command]()
    length = length or chance.randint(3, 6)
    while len(commands) < length:
        words = draw_command(chance, agreed, chosen(chance, COMMANDS))
        if words is None or agreed.after(words) is None:
            continue
        command = Command(words, draw_faults(chance, agreed, words))
        commands.append(command)
        agreed = agreed.after_all(command) or agreed
    if chance.random() < 0.2:
        killed = Fault(draw_moment(chance, timed=False), ("kill", "controller"))
        commands.append(Command(("destroy",), (killed,)))
    commands = with_revocation(commands, sequence, Random(f"revocation {seed}"))
    return replace(sequence, commands=with_drafts(commands, Random(f"drafts {seed}")))


def with_revocation(commands: list[Command], sequence: Sequence, chance: Random) -> list[Command]:
    """Put the revocation of a client before one command, in a third of the clusters with TLS."""
    if not sequence.variant.tls or chance.random() > 1 / 3:
        return commands
    place, agreed = chance.randrange(len(commands)), ExpectedState.at_first(sequence)
    for command in commands[:place]:
        agreed = agreed.after_all(command) or agreed
    words = ("pki", "revoke", "retired")
    faults = tuple(x for x in draw_faults(chance, agreed, words) if x.words[0] != "also")
    return [*commands[:place], Command(words, faults), *commands[place:]]


def with_drafts(commands: list[Command], chance: Random) -> tuple[Command, ...]:
    """Put a pending edit of the cluster file before half of the commands."""
    drafted = list[Command]()
    for command in commands:
        if command.words[0] not in WITHOUT_DRAFT and chance.random() < 0.5:
            drafted.append(Command(("draft",)))
        drafted.append(command)
    return tuple(drafted)


def draw_variant(chance: Random, *, hosts: bool) -> Variant:
    auth = chance.random() < 0.5
    if hosts and chance.random() < 0.5:
        name = chance.choice(list(LAYOUTS))
        return Variant(bool(LAYOUTS[name].certificates), auth, name)
    return Variant(chance.random() < 0.7, auth)


def chosen(chance: Random, weights: dict[str, int]) -> str:
    return chance.choices(list(weights), list(weights.values()))[0]


def draw_command(chance: Random, agreed: ExpectedState, kind: str) -> Words | None:
    """None if this kind of command is not possible now."""
    match kind.split():
        case ["set"]:
            return ("set", "auto-compaction-retention", chance.choice(RETENTIONS))
        case ["member", "add"]:
            free = [name for number in range(6) if (name := f"etcd-{number}") not in agreed.members]
            return ("member", "add", chance.choice(free)) if free else None
        case ["member", "remove" | "replace" | "move-leader" | "update" as verb]:
            return ("member", verb, chance.choice(sorted(agreed.members)))
        case ["upgrade"]:
            return ("upgrade", chance.choice(NEXT_RELEASES[agreed.release]))
        case ["user"]:
            return ("user", f"app-{len(agreed.users)}")
        case ["decline"]:
            declined = draw_command(chance, agreed, chance.choice(DECLINED))
            return ("decline", *declined) if declined else None
        case words:
            return tuple(words)


def draw_faults(chance: Random, agreed: ExpectedState, words: Words) -> tuple[Fault, ...]:
    """Zero to two faults. At most one of them begins at a step, because the controller can be
    stopped only once."""
    if words[0] == "decline":
        return ()
    faults = list[Fault]()
    for number in range(chance.choices((0, 1, 2), (2, 5, 2))[0]):
        happens = draw_fault(chance, agreed, words, chosen(chance, FAULTS))
        if happens is None:
            continue
        timed = number > 0 and any(fault.moment.step for fault in faults)
        faults.append(Fault(draw_moment(chance, timed=timed), happens))
    kinds = {fault.words[0] for fault in faults}
    return tuple(faults[:1] if kinds >= {"wipe", "also"} else faults)


def draw_moment(chance: Random, *, timed: bool) -> Moment:
    if timed or chance.random() < 0.2:
        return Moment("at", 0, 100 * chance.randint(1, 30))
    step = min(chance.randint(1, 8), chance.randint(1, 8))  # most changes are short
    side = chance.choice(("before", "in", "after"))
    return Moment(side, step, 10 * chance.randint(1, 40) if side == "in" else 0)


def draw_fault(chance: Random, agreed: ExpectedState, words: Words, kind: str) -> Words | None:
    member = chance.choice([*sorted(agreed.members), "leader"])
    time = f"{500 * chance.randint(1, 10)}"
    match kind:
        case "kill controller":
            return ("kill", "controller")
        case "suspend controller":
            return ("suspend", "controller", time, "ms")
        case "kill member":
            return ("kill", member)
        case "suspend member":
            return ("suspend", member, time, "ms")
        case "cut off member":
            return ("cut-off", member, time, "ms")
        case "cut off controller":
            return ("cut-off", "controller-from", member, time, "ms")
        case "crash host":
            return ("crash", member)
        case "wipe":
            return ("wipe", member) if len(agreed.members) > 2 and words[0] in STEADY else None
        case "fill disk":
            joins = words[:2] == ("member", "add") and int(words[2].removeprefix("etcd-")) >= 3
            return ("fill-disk", words[2], time, "ms") if joins else None
        case "edit":
            return ("edit", "auto-compaction-retention", chance.choice(RETENTIONS))
        case "take over":
            return ("take-over",) if words[0] in ("member", "upgrade", "set", "restart") else None
        case _:
            after = agreed.after(words) or agreed
            also = draw_command(
                chance, after, chance.choice(("member add", "member remove", "restart"))
            )
            return ("also", *also) if also and after.after(also) else None
