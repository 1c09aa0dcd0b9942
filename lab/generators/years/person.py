"""The person on call, who never looks unless a message arrives, and then does what it says."""

import re
from collections import Counter
from pathlib import Path

from lab.generators.simulate.world.ledger import EVERYTHING
from lab.generators.years.certificates import Expiry
from lab.generators.years.faults import ColleaguesChange, Typo
from lab.generators.years.judge import ADVICE, Objection, kind_of
from lab.generators.years.messages import DAY, HOUR

DELAYS = (3 * HOUR, 8 * HOUR, 16 * HOUR, 3 * DAY, 3 * DAY, 9 * DAY)
OVERLOOKED = 0.1  # of the first messages about an expiry that is more than 40 days away
MOST_COMMANDS, MOST_ATTEMPTS = 10, 4  # for one matter
# These complete a recipe. Other commands that are left after a cure are its alternatives.
LAST_STEPS = frozenset({"delivered", "--repair"})
# Advice with these words stands under a condition, such as "if the host is gone for good".
CONDITIONAL = (
    *("--lost", "HOST", "member remove", "--new-store", "restore", "destroy"),
    *("pki forget", "--in-place", "upkeep accept", "take-over", "--remove", "--new-ca"),
    "--accept-data-loss",
)


def commands_of(documents):
    return [each for document in documents for each in document.get("commands", ()) if each["argv"]]


def is_continued(words, typed):
    """Tell whether a command has asked to be run again after another one."""
    return words != typed[-1] and typed.count(words) < 2 and LAST_STEPS.isdisjoint(words)


