"""One life: the timer's runs, the events and the person, in the order of their hours.

The timer is hourly, but only the runs of `hours_to_run` are made. They follow from the truth, not
from etcdpilot's thresholds. A message counts only if a run that was made has sent it in time.
"""

import random

from lab.generators.years import growth
from lab.generators.years.drawing import EVENTS
from lab.generators.years.faults import Fault
from lab.generators.years.judge import ADVICE, AFTERMATH, NOTICE, Judge, Objection, require_no_bug
from lab.generators.years.messages import DAY, HOUR, SILENCE, YEAR, missing_heartbeat
from lab.generators.years.person import Person
from lab.generators.years.team import Team


def hour_of(time):
    return int(time // HOUR * HOUR)


class Life:
    def __init__(self, station, fate, every=None):
        """`every`: no more seconds than these are skipped."""
        self.station, self.fate, self.every = station, fate, every
        self.chance = random.Random(f"person {fate.seed}")
        self.team = Team(station, fate.setup, fate.seed)
        self.world, self.judge = self.team.world, Judge(self.team)
        self.person = Person(self.team, self.judge, self.chance)
        self.began = self.hour = hour_of(self.world.now)
        self.end = self.began + fate.seconds
        self.events = list(fate.events)
        self.extra_runs = {self.end}
        self.day_of_snapshots = None
        self.is_silent = False  # the watcher has reported the missing heartbeat
        self.complains = False  # the last run has not exited with 0
        self.sizes_in_trouble, self.yearly_sizes = [], {}
        self.objection = None

    def live(self):
        try:
            self.team.follow_checklist()
            self.judge.look()
            self.plan_quiet_runs()
            while self.hour < hour_of(self.end) or self.events or not self.is_calm:
                self.next_hour()
            self.judge_growth()
        except Objection as objection:
            self.objection = objection
            self.team.say(f"OBJECTION: {objection}")
        return self

    @property
    def is_calm(self):
        return not (self.judge.faults or self.person.due or self.complains)

    def next_hour(self):
        """Skip to the next hour in which something happens. The timer is first in it."""
        run_at = min(hour for hour in map(hour_of, self.hours_to_run()) if hour > self.hour)
        work_at = max(hour_of(min(self.person.due.values(), default=run_at)), self.hour + HOUR)
        self.judge.require_announcements(min(run_at, work_at))
        self.skip_to(min(run_at, work_at))
        if self.hour == run_at:
            self.run_timer()
        self.world.pass_time(max(0, self.hour + HOUR / 2 - self.world.now))
        self.team.site.stage.set_wall_clock()
        self.begin_events()
        if any(time <= self.world.now for time in self.person.due.values()):
            if self.judge.faults or self.complains:
                self.extra_runs.add(self.hour + HOUR)
            if any("store" in each.breaks for each in self.judge.faults):
                self.extra_runs.add(self.hour + 7 * DAY)  # the next drill
            self.person.work()
        self.deliver()

    def skip_to(self, hour):
        self.hour = hour
        self.world.pass_time(max(0, hour - self.world.now))
        leader = self.world.leader
        if leader and not leader.store.is_full:  # etcd compacts, as the cluster file asks
            leader.data.store = leader.store.compact(leader.store.revision)
        self.world.settle()
        self.run_members_timers()
        self.judge.look()

    def run_members_timers(self):
        """The snapshots of skipped days are left out. Each host keeps only its newest."""
        if self.hour // DAY == self.day_of_snapshots:
            return
        self.day_of_snapshots = self.hour // DAY
        self.world.run_timers()
        for machine in self.world.machines.values():
            snapshots = sorted(path for path in machine.files if path.startswith("/var/backups/"))
            for path in snapshots[:-1]:
                del machine.files[path]

    # ---- which runs are made ----

    def plan_quiet_runs(self):
        """A warning that comes with age is likeliest just before a renewal, and one about a change
        just after it. It must last for a day to be sent."""
        renewal = min(each.renewal for each in self.judge.expiries)
        self.extra_runs |= {renewal - 2 * DAY, renewal - HOUR, renewal + 2 * DAY}
        self.extra_runs.add(self.began + self.chance.random() * self.fate.seconds)

    def hours_to_run(self):
        yield from self.extra_runs
        yield self.hour + (self.every or YEAR)
        # Before an event, so that a backup that is old from skipping cannot announce it.
        yield from (self.began + each.after for each in self.events)
        for fault, state in self.judge.faults.items():
            if fault in self.person.due:
                yield self.person.due[fault]
            elif not self.judge.is_hidden(fault):
                midnight = state.since // DAY * DAY + DAY  # daily tasks become due
                yield from (state.since + HOUR, midnight, state.since + fault.within)
        for expiry in self.judge.expiries:
            yield expiry.end + HOUR
            if expiry in self.person.due:
                continue
            if self.team.can_renew(expiry.holder):
                yield expiry.renewal + 2 * HOUR
            yield from (expiry.end - each for each in (29 * DAY, NOTICE))
        if self.complains and not self.judge.faults:
            yield from (self.person.worked_at + each for each in (DAY, AFTERMATH - HOUR))

    # ---- what happens in an hour ----

    def run_timer(self):
        station, judge = self.station, self.judge
        heartbeats, settings = station.heartbeats, judge.settings()
        result = station.fire(self.team.site.file)
        if result is None:
            self.team.say("the timer does not start")
        else:
            judge.counts["runs"] += 1
            self.team.say(f"the timer runs -> {result.code}", result.text)
            require_no_bug(result)
        self.complains = result is None or result.code != 0
        was_silent, self.is_silent = self.is_silent, station.heartbeats == heartbeats
        if self.is_silent:
            self.report_silence(was_silent)
        judge.require_settings(settings)
        judge.look()
        self.deliver()
        self.measure()
        if self.complains and not (judge.faults or self.person.due):
            self.clear_up()

    def report_silence(self, was_silent):
        """The watcher's alarm stays on, so it also stands for a further cause."""
        alarm = missing_heartbeat()
        unknown = (each for each in self.judge.faults if each not in self.person.due)
        if not was_silent or any(each.is_named_by(alarm) for each in unknown):
            self.judge.sent.pop(SILENCE, None)
            self.station.messages.append(alarm)

    def clear_up(self):
        """All faults are cured, so the run must soon stop asking for a person."""
        waited = self.world.now - self.person.worked_at
        if any(each in self.person.overlooked for each in self.judge.expiries):
            return
        if waited >= AFTERMATH - 2 * HOUR:
            raise Objection(ADVICE, "the run still fails a week after the cure")
        if waited >= DAY - HOUR:
            self.person.follow_others()

    def deliver(self):
        messages = [each for each in self.station.messages if each.event != "test"]
        self.station.messages.clear()
        for message in messages:
            self.team.say(f"MESSAGE {message.event} [{message.key}]", message.text)
            self.judge.hear(message)
        if messages:
            self.sizes_in_trouble.clear()  # a new problem takes room
            self.person.receive(messages)

    def begin_events(self):
        """An event that needs what a fault has broken is put off until that is dealt with."""
        for drawn in [x for x in self.events if hour_of(self.began + x.after) <= self.hour]:
            self.events.remove(drawn)
            event = EVENTS[drawn.name](self.team, drawn.pick)
            if blocking := [each for each in self.judge.faults if each.breaks & event.uses]:
                free_at = max(self.person.due.get(x, self.hour + 12 * DAY) for x in blocking)
                self.events.append(drawn._replace(after=free_at + HOUR - self.began))
                continue
            self.judge.counts["overlapping events"] += bool(self.judge.faults)
            while event:
                event = self.begin(event)

    def begin(self, event):
        """Return the event that it brings with it, if any."""
        self.team.say(f"EVENT {event.name}")
        self.judge.counts[f"event {event.name}"] += 1
        companion = event.begin()
        self.world.settle()
        if isinstance(event, Fault):
            self.judge.plant(event)
        else:
            self.extra_runs |= {self.hour + HOUR, self.hour + 2 * DAY}
        self.judge.look()
        return companion

    # ---- growth ----

    def measure(self):
        sizes = growth.sizes_of(self.team)
        if self.is_calm:
            self.yearly_sizes[(self.hour - self.began - HOUR) // YEAR] = sizes
        self.sizes_in_trouble = [*self.sizes_in_trouble[-5:], sizes] if self.judge.faults else []
        if len(self.sizes_in_trouble) == 6:
            growth.require_no_trend(self.sizes_in_trouble, "failing run", except_for=growth.LOG)

    def judge_growth(self):
        team, yearly = self.team, list(self.yearly_sizes.values())[:5]
        growth.require_retention(team)
        hourly = [growth.sizes_of(team)]
        for _ in range(2):
            self.skip_to(self.hour + HOUR)
            self.run_timer()
            hourly.append(growth.sizes_of(team))
        growth.require_no_trend(hourly, "run")
        growth.require_limits(team, yearly if len(yearly) >= 4 else [])
