"""Judges the host, the etcd and the data of each member, for the classifier."""

from collections.abc import Collection
from typing import Protocol

from msgspec import Struct

from etcdpilot.model.member_refs import MemberRole, role_of
from etcdpilot.model.repair_picture import Cure, Data, HostState, MemberPicture, Seat, ServiceState
from etcdpilot.model.reports.certificate_rows import is_blocking
from etcdpilot.model.reports.copies import NO_COPIES, Copies, DataCopy
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.member_view import HostAccess, MemberView
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.starts import Probe
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.member_state import Standing
from etcdpilot.planning.checks.data_checks import can_start, lost_data
from etcdpilot.planning.checks.scattered import moved_members, new_address_refusals
from etcdpilot.planning.converge.membership_refusals import is_added_by_others
from etcdpilot.planning.repair.faults import WITHOUT_CAUSE, faults_in, have_all_moved


class Tried(Protocol):
    """Tells what this run of `repair` has done so far."""

    spoiled: set[str]  # a failed start has shown damaged data

    def treated(self, cure: Cure) -> set[str]:
        """Name the members that have got this cure beside a quorum."""

    def has_edited(self, member: InstalledMember | None) -> bool:
        """Tell whether a repair has made an edit for this member, such as a start."""


class PlatformFacts(Struct, frozen=True):
    """Holds what no diagnosis has: how a repair can act here, and what it has read to prepare."""

    starts_itself: bool = False  # Kubernetes has tried every start, and the volumes were read
    asks_about_hosts: bool = False  # a rebuild needs to be told which unread ones are lost
    reads_all_volumes: bool = False  # a rebuild finds the missing members itself, and asks
    can_learn: bool = True  # False if a start script rules out a join as a learner
    can_reissue: bool = False  # there are unusable certificates, and the user has given their CA
    has_start_to_try: bool = False
    mistaken: tuple[str, ...] = ()  # members whose own files have corrections that it can make

    unusable: Collection[str] = ()  # members whose volumes or last lines rule their data out
    blocked: Collection[str] = ()  # by a rejoin that was interrupted
    volume_copies: Copies = NO_COPIES
    strangers: tuple[str, ...] = ()  # of unrelated clusters, at the addresses of members
    beside_old_members: tuple[DataCopy, ...] | None = None  # the new cluster, if they are back
    has_faults: bool = False  # that are no errors of the diagnosis, such as a rollout

    # Interrupted work.
    is_rebuilding: bool = False
    is_swapped: bool = False  # all members have the data of that rebuild
    is_rescuing: bool = False


