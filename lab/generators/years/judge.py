"""Compares the messages with the planted truth. It reads no record of etcdpilot."""

from collections import Counter
from dataclasses import dataclass, field

from lab.generators.simulate.variants import PATRONI_HOST
from lab.generators.simulate.world import patroni, tls
from lab.generators.years.certificates import expiries_of
from lab.generators.years.messages import DAY, HOUR, date_of

LATE_EXPIRY, LATE_FAULT = "expiry not announced in time", "fault not announced in time"
NEEDLESS, FALSE_RECOVERY = "needless message", "false recovery"
ADVICE, DAMAGE, GROWTH = "advice does not work", "damage", "growth"
NOTICE = 14 * DAY
AFTERMATH = 8 * DAY  # by then each task has run again, also the weekly one


class Objection(Exception):
    """Ends a life. Those with the same `rule` and `subject` are of one kind."""

    def __init__(self, rule, subject, details=""):
        super().__init__(f"{rule}: {subject}" + (f" ({details})" if details else ""))
        self.rule, self.subject = rule, subject


@dataclass
class OpenFault:
    """`since`: when the timer could first see it. `keys`: of its messages without a recovery."""

    since: float
    is_announced: bool = False
    keys: set = field(default_factory=set)


class Judge:
    def __init__(self, team):
        self.team, self.world = team, team.world
        self.faults = {}
        self.expiries, self.announced = [], set()
        self.troubled_at = 0.0  # when the last fault ended
        self.blind_at = 0.0  # when an announced fault last kept the timer from looking
        self.sent = {}  # by key, the last message without a recovery, and its time
        self.counts = Counter()
        self.delays, self.notices = [], []  # in seconds, of faults with their names, and expiries

    def plant(self, fault):
        self.faults[fault] = OpenFault(self.world.now)

    def is_hidden(self, fault):
        """Tell whether an outage or a dead timer, which has its own deadline, hides it."""
        hiding = [each for each in self.faults if each.hides_others]
        first = max(
            hiding, key=lambda each: ("timer" in each.breaks, "file" in each.breaks), default=fault
        )
        return first is not fault

    def look(self):
        """Read the truth again, after anything has happened."""
        now = self.world.now
        for fault, state in self.faults.items():
            self.troubled_at = now
            if self.is_hidden(fault):
                state.since = now
            if fault.hides_others and state.is_announced:
                self.blind_at = now
        self.faults = {fault: state for fault, state in self.faults.items() if fault.lasts}
        self.expiries = expiries_of(self.team)
        self.require_no_damage()

    def hear(self, message):
        self.counts["messages"] += 1
        now, is_needed = self.world.now, False
        if message.asks_for_action:
            self.require_news(message)
            self.note_faults(message)
            is_needed = self.note_expiries(message)
        else:
            _, sent_at = self.sent.pop(message.key, (None, now))
            is_needed = sent_at <= self.troubled_at + AFTERMATH
            for state in self.faults.values():
                state.keys.discard(message.key)
        if not is_needed and now > self.troubled_at + AFTERMATH:
            raise Objection(NEEDLESS, f"{message.event} {message.key.split()[0]}", message.what)

    def require_news(self, message):
        earlier, time = self.sent.get(message.key, (None, 0))
        if earlier and earlier.document == message.document and self.world.now - time < DAY / 2:
            raise Objection(NEEDLESS, f"repeated {message.key.split()[0]}", message.what)
        self.sent[message.key] = message, self.world.now

    def note_faults(self, message):
        for fault, state in self.faults.items():
            if fault.is_named_by(message):
                if not state.is_announced:
                    self.delays.append((fault.name, self.world.now - state.since))
                state.is_announced = True
                state.keys.add(message.key)

    def note_expiries(self, message):
        """Return whether it names one that only a person can prevent, in its second half."""
        named = [each for each in self.expiries if each.is_named_by(message)]
        for expiry in set(named) - self.announced:
            self.announced.add(expiry)
            self.notices.append((kind_of(expiry), expiry.end - self.world.now))
        return any(x.needs_person and self.world.now > (x.begin + x.end) / 2 for x in named)

    def require_announcements(self, until):
        """Object if a message is missing that is due before the next run, at `until`."""
        for fault, state in self.faults.items():
            if state.is_announced and not state.keys:
                raise Objection(FALSE_RECOVERY, fault.name)
            is_due = until > state.since + fault.within and not self.is_hidden(fault)
            if is_due and not state.is_announced:
                raise Objection(LATE_FAULT, fault.name)
        if self.world.now < self.blind_at + HOUR:
            return
        for expiry in self.expiries:
            if until > expiry.end - NOTICE and expiry not in self.announced:
                raise Objection(LATE_EXPIRY, kind_of(expiry), date_of(expiry.end))

    def require_no_damage(self):
        team, now = self.team, self.world.now
        if self.world.promises.broken:
            raise Objection(DAMAGE, self.world.promises.broken[0])
        if not team.is_whole and not any("members" in each.breaks for each in self.faults):
            raise Objection(DAMAGE, "a member does not serve")
        for expiry in self.expiries:
            if expiry.end < now and expiry.is_running:
                raise Objection(DAMAGE, f"the certificate of {kind_of(expiry)} has expired")
        for client in team.clients:
            if not all(client.is_accepted_by(each, now) for each in team.serving.values()):
                raise Objection(DAMAGE, "a client is locked out", client.name)
        if team.setup.consumer and team.serving:
            machine = self.world.machines[PATRONI_HOST]
            if why := patroni.why_not_served(team.site.stage.network, machine):
                raise Objection(DAMAGE, "the consumer is locked out", why)

    def settings(self):
        """Return what only a person may change. A type of key that was applied comes by itself,
        with the next renewal."""
        settings = {}
        for name, process in self.team.serving.items():
            settings[name, "options"] = process.options
            if any(each.edits_key for each in self.faults):
                certificate = tls.parsed(process.party().certificate)[0]
                settings[name, "key"] = certificate.public_key().key_size
        return settings

    def require_settings(self, before):
        if any(before.get(name, now) != now for name, now in self.settings().items()):
            raise Objection(DAMAGE, "the timer has applied an edit")


def require_no_bug(result):
    for sign in ("Internal error", "Usage: "):
        if sign in result.text:
            raise Objection(ADVICE, f"a command prints {sign!r}", " ".join(result.words))


def kind_of(expiry):
    if expiry.holder.startswith("etcd-"):
        return "a member" if expiry.is_running else "an absent member"
    return expiry.holder.rstrip("0123456789")
