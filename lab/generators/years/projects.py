"""What a team does beside production. None of it is a fault, so none of it excuses a message."""

from lab.generators.years.faults import Happening
from lab.generators.years.judge import ADVICE, Objection
from lab.generators.years.messages import DAY
from lab.generators.years.person import commands_of


class Project(Happening):
    uses = frozenset({"members", "data", "store", "file", "timer", "state"})

    def follow_timer_advice(self, result):
        for command in commands_of(result.documents.advice):
            if "upkeep install" in " ".join(command["argv"]):
                self.team.type(*command["argv"][1:])

    def require_timer(self, file):
        if not self.station.jobs_for(file):
            raise Objection(ADVICE, f"{self.name} takes a cluster's timer away")


class Rehearsal(Project):
    """As docs/recover/restore.md says, on the machine of the timer."""

    name = "rehearsal"

    def begin(self):
        team, unused = self.team, list(self.team.unused_hosts)
        with team.on_other_cluster(team.checkout_on_other_hosts()):
            team.restore_site("--rehearse")
            self.follow_timer_advice(team.must("destroy"))
        team.unused_hosts = unused
        self.require_timer(self.site.file)


class SecondCluster(Project):
    """It has the name that `init` gives to all. Half of them are destroyed again."""

    name = "second-cluster"

    def begin(self):
        team = self.team
        machine = self.world.machines[team.unused_hosts[0]]
        checkout = team.new_checkout(team.new_cluster_file(1))
        with team.on_other_cluster(checkout):
            team.must("apply")
            team.install_timer()
            self.require_timer(checkout / "cluster.yaml")
            if self.pick % 2:
                self.follow_timer_advice(team.must("destroy"))
        self.world.power_off(machine)  # its timer stays; its leader would look like a split
        self.require_timer(self.site.file)


class LaterClient(Project):
    """Its directory is not among those that the installed unit can write to."""

    name = "later-client"

    @staticmethod
    def fits(setup):
        return setup.tls == "own"

    def begin(self):
        habit = ("copied", "in place")[self.pick % 2]
        self.follow_timer_advice(self.team.add_client(f"shop{len(self.team.clients)}", habit))


class LinkedClient(Project):
    """It is declared to read in place, but reads hard links, which no renewal changes."""

    name = "linked-client"
    fits = staticmethod(LaterClient.fits)

    def begin(self):
        team = self.team
        self.follow_timer_advice(team.add_client(f"shop{len(team.clients)}", "in place"))
        client = team.clients[-1]
        client.habit = "copied"
        for path in client.paths[1:]:
            (team.home / path.name).hardlink_to(path)


class Reboots(Project):
    """One host after the other, between two runs."""

    name = "reboots"

    def begin(self):
        for process in self.team.serving.values():
            self.world.power_off(process.machine)
            self.world.settle()
            self.world.boot(process.machine)
            self.world.settle()


class ClockJump(Project):
    """The timer's machine is months or years ahead, just while it checks the certificates."""

    name = "clock-jump"

    def begin(self):
        lifetime = self.team.setup.leaf_days * DAY
        for error in (lifetime * (1.5, 0.7, 0.4)[self.pick % 3], 0):
            self.site.stage.clock_error = error
            self.team.type("upkeep", "run", "--only", "certificates")


class Fragmentation(Project):
    """The timer cures it by itself."""

    name = "fragmentation"

    def begin(self):
        for process in self.team.serving.values():
            process.data.size += 600 << 20


PROJECTS = {kind.name: kind for kind in Project.__subclasses__()}