class MemberJudge:
    """Turns the view of a member into its picture.

    With records, the planner knows whose data a member has, and who is meant to join. Then the gate
    of each plan compares the data that it gives up.
    """

    def __init__(self, diagnosis: Diagnosis, attempts: Tried, platform: PlatformFacts) -> None:
        """Take the quorum as plans count it, if there are records."""
        self.diagnosis, self.attempts, self.platform = diagnosis, attempts, platform
        self.inputs, self.copies = diagnosis.inputs, diagnosis.evidence.copies
        self.has_records = self.inputs is not None
        self.quorum = self.inputs.observed.membership.quorum if self.inputs else diagnosis.quorum
        self.held = dict(diagnosis.evidence.stops)  # by `member stop`

    def verdict(self, member: MemberView) -> MemberPicture:
        """Judge the host, the etcd and the data of a member. The first case that applies counts."""

        def picture(
            service: ServiceState, data: Data, host: HostState = HostState.UP
        ) -> MemberPicture:
            """Return the picture of this member with this state of its etcd, data and host."""
            return MemberPicture(member.name, host, service, data, member.seat, member.stays)

        has_quorum = self.quorum.holds
        if self.keeps_working(member):
            return picture(
                ServiceState.WORKS, Data.UNKNOWN if member.seat is Seat.OUT else Data.SOUND
            )
        if role_of(member.name) is MemberRole.RETIRED and has_quorum:
            return picture(ServiceState.FAILS, Data.SOUND)
        if member.standing is Standing.NEVER_STARTED and not (member.stays or has_quorum):
            return picture(ServiceState.DOWN, Data.UNUSABLE)
        if self.is_silent(member):
            return picture(ServiceState.DOWN, Data.UNKNOWN, HostState.SILENT)
        if member.examination.unmounted:  # that disk may have sound data
            return picture(ServiceState.STUCK, Data.UNKNOWN)
        service = self.idle_service(member)
        if not self.lacks_data(member):
            service = ServiceState.STUCK if self.platform.starts_itself else service
            return picture(service, self.undamaged_data(member))
        if service is ServiceState.STUCK or self.may_block_rejoin(member):
            return picture(ServiceState.STUCK, Data.UNUSABLE)
        if has_quorum and self.may_have_own_writes(member):
            return picture(ServiceState.FAILS, Data.UNKNOWN)  # so the table asks
        return picture(service, Data.UNUSABLE)

    def keeps_working(self, member: MemberView) -> bool:
        """Tell whether a member counts as working, and is therefore left alone.

        One that the quorum would not accept does not count. Nor does one that works between crashes
        on its data, if the others can do without it. Plans do not ask a learner that somebody else
        has added, so its own answer counts.
        """
        if self.inputs is None:
            return member.works and not self.is_ruled_out(member)
        if member.is_spoiled and self.quorum.is_complete and self.quorum.tolerance > 0:
            return False
        if member.seat is Seat.LEARNER and member.answers and member.answers.answers:
            return member.works or is_added_by_others(member.name, self.inputs)
        return member.works

    def is_ruled_out(self, member: MemberView) -> bool:
        """Tell whether there is a quorum, and a finding shows that it would not accept the data."""
        facts = (finding.facts.about(member.installed) for finding in self.diagnosis.findings)
        is_judged = self.quorum.holds and member.has_examination
        return is_judged and any(each.rules_out_data for each in facts)

    def is_silent(self, member: MemberView) -> bool:
        """Tell whether the member's host does not answer, so that `repair` must ask if it is lost.

        Beside a quorum, the host of a member in maintenance may be off. A host that was not read
        counts if the quorum misses its member, and its manager lets us replace hosts.
        """
        if member.host is HostAccess.SILENT:
            return not (member.name in self.held and self.quorum.holds)
        is_missed = self.quorum.holds and member.standing.is_gone
        is_unread = member.host is HostAccess.UNREAD and not member.has_examination
        return is_missed and is_unread and self.diagnosis.evidence.manager.allows_repair

    def idle_service(self, member: MemberView) -> ServiceState:
        """Judge the etcd of a member that does not work: down, hung, failing, or stuck.

        It fails if a start beside a quorum has not helped, and all probes have found no cause. If
        it runs without a leader, the network is suspect instead.
        """
        if self.platform.starts_itself:
            return ServiceState.FAILS
        if not self.is_examined(member):
            return ServiceState.DOWN
        if member.name in self.held or self.has_got(Cure.REJOIN, member):
            return ServiceState.STUCK
        is_unexplained = member.standing in (Standing.DOWN, Standing.STALLED)
        is_unexplained &= not self.has_cause(member)
        is_unexplained &= member.examination.failed_probes <= {Probe.DATA}  # that is asked about
        if self.has_got(Cure.START, member) and self.quorum.holds and is_unexplained:
            return ServiceState.FAILS
        return ServiceState.HUNG if member.standing.may_hang else ServiceState.DOWN

    def is_examined(self, member: MemberView) -> bool:
        """Tell whether its service and its data were asked for. With records, they always are."""
        return self.has_records or member.has_examination

    def has_got(self, cure: Cure, member: MemberView) -> bool:
        """Tell whether this run has given the member this cure, beside a quorum.

        A move by edits can name members whose start was only a guess, and was left out.
        """
        is_reached = self.has_records or self.attempts.has_edited(member.installed)
        return is_reached and member.name in self.attempts.treated(cure)

    def has_cause(self, member: MemberView) -> bool:
        """Tell whether a finding says why the member does not work."""
        faults = faults_in(self.diagnosis)
        own = (fault for fault in faults if member.name in fault.where.split())
        return any(fault.rule not in WITHOUT_CAUSE for fault in own) or any(
            map(is_blocking, faults)
        )

    def lacks_data(self, member: MemberView) -> bool:
        """Tell whether a member is known to have no data with which it could take part.

        That is so if its data is missing, damaged, blocked by an interrupted rejoin, has outdated
        addresses, or would be rejected by the quorum. Without a quorum, where all volumes are read,
        it is also so for an empty one beside others with data, and an unread one if no start is
        left to try. It is never so on an unreachable host.
        """
        if member.host is HostAccess.SILENT:
            return False
        if member.name in (*self.platform.unusable, *self.platform.blocked):
            return True
        if self.platform.starts_itself:  # then only the volumes tell
            return False
        if member.is_spoiled or self.has_shown_damage(member) or self.is_lost_by_records(member):
            return True
        if self.is_ruled_out(member) or have_all_moved(self.diagnosis):
            return True
        if self.quorum.holds or not self.platform.reads_all_volumes:
            return False
        if member.host is HostAccess.UNREAD:
            return not self.platform.has_start_to_try
        read = (each for each in self.diagnosis.members if each.host is HostAccess.READ)
        return member.is_empty and not all(each.is_empty for each in read)

    def has_shown_damage(self, member: MemberView) -> bool:
        """Tell whether its last start has shown damage, and its host or log cannot be read now."""
        is_unread = bool(member.examination.failed_probes - {Probe.DATA})
        return is_unread and member.name in self.attempts.spoiled and not member.works

    def is_lost_by_records(self, member: MemberView) -> bool:
        """Tell whether the planner would not start a member with the data that it has.

        That is so if its data is lost, or lists an old address while all members have new ones.
        """
        inputs, name = self.inputs, member.name
        if inputs is None:
            return False
        if name in lost_data(inputs) or not can_start(name, inputs.observed):
            return True
        return any(new_address_refusals(inputs)) and name in moved_members(inputs)

    def undamaged_data(self, member: MemberView) -> Data:
        """Judge data without known damage: SOUND if the quorum has its writes, else UNKNOWN.

        With records, the data of a learner or a former member counts as sound here, because the
        gate compares it before a plan sets it aside. Data that a probe has failed to read does not.
        """
        own = (copy for copy in self.copies if copy.name == member.name)
        fates = map(self.copies.fate, own)
        if self.is_examined(member) and any(fate is Relation.CONTAINS for fate in fates):
            return Data.SOUND
        is_wanted_voter = member.stays and member.seat is Seat.VOTER
        is_left_to_gate = self.has_records and not is_wanted_voter
        is_left_to_gate &= member.examination.failed_probes <= {Probe.LOG}
        return Data.SOUND if is_left_to_gate else Data.UNKNOWN

    def may_block_rejoin(self, member: MemberView) -> bool:
        """Tell whether its host rules out a rejoin, or has not said whether it does.

        Its disk may be full, or only not mounted. Without a quorum, a rebuild reads each host
        itself. A member of a StatefulSet cannot rejoin without a pod.
        """
        is_not_placed = self.platform.starts_itself and member.host is HostAccess.UNREAD
        is_unknown = self.quorum.holds and Probe.HOST in member.examination.failed_probes
        return member.blocks_rejoin or is_not_placed or is_unknown

    def may_have_own_writes(self, member: MemberView) -> bool:
        """Tell whether unusable data may have writes that the quorum lacks, so that we must ask.

        A learner has acknowledged no write, and the way back of a removed member asks anyway. So
        does the gate, if there are records. An interrupted rejoin has asked already.
        """
        if self.has_records or member.name in self.platform.blocked:
            return False
        volumes = self.platform.volume_copies
        own = (copy for copy in volumes if copy.name == member.name)
        if not all(map((self.copies + volumes).may_set_aside, own)):
            return True
        is_examined_voter = member.has_examination and member.seat is Seat.VOTER
        return is_examined_voter and not member.is_dispensable(self.copies)

    def is_resumable(self, member: MemberView) -> bool:
        """Tell whether a member has no vote and is down, so that a start may be all it needs.

        It is false if it was removed, and with records: then its interrupted join is resumed.
        """
        was_removed = member.name in self.attempts.treated(Cure.REMOVE)
        if member.seat is Seat.VOTER or was_removed or self.has_records:
            return False
        return self.verdict(member).is_idle
