"""Tells the stories of `lab/support/regret` with real etcd."""

from __future__ import annotations

from random import Random

from lab.generators.sequences.copies import CopiesRunner
from lab.generators.sequences.drawing_copies import RELEASES
from lab.generators.sequences.places import BOOT, LAYOUTS, Place, interrupted_command
from lab.generators.sequences.running import PATIENCE, Run, Violation
from lab.generators.sequences.sequence import Command, ExpectedState, Sequence, Variant, Words
from lab.support.regret.judge import PREFIX, VERBS, Held, Irreversible, Output, RegretJudge
from lab.support.regret.stories import BY_HAND, draw_story, draw_story_without_file
from lab.support.waits import until

JOURNAL_LINES_OF_RESTORE = 24


def draw_regret(seed: int) -> Sequence:
    chance = Random(f"regret {seed}")
    commands = tuple(Command(tuple(line.split())) for line in draw_story(chance, 3))
    variant = Variant(tls=chance.random() < 0.4, auth=chance.random() < 0.25)
    return Sequence(chance.choice(RELEASES), 3, commands, variant)


def draw_regret_without_file(seed: int) -> Sequence:
    chance = Random(f"regret without file {seed}")
    commands = tuple(Command(tuple(line.split())) for line in draw_story_without_file(chance, 3))
    layout = chance.choice(("debian", "etcd-conf", "etcdadm"))
    variant = Variant(tls=bool(LAYOUTS[layout].certificates), without_file=layout)
    return Sequence(chance.choice(RELEASES), 3, commands, variant)


def is_about_regret(sequence: Sequence) -> bool:
    return any(command.words[0] in (*VERBS, *BY_HAND) for command in sequence.commands)


class RegretRunner(CopiesRunner):
    def __init__(self, place: Place, agreed: ExpectedState, found: Run) -> None:
        super().__init__(place, agreed, found)
        self.judge = RealRegret(self)
        found.regrets = self.judge.counts

    def carry_out(self, command: Command) -> None:
        match command.words:
            case (verb, place, *names) if verb in BY_HAND:
                self.found.said.append(f"# {command}")
                for name in names:
                    self.machines.move_by_hand(name, verb, place)
            case (verb, *_) if verb in VERBS:
                self.found.said.append(f"# {command}")
                try:
                    self.judge.carry_out(command.words)
                except Irreversible as problem:
                    raise Violation(f"{problem}\n{self.output[-1500:]}") from None
            case ("write",) if self.judge.last and not self.clusters():
                pass  # the mistake was refused, and the outage goes on
            case _:
                super().carry_out(command)


class RealRegret(RegretJudge):
    """Each write creates a key, and its value stands for both."""

    def __init__(self, runner: RegretRunner) -> None:
        super().__init__()
        self.runner, self.place = runner, runner.place

    def confirmed(self, words: Words) -> Words:
        if words[0] in ("restore", "recover"):
            return (*words, *self.place.confirmed)
        return words if "--yes" in words or words[:2] == ("backup", "list") else (*words, "--yes")

    def type(self, words: Words) -> Output:
        code, self.runner.output = self.runner.type(self.confirmed(words))
        return Output(code, self.runner.output)

    def type_and_kill(self, words: Words, percent: int) -> Output:
        moment = f"after:{1 + percent * JOURNAL_LINES_OF_RESTORE // 100}"
        words = self.place.as_typed(self.confirmed(words))
        code, text = self.place.run(interrupted_command(moment, *words), PATIENCE)
        self.runner.note(words, code, text)
        self.place.time_passes()
        return Output(code, text)

    def copies(self) -> list[Held]:
        machines = self.runner.machines
        return [
            Held(writes, writes, place, place == f"{machines.data(name)}/member")
            for name in self.runner.names
            if name not in machines.lost
            for place, writes in machines.databases(name).items()
        ]

    def served(self) -> list[Held]:
        return [self.served_by(names[0]) for names in self.runner.clusters().values()]

    def served_by(self, name: str) -> Held:
        values = ("get", PREFIX, "--prefix", "--print-value-only")
        writes = frozenset(until(lambda: self.runner.ask(name, *values), BOOT).split())
        header = until(lambda: self.runner.read(name), BOOT)
        return Held(writes, writes, revision=header["revision"])
