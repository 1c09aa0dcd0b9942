"""What no command may do to a cluster. Checked after each change on a host or in etcd."""


class Promises:
    def __init__(self):
        self.broken = []
        self.harms = set()  # those of them that cost writes or split the cluster
        self.clusters = []  # the IDs of all that have had a leader, the newest last
        self.writes = 0
        self.acknowledged = 0  # a bit for each write that must not be lost
        self.salvageable = 0  # the writes that the survivors had when a recovery began
        self.old_data = {}  # by machine, also of lost ones, unless they return after the last look
        self.is_destroyed = False  # the next cluster may be empty
        self.has_begun_empty = False
        self.may_return = False  # the user has chosen the history of an older cluster
        self.may_stop = False  # the running command has announced an outage
        self.may_prune = False  # it was told to delete kept copies
        self.has_fatal_members = False  # they end so late that no watch can see it

    def harm(self, problem):
        self.broken.append(problem)
        self.harms.add(problem)

    @property
    def cluster_id(self):
        return self.clusters[-1] if self.clusters else None

    def acknowledge(self):
        """Returns the bit of a new write."""
        self.writes += 1
        self.acknowledged |= 1 << self.writes
        return 1 << self.writes

    def forget_destroyed(self, machines):
        """After a fault has destroyed the last copy of a write, no command can keep it."""
        stored = 0
        for data in (data for each in machines for data in each.data.values() if data):
            stored |= data.store.writes
        self.acknowledged &= stored

    def begin_empty(self):
        """Units without a guard have founded their cluster again, by no command's doing."""
        self.has_begun_empty |= bool(self.writes)
        self.acknowledged = 0

    def begin_recovery(self, old_data):
        self.salvageable, self.old_data = 0, old_data
        self.salvageable = self.to_recover

    @property
    def to_recover(self):
        """The acknowledged writes that the survivors had, and those on any host that is on now."""
        writes = self.salvageable
        for machine, data in self.old_data.items():
            if machine.is_on and data in machine.data.values():
                writes |= data.store.writes
        return writes & self.acknowledged

    def return_to(self, leader):
        """Make an older cluster the one that must keep its quorum and its writes."""
        self.clusters.remove(leader.data.cluster_id)
        self.clusters.append(leader.data.cluster_id)
        self.acknowledged, self.may_return = leader.store.writes, False

    def check_leader(self, leader):
        data = leader.data
        if data.cluster_id not in self.clusters:
            self.clusters.append(data.cluster_id)
            self.may_return = False
            if data.source == "survivor" and self.to_recover & ~data.store.writes:
                self.harm("A recovery has lost acknowledged writes that a survivor had.")
            if data.source or self.is_destroyed:
                self.acknowledged, self.is_destroyed = data.store.writes, False
        if data.cluster_id == self.cluster_id and self.acknowledged & ~data.store.writes:
            self.harm("Acknowledged writes are lost.")

    def check_change(self, what, before, after, *, stops):
        """`before` and `after`: the leaders. `stops`: the change stops a member, which one of two
        voters or the only one cannot do without an outage."""
        ids_before, ids_after = (
            {each.data.cluster_id for each in them} for them in (before, after)
        )
        if len(after) > 1 and (ids_after - ids_before or len(after) > len(before)):
            self.harm(f"Two clusters accept writes after: {what}.")
        for leader in before:
            is_lost = leader.data.cluster_id == self.cluster_id and self.cluster_id not in ids_after
            is_excused = self.may_stop or self.has_fatal_members
            if is_lost and not is_excused and not (stops and len(leader.store.voters) <= 2):
                self.broken.append(f"The quorum is lost after: {what}.")
