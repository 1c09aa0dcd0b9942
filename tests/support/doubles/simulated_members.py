"""The hosts and the member list of a simulated etcd cluster, and what is observed there.

It follows etcd's rules: only a majority of the voters answers, a member runs only with its own
data, and a release reads only some data of others.
"""

from __future__ import annotations

from collections import defaultdict
from copy import replace
from dataclasses import dataclass, field

from etcdpilot.libs.identifiers import as_hex, cluster_id, member_id
from etcdpilot.model.etcd.answers import Alarm, Header, MemberEntry, MemberStatus
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.spec.cluster_spec import ClusterSpec, Roster
from etcdpilot.model.spec.users import AuthObservation
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.observation import EtcdObservation, Observation
from etcdpilot.model.state.recorded_state import LastRun, RecordedState
from etcdpilot.observing.members.member_status import SILENT
from etcdpilot.observing.members.signs import first_inquiry, membership
from etcdpilot.platforms.member_files import all_files
from etcdpilot.workflows.change.planning_input import listed_member_ids
from tests.support.doubles.simulated_host import SimulatedHost, environment_of
from tests.support.doubles.simulation import Simulation


class Harmed(AssertionError):
    """A step would have cost data, the quorum or an acknowledged write."""


@dataclass
class SimulatedMembers(Simulation):
    """`hosts` by the names of their members. A member that gets another name has the same host
    under both."""

    wanted: ClusterSpec
    hosts: dict[str, SimulatedHost] = field(default_factory=lambda: defaultdict(SimulatedHost))
    entries: list[MemberEntry] = field(default_factory=list)
    leader: int = 0  # 0: none
    leader_seen: int = 0  # at the last observation
    alarms: tuple[Alarm, ...] = ()
    users: AuthObservation = field(default_factory=AuthObservation)
    recorded: RecordedState = field(init=False)
    line: tuple[int, int] = (0, 0)  # the minor release that the cluster has agreed on
    going_back_to: tuple[int, int] | None = None  # the release of an enabled downgrade
    checked: set[str] = field(default_factory=set)  # members whose data was checked for etcd 3.6
    # The release when the last snapshot was taken. None after all members run another one.
    saved: Version | None = None
    records: bool = True  # False: an older etcdpilot created the cluster, and recorded no releases
    known_roster: tuple[ClusterSpec | None, Roster] = (None, Roster("", ()))

    def __post_init__(self) -> None:
        token = self.wanted.token or "simulated"
        ids = {
            each.name: member_id(each.advertise_peer_urls, token) for each in self.wanted.members
        }
        named = tuple((name, as_hex(value)) for name, value in ids.items())
        self.recorded = RecordedState(token, as_hex(cluster_id(ids.values())), named)

    # ---- members ----

    @property
    def roster(self) -> Roster:
        if self.known_roster[0] is not self.wanted:
            self.known_roster = (self.wanted, self.wanted.roster)
        return self.known_roster[1]

    def name_of(self, entry: MemberEntry) -> str:
        return self.roster.name_of(entry)

    def entry(self, name: str) -> MemberEntry | None:
        return next((each for each in self.entries if self.name_of(each) == name), None)

    def host_of(self, entry: MemberEntry) -> SimulatedHost | None:
        """The host that has its data."""
        return next((host for host in self.hosts.values() if host.data == entry.id), None)

    def runs(self, entry: MemberEntry) -> bool:
        host = self.host_of(entry)
        return host is not None and host.running

    def voters(self) -> list[MemberEntry]:
        return [entry for entry in self.entries if not entry.is_learner]

    def has_quorum(self) -> bool:
        voters = self.voters()
        return sum(map(self.runs, voters)) > len(voters) // 2

    def answers(self, entry: MemberEntry) -> bool:
        return self.runs(entry) and (entry.is_learner or self.has_quorum())

    def answering(self) -> frozenset[str]:
        """The voters that answer."""
        return frozenset(self.name_of(entry) for entry in self.voters() if self.answers(entry))

    def elect(self) -> None:
        answering = [entry.id for entry in self.voters() if self.answers(entry)]
        if self.leader not in answering:
            self.leader = answering[0] if answering else 0

    def dies(self, name: str) -> None:
        self.hosts[name].running = False
        self.elect()

    # ---- observations ----

    def plan(self) -> Plan:
        from etcdpilot.planning.commands.apply import plan as apply_plan

        return apply_plan(self.inputs())

    def inputs(self) -> PlanningInput:
        """The input of the planner. Records the IDs of new members, as commands do."""
        inputs = PlanningInput(
            self.wanted, self.observation(), self.recorded, self.clock.now(), files={}
        )
        self.recorded = replace(self.recorded, member_ids=listed_member_ids(inputs))
        files = all_files(self.wanted, self.recorded)
        return replace(inputs, recorded=self.recorded, files=files)

    def observation(self) -> Observation:
        self.elect()
        self.leader_seen = self.leader
        now, cluster = self.clock.now().timestamp(), self.recorded.cluster_id
        hosts = tuple(
            (member.name, self.hosts[member.name].observation(member, cluster, now))
            for member in (*self.wanted.members, *self.wanted.former)
        )
        etcd = self.etcd_observation()
        inquiry = first_inquiry(self.roster, etcd, self.recorded, hosts)
        states = membership(self.roster, etcd, self.recorded, inquiry)
        return Observation(hosts, etcd, states, users=Known(self.users))

    def membership_now(self) -> Membership:
        return membership(self.roster, self.etcd_observation(), self.recorded)

    async def membership(self) -> Membership:
        return self.membership_now()

    def etcd_observation(self) -> EtcdObservation:
        statuses = tuple((name, self.status(host)) for name, host in self.hosts.items())
        if not any(map(self.runs, self.entries)):
            return EtcdObservation(Unknown("no member accepts connections"), statuses)
        return EtcdObservation(Known(tuple(self.entries)), statuses, self.alarms)

    def status(self, host: SimulatedHost) -> Known[MemberStatus] | Unknown:
        entry = next((each for each in self.entries if each.id == host.data), None)
        if entry is None or not self.answers(entry):
            return SILENT
        header = Header(int(self.recorded.cluster_id, 16), entry.id, 10, 2)
        found = simulated_status(header, str(host.ran or ""), self.leader, entry.is_learner)
        if self.going_back_to is not None:
            major, minor = self.going_back_to
            found = replace(found, downgrade_target=f"{major}.{minor}.0")
        return Known(found)

    # ---- processes ----

    def run(self, name: str) -> None:
        """Start etcd. It ends at once if it is not a member, or if its data is elsewhere."""
        host, member = self.hosts[name], self.wanted.machine(name)
        entry = next((each for each in self.entries if each.id == host.data), None)
        place = dict(environment_of(host)).get("ETCD_DATA_DIR", member.paths.data)
        if entry is None or not host.starts or host.data_path not in ("", place):
            return
        if why := self.unreadable(name, host):
            raise Harmed(f"{name} with etcd {host.binary}, which ran {host.ran}: {why}")
        host.data_path, host.ran = place, host.binary
        self.record_release(name)
        if host.ran is not None and host.ran.line < (3, 6):
            self.checked.discard(name)
            for each in self.hosts.values():
                each.old_entries = True
        host.start(self.clock.now().timestamp())
        urls = member.advertise_client_urls
        self.entries[self.entries.index(entry)] = replace(entry, name=name, client_urls=urls)
        self.elect()
        self.agree_on_version()

    def unreadable(self, name: str, host: SimulatedHost) -> str:
        """Why the installed release cannot read the member's data, or why the change to this
        release could not be undone. Empty if both are possible."""
        release, before = host.binary, host.ran
        if release is None:
            return "it is not installed"
        if before not in (None, release) and self.saved is None:
            return "there is no snapshot"
        if before is not None and before.line < (3, 6) <= release.line and name not in self.checked:
            return "its data was not checked"
        if release.line < self.line:
            return f"the cluster is at {self.line}"
        if self.line[0] and release.minor > self.line[1] + 1:
            return f"the cluster is still at {self.line}"
        if release.line >= (3, 7) and host.old_entries:
            return "it cannot read what 3.5 wrote"
        return ""

    def record_release(self, name: str) -> None:
        """Record the release on the host and in the state directory before it is started, as
        `applying.last_runs` does."""
        host = self.hosts[name]
        if self.records and host.binary is not None:
            host.last_run = LastRun(host.binary)
            runs = {**dict(self.recorded.last_runs), name: host.last_run}
            self.recorded = replace(self.recorded, last_runs=tuple(sorted(runs.items())))

    def agree_on_version(self) -> None:
        """Raise the cluster version when every voter runs a newer minor release. End a downgrade
        when all voters run the old one."""
        voters = self.voters()
        releases = {host.ran for entry in voters if (host := self.host_of(entry)) and host.ran}
        if not releases or not all(map(self.answers, voters)):
            return
        lines = {release.line for release in releases}
        if self.going_back_to is None:
            self.line = max(self.line, min(lines))
        elif lines == {self.going_back_to}:
            self.going_back_to = None
        if len(releases) == 1 and releases != {self.saved}:
            self.saved = None


def simulated_status(header: Header, version: str, leader: int, is_learner: bool) -> MemberStatus:
    return MemberStatus(
        header=header,
        version=version,
        db_size=1,
        db_size_in_use=1,
        leader=leader,
        raft_index=10,
        raft_term=2,
        raft_applied_index=10,
        errors=(),
        is_learner=is_learner,
    )
