"""The lasting faults. Each knows whether it still lasts, and which words announce it."""

import os
import re
from contextlib import ExitStack, chdir
from copy import replace

from etcdpilot.state.directory import StateFolder
from etcdpilot.state.upkeep_notes import only_run
from lab.generators.simulate.variants import PATRONI_HOST
from lab.generators.years.messages import DAY, SILENCE

ABSENT = r"unreachable|not be reached|not answer|no answer|is down|not run|not vote|stopped|not start|crash"


class Happening:
    uses = frozenset()  # it waits while a fault has one of these
    breaks = frozenset()

    def __init__(self, team, pick):
        self.team, self.pick = team, pick
        self.world, self.site, self.station = team.world, team.site, team.station

    @staticmethod
    def fits(setup):
        return True

    def begin(self):
        raise NotImplementedError

    def new_limit(self):
        """Return a value for `max-txn-ops` that is neither the default nor an earlier one."""
        return 1000 + self.world.number()


class Fault(Happening):
    name = ""
    patterns = ()  # a message announces it if it says all of these
    within = 2 * DAY
    hides_others = False  # the timer cannot look or tell, so their time begins when this one ends
    conditions = ()  # the words of `person.CONDITIONAL` that apply
    repair_seconds = 0  # how long `mend` has to wait, as for a spare part
    edits_key = False  # the cluster file has a type of key that nobody has applied
    lasts = True

    def is_named_by(self, message):
        return message.says(*self.patterns)

    def mend(self):
        """Do what no command can, such as mounting a disk. Only a message leads here."""

    def see_command(self, words):
        """Take note of a command of the person that has succeeded."""


# ---- members and their hosts ----


class MemberFault(Fault):
    uses = breaks = frozenset({"members"})

    def begin(self):
        self.member = sorted(self.team.serving)[self.pick % self.team.setup.members]
        self.machine = self.team.serving[self.member].machine
        self.patterns = (self.member, ABSENT)
        self.strike(self.machine.service("etcd"))

    @property
    def lasts(self):
        return not self.team.is_whole


class StoppedMember(MemberFault):
    name = "stopped-member"

    def strike(self, service):
        self.world.stop(service)


class LostData(MemberFault):
    name = "lost-data"

    def strike(self, service):
        self.patterns = (self.member, f"{ABSENT}|data")
        self.world.end_process(service)
        self.machine.data.clear()


class DamagedData(MemberFault):
    name = "damaged-data"

    def strike(self, service):
        self.patterns = (self.member, f"{ABSENT}|damaged")
        service.process.data.is_damaged = True
        self.world.end_process(service)


class LostHost(MemberFault):
    name, conditions = "lost-host", ("--lost", "HOST")

    def strike(self, service):
        self.world.power_off(self.machine)


class AbsentHost(LostHost):
    name, conditions = "absent-host", ()

    def mend(self):
        if not self.machine.is_on:
            self.world.boot(self.machine)


class LongAbsentHost(AbsentHost):
    """It returns after its certificates have expired."""

    name = "long-absent-host"

    @staticmethod
    def fits(setup):
        return setup.ca_years == 10 and setup.leaf_days <= 365

    @property
    def repair_seconds(self):
        return (self.team.setup.leaf_days + 5) * DAY


class LostQuorum(MemberFault):
    name, hides_others = "lost-quorum", True

    def begin(self):
        self.patterns = ("quorum",)
        self.machines = [each.machine for each in self.team.serving.values()][self.pick % 2 :]
        for machine in self.machines:
            self.world.power_off(machine)

    def mend(self):
        while self.machines:
            self.world.boot(self.machines.pop())


class RefusedLogin(MemberFault):
    """etcd serves, but SSH fails, as after a change of the host key or the firewall."""

    name = "refused-login"

    def strike(self, service):
        self.patterns = (self.member, "SSH|log in|host")
        self.machine.refuses_logins = True

    def mend(self):
        self.machine.refuses_logins = False

    @property
    def lasts(self):
        return self.machine.refuses_logins


class AbsentConsumer(Fault):
    name, patterns = "absent-consumer", (re.escape(PATRONI_HOST),)
    uses = breaks = frozenset({"consumer"})

    @staticmethod
    def fits(setup):
        return setup.consumer

    def begin(self):
        self.world.power_off(self.world.machines[PATRONI_HOST])

    def mend(self):
        self.world.boot(self.world.machines[PATRONI_HOST])
        self.lasts = False


# ---- the data ----


class FullDatabase(Fault):
    name, patterns = "full-database", ("NOSPACE|database.* full",)
    uses, breaks = frozenset({"members", "data"}), frozenset({"data"})

    def begin(self):
        leader = self.world.leader
        leader.data.store = leader.store.next(old_bytes=8 << 30, is_full=True)

    @property
    def lasts(self):
        return not self.world.leader or self.world.leader.store.is_full