class Person:
    def __init__(self, team, judge, chance):
        self.team, self.judge, self.chance, self.world = team, judge, chance, team.world
        self.inbox = {}  # the messages, by the fault or the expiry that they name
        self.due = {}  # when each of these is dealt with
        self.others = {}  # by key, the unsolved messages that name neither
        self.overlooked = set()
        self.attempts = Counter()
        self.worked_at = 0.0

    def receive(self, messages):
        """Sort the messages of one run, and draw when to act on them."""
        time = self.world.now // HOUR * HOUR + self.chance.choice(DELAYS)
        is_careless = self.chance.random() < OVERLOOKED
        for message in messages:
            self.others.pop(message.key, None)
            if not message.asks_for_action:
                for earlier in self.inbox.values():
                    earlier.pop(message.key, None)
                continue
            faults = [each for each in self.judge.faults if each.is_named_by(message)]
            expiries = [each for each in self.judge.expiries if each.is_named_by(message)]
            if not (faults or expiries) and self.judge.faults:
                self.others[message.key] = message
            elif not (faults or expiries):  # what a cured fault has left behind
                self.note(message, message, time)
            for fault in faults:
                self.note(fault, message, time + fault.repair_seconds)
            for expiry in expiries:
                is_far = expiry.end > time + 40 * DAY
                if is_careless and is_far and expiry not in self.overlooked:
                    self.team.say(f"the person overlooks the expiry of {expiry.holder}")
                    self.overlooked.add(expiry)
                elif expiry.is_running:
                    self.note(expiry, message, time)

    def note(self, matter, message, time):
        self.inbox.setdefault(matter, {})[message.key] = message
        self.due.setdefault(matter, time)

    def is_open(self, matter):
        return matter in self.judge.faults or matter in self.judge.expiries

    def work(self):
        """Deal with all that is due: first by hand, then with the commands of the messages."""
        self.worked_at = self.world.now
        matters = [each for each, time in self.due.items() if time <= self.world.now]
        faults = [each for each in matters if each in self.judge.faults]
        for fault in faults:
            self.team.say(f"the person attends to {fault.name}")
            fault.mend()
        self.world.settle()
        self.judge.look()
        for matter in sorted(matters, key=lambda each: each not in faults):
            is_renewed = isinstance(matter, Expiry) and not self.is_open(matter)
            if self.team.station.is_on and not is_renewed:
                self.resolve(matter)
            self.conclude(matter)

    def conclude(self, matter):
        """Advice may fail while another fault lasts. Then it is tried again after that one."""
        others = [each for each in self.judge.faults if each is not matter]
        times = [self.due.get(each, self.world.now + 2 * DAY) for each in others]
        if not self.is_open(matter):
            del self.due[matter], self.inbox[matter]
        elif times and self.attempts[matter] < MOST_ATTEMPTS:
            self.attempts[matter] += 1
            self.due[matter] = max(min(times), self.world.now + HOUR)
        else:
            is_fault = matter in self.judge.faults
            raise Objection(ADVICE, matter.name if is_fault else f"expiry of {kind_of(matter)}")

    def resolve(self, matter):
        messages = list(self.inbox[matter].values())
        is_given = self.team.setup.tls == "given" and matter in self.judge.expiries
        if is_given:
            self.team.say("the person gets new certificates from the company")
            self.team.site.issue_certificates()
        for message in messages:
            self.copy_named_files(message.text)
        self.follow(commands_of(each.document for each in messages), matter)

    def follow_others(self):
        """Follow the messages that are left when all faults are cured."""
        while self.others:
            _, message = self.others.popitem()
            self.follow(commands_of([message.document]), None)

    def follow(self, commands, matter):
        """Type them in order until the matter is settled. What a command advises comes next."""
        typed = []
        while commands and len(typed) < MOST_COMMANDS:
            words = self.completed(commands.pop(0))
            if words is None or (words in typed and not is_continued(words, typed)):
                continue
            if typed and not self.is_open(matter) and LAST_STEPS.isdisjoint(words):
                continue
            typed.append(words)
            commands[:0] = self.type(words, matter)
            self.judge.look()

    def completed(self, command):
        """Return its words with the placeholders filled in, or None if it does not apply."""
        line = f" {' '.join(command['argv'])} "
        conditions = [word for fault in self.judge.faults for word in fault.conditions]
        if any(f" {each} " in line and each not in conditions for each in CONDITIONAL):
            return None
        values = {
            "HOST": self.team.unused_hosts[0],
            "FILE": f"{self.team.home}/{self.world.now // HOUR:.0f}.state",
        }
        if not values.keys() >= set(command["placeholders"]):
            return None
        words = [values.get(each, each) for each in command["argv"] if each != "sudo"]
        # Whoever has moved the directory knows where the paths of older messages lead now.
        words = [re.sub(r".*/site(-\d+)?(?=/)", str(self.team.site.file.parent), x) for x in words]
        starts_timer = words[0] == "systemctl" and words[1] in ("enable", "start", "restart")
        return words if words[0] == "etcdpilot" or starts_timer else None

    def type(self, words, matter):
        """Return the commands that it advises."""
        team = self.team
        if words[0] == "systemctl":
            team.say(f"$ {' '.join(words)}")
            team.station.systemctl(*words)
            return []
        for fault in self.judge.faults:
            if isinstance(fault, ColleaguesChange) and words[1:3] == ["state", "export"]:
                fault.export_state(words[3])
                return []
        self.world.promises.may_stop = "restore" in words
        if "restore" in words:
            self.world.ledger.consent = EVERYTHING
        result = team.type(*words[1:], *(["--yes"] if words[1] == "repair" else []))
        if self.correct_named_typo(result):
            return self.type(words, matter)
        if "anyway, add --force" in result.text and len(self.judge.faults) > 1:
            result = team.type(*words[1:], "--force")
        if team.unused_hosts[0] in team.site.file.read_text():
            team.unused_hosts.pop(0)
        self.copy_named_files(result.text)
        if not result.code:
            for fault in self.judge.faults:
                fault.see_command(words)
        return commands_of(result.documents.advice)

    def correct_named_typo(self, result):
        """Return whether the command has shown the line of one."""
        typo = next((x for x in self.judge.faults if isinstance(x, Typo) and x.lasts), None)
        if typo is None or not re.search(r"cluster\.yaml:\d", result.text):
            return False
        self.team.say("the person corrects the cluster file")
        typo.mend()
        return True

    def copy_named_files(self, text):
        for client in self.team.clients:
            for path in re.findall(r"Give it this file: (\S+)", text):
                client.copies[client.paths[0]] = Path(path).read_bytes()
            if str(client.folder) in text and re.search(r"\b(copy|give)\b", text, re.IGNORECASE):
                self.team.say(f"the person copies the files of {client.name}")
                client.take_files()