class OldDiskImages(Fault):
    """All hosts are reset to images that are older than the newest backup."""

    name, patterns = "old-disk-images", ("revision|writes", "backup")
    uses = frozenset({"members", "data", "store", "file", "timer", "state"})
    breaks = frozenset({"members", "data", "store"})
    conditions = ("restore",)

    def begin(self):
        processes = list(self.team.serving.values())
        images = [replace(each.data) for each in processes]
        for _ in range(100):
            self.world.write(self.world.leader)
        self.writes = self.world.leader.store.writes
        self.team.run_backup_task()
        for process, image in zip(processes, images, strict=True):
            self.world.power_off(process.machine)
            process.machine.data[process.options["data-dir"]] = image
            self.world.boot(process.machine)
        self.world.promises.acknowledged &= images[0].store.writes

    @property
    def lasts(self):
        return not self.world.leader or bool(self.writes & ~self.world.leader.store.writes)


class DeletedKeys(Fault):
    """A client deletes nearly all keys, just after a backup."""

    name, patterns = "deleted-keys", ("keys", "deleted")
    uses, breaks, conditions = OldDiskImages.uses, OldDiskImages.breaks, ("restore",)
    KEYS = tuple(b"/orders/%d" % number for number in range(100))

    def begin(self):
        leader = self.world.leader
        for key in self.KEYS:
            self.world.write(leader, key)
        self.team.run_backup_task()
        leader.data.store = leader.store.delete(self.KEYS)

    @property
    def lasts(self):
        return not self.world.leader or self.KEYS[0] not in self.world.leader.store.keys


class DeletedTwice(DeletedKeys):
    """The client writes twice as many keys again, and deletes those too."""

    name = "deleted-twice"

    def begin(self):
        super().begin()
        self.team.run_backup_task()
        self.KEYS = tuple(b"/orders/%d" % number for number in range(200))
        super().begin()
        self.patterns = (*self.patterns, max(self.team.backups))


class DeletedSlowly(DeletedKeys):
    """The deletion goes on while a backup is taken, so none has a tenth of the one before."""

    name = "deleted-slowly"
    KEYS = tuple(b"/orders/%d" % number for number in range(200))

    def begin(self):
        for key in self.KEYS:
            self.world.write(self.world.leader, key)
        self.team.must("backup", "save")  # the next one would displace a scheduled one
        self.delete(self.KEYS[:150])
        self.team.run_backup_task()
        self.delete(self.KEYS[150:-1])

    def delete(self, keys):
        leader = self.world.leader
        leader.data.store = leader.store.delete(keys)
        self.world.write(leader)  # this also brings the deletion to the followers


class SecondSite(Fault):
    """Somebody takes the site for lost, and restores it on other hosts. Now both serve."""

    name, patterns = "second-site", ("restored", "other hosts")
    uses, breaks, conditions = OldDiskImages.uses, frozenset({"store"}), ("upkeep accept",)

    def begin(self):
        team = self.team
        with team.on_other_cluster(team.checkout_on_other_hosts()):
            team.restore_site()
            team.must("backup", "save")
            self.machines = [each.machine for each in team.serving.values()]

    def mend(self):
        for machine in self.machines:
            self.world.power_off(machine)

    def see_command(self, words):
        if "accept" in words:
            self.lasts = False


# ---- the stores ----


class StoreFault(Fault):
    uses = breaks = frozenset({"store"})

    @property
    def store(self):
        return self.team.stores[self.pick % len(self.team.stores)]

    @property
    def patterns(self):
        return (re.escape(str(self.store)),)


class UnmountedStore(StoreFault):
    name = "unmounted-store"

    def begin(self):
        self.disk = self.store.rename(self.team.home / f"disk-{self.world.number()}")
        self.store.mkdir(mode=0o700)

    def mend(self):
        self.store.rename(f"{self.disk}-mount-point")
        self.disk.rename(self.store)
        self.lasts = False


class LostStore(UnmountedStore):
    name, conditions = "lost-store", ("--new-store",)

    def mend(self):
        pass

    @property
    def lasts(self):
        return not any(self.store.glob("prod/*.json"))


class FullStore(StoreFault):
    name = "full-store"

    def begin(self):
        self.station.full.add(self.store)

    def mend(self):
        self.station.full.clear()
        self.lasts = False


class DamagedBackup(StoreFault):
    """Only the weekly drill reads it. It is cured once it is replaced, deleted or given up."""

    name, within = "damaged-backup", 7 * DAY

    def begin(self):
        snapshots = sorted(self.store.glob("prod/*.db*"))
        self.file = snapshots[0 if self.pick % 3 else -1]
        self.content = self.file.read_bytes()[:-40] + bytes(40)
        self.file.write_bytes(self.content)

    @property
    def patterns(self):
        return (self.file.name.partition(".")[0], "damaged")

    @property
    def lasts(self):
        if any(self.file.parent.glob(f"{self.patterns[0]}*.lost")):
            return False
        return self.file.exists() and self.file.read_bytes() == self.content


# ---- the timer and its files ----


class Typo(Fault):
    name, patterns, hides_others = "typo", (r"cluster\.yaml",), True
    uses = breaks = frozenset({"file"})
    TYPOS = (
        ("\nmembers:", "\nmembres:"),
        ("  notify:", "  notfy:"),
        ("\nbackup:", "\nbackup: ["),
        ("\ntls:", "\n<<<<<<< HEAD\ntls:"),
        ("8GiB", "8GiBs"),
    )

    def begin(self):
        self.text = self.site.file.read_text()
        right, wrong = self.TYPOS[self.pick % len(self.TYPOS)]
        assert right in self.text
        self.site.file.write_text(self.text.replace(right, wrong))

    def mend(self):
        self.site.file.write_text(self.text)
        self.lasts = False


class HungRun(Fault):
    """A run by hand was suspended, and keeps the lock."""

    name, patterns, hides_others = "hung-run", ("not ended", r"process \d+"), True
    uses = breaks = frozenset({"timer", "state"})

    def begin(self):
        self.process = ExitStack()
        self.process.enter_context(only_run(StateFolder(self.site.state)))

    def mend(self):
        self.process.close()
        self.lasts = False


class DeadTimer(Fault):
    uses = breaks = frozenset({"timer"})
    hides_others = True

    def is_named_by(self, message):
        return message.event == SILENCE

    @property
    def lasts(self):
        jobs = self.station.jobs_for(self.site.file)
        return not any(os.path.exists(command[0]) for command, _ in jobs)


class MovedProgram(DeadTimer):
    name = "moved-program"

    def begin(self):
        moved = self.station.program.parent.rename(self.team.home / f"venv-{self.world.number()}")
        self.station.program = moved / "etcdpilot"


class MovedDirectory(DeadTimer):
    name = "moved-directory"
    uses = frozenset({"timer", "state"})

    def begin(self):
        moved = self.site.file.parent.rename(self.team.home / f"site-{self.world.number()}")
        self.site.file = moved / "cluster.yaml"


class DisabledTimer(DeadTimer):
    name = "disabled-timer"

    def begin(self):
        timers = [each for each in self.station.started if each.endswith(".timer")]
        self.station.systemctl("systemctl", "disable", "--now", *timers)
        self.station.crontab.clear()


class WorkstationOff(DeadTimer):
    name, lasts = "workstation-off", True

    def begin(self):
        self.station.is_on = False

    def mend(self):
        self.station.is_on, self.lasts = True, False


class BrokenPager(DeadTimer):
    """It shows only when there is something to say, so a member stops too."""

    name, lasts = "broken-pager", True

    def begin(self):
        self.station.pager_works = False
        return StoppedMember(self.team, self.pick)

    uses = frozenset({"timer", "members"})

    def mend(self):
        self.station.pager_works, self.lasts = True, False


# ---- other people ----


class ColleaguesChange(Fault):
    """A colleague applies a change from a second checkout, with a copy of the state."""

    name, patterns = "colleague", ("outdated|another machine|older than",)
    uses = frozenset({"members", "data", "file", "state", "consumer", "store"})
    breaks = frozenset({"state", "file"})

    def begin(self):
        team, document = self.team, self.site.read()
        export = team.home / f"{self.world.number()}.state"
        team.must("state", "export", export)
        if team.setup.auth:
            user = {"name": f"app-{self.world.number()}", "roles": ["orders"], "login": "password"}
            document["auth"]["users"].append(user)
        else:
            document["etcd"]["options"]["max-txn-ops"] = self.new_limit()
        self.checkout = team.new_checkout(document)
        with chdir(self.checkout):
            team.must("state", "import", export)
            team.must("apply")

    def mend(self):
        """Pull the cluster file."""
        self.site.file.write_text((self.checkout / "cluster.yaml").read_text())

    def export_state(self, file):
        """Ask the colleague to do it."""
        self.mend()
        with chdir(self.checkout):
            self.team.type("state", "export", file)

    def see_command(self, words):
        if "import" in words:
            self.lasts = False


class KilledChange(Fault):
    """An `apply` dies after its first restart, and leaves its locks."""

    name, patterns = "killed-apply", ("interrupted|unfinished|not finished|differ|max-txn-ops",)
    uses = frozenset({"members", "data", "file", "state", "consumer"})
    breaks = frozenset({"file"})

    def begin(self):
        self.value = self.new_limit()
        with self.site.editing() as document:
            document["etcd"]["options"]["max-txn-ops"] = self.value
        self.team.type("apply", killed_at="restart")

    @property
    def lasts(self):
        values = {each.options.get("max-txn-ops") for each in self.team.serving.values()}
        return values != {str(self.value)}


class UnappliedEdit(KilledChange):
    name, patterns = "unapplied-edit", ("cluster file", "differ|match|applied")

    def begin(self):
        self.value = self.new_limit()
        with self.site.editing() as document:
            document["etcd"]["options"]["max-txn-ops"] = self.value
            self.edits_key = document["tls"].get("key") == "ecdsa-p256"
            if self.edits_key:
                document["tls"]["key"] = "ecdsa-p384"

    @property
    def repair_seconds(self):
        """Half of them wait for their review until after the next renewal."""
        is_slow = self.pick % 2 and self.team.setup.ca_years == 10
        return 250 * DAY if is_slow else 0


def kinds_of(base):
    for kind in base.__subclasses__():
        yield kind
        yield from kinds_of(kind)


FAULTS = {kind.name: kind for kind in kinds_of(Fault) if kind.name}
