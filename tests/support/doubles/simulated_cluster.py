"""Carries out every step on a simulated cluster.

A step that would cost data, the quorum or an acknowledged write raises `Harmed`.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable
from copy import replace
from dataclasses import dataclass

from etcdpilot.libs.identifiers import as_hex, member_id
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.host_files import (
    AuthorityBundle,
    FileObservation,
    FileSpec,
    LeafCertificate,
    Text,
)
from etcdpilot.model.state.restore_record import Former, Restore
from etcdpilot.model.steps.adoption_steps import (
    CopyTokenKey,
    MoveIntoService,
    RenewOnNodes,
    RetireOldPod,
    StartControlPlane,
    StopControlPlane,
    SwitchService,
    TryAlias,
    TryServices,
)
from etcdpilot.model.steps.certificate_steps import (
    AdvanceCaRotation,
    CreateAuthorities,
    IssueOperatorCertificate,
)
from etcdpilot.model.steps.consumer_steps import (
    PauseFailover,
    RenewClients,
    ResumeFailover,
    UpdateConsumer,
    UpdateKubeadm,
)
from etcdpilot.model.steps.member_steps import (
    AddLearner,
    MoveLeader,
    ProbePeer,
    PromoteLearner,
    RemoveMember,
    StartLearner,
    UpdateMember,
)
from etcdpilot.model.steps.release_steps import (
    CancelDowngrade,
    CheckOldRelease,
    CheckStoredMembership,
    DropV2Store,
    EnableDowngrade,
    SaveRaftSnapshots,
)
from etcdpilot.model.steps.restore_steps import (
    ActivateRestoredData,
    PrepareData,
    ProveRestored,
    SwitchToRestoredCluster,
)
from etcdpilot.model.steps.space_steps import (
    CompactHistory,
    DefragmentMember,
    DisarmNoSpace,
    ProveWrite,
)
from etcdpilot.model.steps.steps import (
    DisableService,
    EnableServices,
    FreeHosts,
    InstallBinaries,
    MoveData,
    MoveDataAside,
    RenameData,
    RestartMember,
    SaveSnapshot,
    StartMembers,
    Step,
    StopAndDisable,
    StopMembers,
    WriteFiles,
)
from etcdpilot.model.steps.timer_steps import StartTimers, StopTimers
from etcdpilot.rendering.certificate_files import client_authority
from etcdpilot.rendering.schedule import enabled_timer, member_schedule
from tests.support.doubles.simulated_certificates import (
    simulated_authority,
    simulated_leaf,
    with_operator,
    with_phase,
)
from tests.support.doubles.simulated_host import SimulatedHost
from tests.support.doubles.simulated_members import Harmed, SimulatedMembers
from tests.support.doubles.simulated_users import users_after


@dataclass
class SimulatedCluster(SimulatedMembers):
    """A cluster that does not exist until the first plan is carried out. Tests of existing clusters
    set `hosts`, `entries` and `recorded`."""

    restore: Restore | None = None  # the unfinished restore in the state directory
    formed_with: str = ""  # the token

    # ---- steps ----

    def do(self, step: Step) -> None:
        self.clock.passed += 1
        for name in step.hosts:
            if not self.hosts[name].reachable:
                raise HostFailed(name, "The host cannot be reached.", remedy="Bring it back.")
        self.carry_out(step)
        self.elect()

    def carry_out(self, step: Step) -> None:
        match step:
            case WriteFiles(files):
                for name, specs in files:
                    for spec in specs:
                        self.write(spec, self.hosts[name])
            case InstallBinaries(members, version):
                for name in members:
                    self.hosts[name].binary = Version.parse(version)
                    self.hosts[name].installed = True
                    self.record_release(name)
            case EnableServices(members):
                for name in members:
                    self.hosts[name].enabled = True
            case StartMembers(members):
                self.start(members, step)
            case RestartMember(member) | MoveIntoService(member):
                self.require_majority_without(member, step)
                self.dies(member)
                self.run(member)
                self.require_answers(member)
            case StopMembers(members):
                for name in members:
                    self.dies(name)
            case DisableService() | StopAndDisable():
                for name in step.hosts:
                    self.hosts[name].enabled = False
                    self.dies(name)
            case RenameData() | MoveDataAside():
                for name in step.hosts:
                    host = self.hosts[name]
                    self.require(not host.running, step)
                    host.data, host.data_cluster, host.data_path, host.ran = None, "", "", None
                    host.other_files = False
            case FreeHosts(files):
                for name, paths in files:
                    host = self.hosts[name]
                    self.require(not host.running and host.data is None, step)
                    host.files = {
                        path: file for path, file in host.files.items() if path not in paths
                    }
                    host.binary = None
            case MoveData(member, before, path):
                self.dies(member)
                host = self.hosts[member]
                self.require(host.data is not None and host.data_path in ("", before), step)
                host.data_path = path
            case MoveLeader(leader, to):
                successor = self.listed(to, step)
                self.require(self.answers(successor), step)
                if self.listed(leader, step).id == self.leader:
                    self.leader = successor.id
            case AddLearner(_, urls):
                self.add_learner(urls, step)
            case StartLearner(member):
                self.start_learner(member, step)
            case PromoteLearner(member):
                learner = self.listed(member, step)
                self.require(learner.is_learner and self.answers(learner), step)
                self.update_entry(member, lambda entry: replace(entry, is_learner=False))
                self.require_answers(member)
            case RemoveMember(_, number):
                self.remove(number, step)
            case UpdateMember(member, _, urls):
                self.require(self.has_quorum(), step)
                self.update_entry(member, lambda entry: replace(entry, peer_urls=tuple(urls)))
            case PrepareData(members):
                for name in members:
                    self.hosts[name].prepared = self.restore.mark if self.restore else ""
            case SwitchToRestoredCluster():
                self.switch_to_restored_cluster(step)
            case ActivateRestoredData(members):
                for name in members:
                    self.activate_restored_data(name, step)
            case ProveRestored(members):
                self.require(self.answering() == frozenset(members), step)
            case SaveSnapshot():
                self.require(self.has_quorum(), step)
                self.recorded = replace(self.recorded, backed_up=self.clock.now())
                if step.names_new_cas:
                    self.recorded = replace(self.recorded, awaits_backup=False)
                hosts = (self.host_of(entry) for entry in self.voters() if self.answers(entry))
                self.saved = min(host.ran for host in hosts if host and host.ran)
            case CheckOldRelease() | DropV2Store():
                self.require(self.has_quorum(), step)
            case CheckStoredMembership(members):
                for name in members:
                    ran = self.hosts[name].ran
                    # etcd 3.6 has no tool for this check
                    self.require(ran is not None and ran.line < (3, 6), step)
                    self.checked.add(name)
            case SaveRaftSnapshots(members):
                self.require(self.answering() >= frozenset(members), step)
                for name in members:
                    self.hosts[name].old_entries = False
            case EnableDowngrade(version):
                self.require(all(map(self.answers, self.voters())), step)
                self.going_back_to = self.line = Version.parse(version).line
            case CancelDowngrade():
                self.going_back_to = None
                self.agree_on_version()
            case CreateAuthorities(names):
                authorities = tuple(map(simulated_authority, names))
                self.recorded = replace(self.recorded, authorities=authorities)
                self.issue_operator_certificate()
            case IssueOperatorCertificate():
                self.issue_operator_certificate()
            case AdvanceCaRotation(names, phase):
                self.recorded = with_phase(self.recorded, names, phase, self.clock.now())
                if self.recorded.rotation is not None:
                    self.issue_operator_certificate()
            case DisarmNoSpace():
                self.require(self.has_quorum(), step)
                self.alarms = ()
            case DefragmentMember(member):
                self.require_majority_without(member, step)
            case StartTimers(members):
                for name in members:
                    place = self.wanted.member(name)
                    *_, timer = member_schedule(self.wanted, place)
                    self.write(replace(timer, path=enabled_timer(place)), self.hosts[name])
            case StopTimers(members):
                for name in members:
                    self.hosts[name].files.pop(enabled_timer(self.wanted.member(name)), None)
            case ProbePeer() | CompactHistory() | ProveWrite() | TryServices():
                pass
            case RenewClients(clients):
                signer = self.recorded.authority(client_authority(self.wanted))
                assert signer is not None
                new = signer.facts.subject_key_id or ""
                renewed = (
                    replace(each, authority_key_id=new)
                    if (each.name, each.directory) in clients
                    else each
                    for each in self.recorded.clients
                )
                self.recorded = replace(self.recorded, clients=tuple(renewed))
            case UpdateConsumer() | UpdateKubeadm() | PauseFailover() | ResumeFailover():
                pass
            case StopControlPlane() | StartControlPlane() | RenewOnNodes():
                raise AssertionError("static pods are not simulated")
            case TryAlias() | CopyTokenKey() | SwitchService() | RetireOldPod():
                raise AssertionError("charts are not simulated")
            case _:
                self.users = users_after(step, self.users)

    def write(self, file: FileSpec, host: SimulatedHost) -> None:
        now, text = self.clock.now(), ""
        match file.content:
            case Text() as content:
                text = content.text
            case LeafCertificate(spec):
                signer = self.recorded.authority(spec.authority)
                assert signer is not None
                host.certificates[file.path] = simulated_leaf(
                    spec, signer, now, now + spec.lifetime_under_other_ca
                )
            case AuthorityBundle(names):
                kept = (each for name in names for each in self.recorded.trusted(name))
                text = "".join(each.certificate for each in kept)
        digest = hashlib.sha256(text.encode()).hexdigest()
        host.files[file.path] = FileObservation(
            file.path, file.mode, file.owner, len(text), digest, text, now.timestamp()
        )

    def issue_operator_certificate(self) -> None:
        authority = client_authority(self.wanted)
        self.recorded = with_operator(self.recorded, authority, self.clock.now())

    # ---- starting members ----

    def start(self, members: tuple[str, ...], step: Step) -> None:
        """Start members together. A voter must have its data."""
        new = self.restore
        if new is not None and self.recorded.token == new.token:
            for name in new.members:
                self.require(self.hosts[name].data == self.restored_id(name), step)
            self.list_members(new.member_ids)
        elif not self.recorded.formed and self.formed_with in ("", self.recorded.token):
            self.form(members)
        for name in members:
            self.require(self.hosts[name].data is not None, step)
            self.run(name)
        self.require_answers(*members)
        if all(map(self.answers, self.entries)):
            self.recorded = replace(self.recorded, formed=True)

    def form(self, members: tuple[str, ...]) -> None:
        """Form the cluster. Each member has the whole member list in its flags, so a member may
        start later than the others."""
        self.formed_with = self.recorded.token
        self.list_members(self.recorded.member_ids)
        for name, number in self.recorded.member_ids:
            host = self.hosts[name]
            if name in members and host.data is None and host.ran is None:
                host.data = int(number, 16)

    def list_members(self, ids: Iterable[tuple[str, str]]) -> None:
        """Add those that are not in the member list yet."""
        there = {entry.id for entry in self.entries}
        for name, number in ids:
            if int(number, 16) not in there:
                urls = self.wanted.member(name).advertise_peer_urls
                self.entries.append(MemberEntry(int(number, 16), name, urls, (), False))

    def start_learner(self, name: str, step: Step) -> None:
        learner, host = self.listed(name, step), self.hosts[name]
        self.require(learner.is_learner, step)
        if host.data is None:
            others = [each for entry in self.voters() if (each := self.host_of(entry))]
            host.data, host.ran = learner.id, None
            host.old_entries = any(each.old_entries for each in others)
        self.run(name)
        self.require_answers(name)

    # ---- the member list ----

    def listed(self, name: str, step: Step) -> MemberEntry:
        entry = self.entry(name)
        if entry is None:
            raise Harmed(f"{step}: {self.membership_now()}")
        return entry

    def update_entry(self, name: str, change: Callable[[MemberEntry], MemberEntry]) -> None:
        self.entries = [
            change(entry) if self.name_of(entry) == name else entry for entry in self.entries
        ]

    def add_learner(self, urls: tuple[str, ...], step: Step) -> None:
        """etcd accepts one learner at a time."""
        self.require(self.has_quorum() and len(self.voters()) == len(self.entries), step)
        number = member_id((*urls, str(self.clock.passed)), self.recorded.token)
        self.entries.append(MemberEntry(number, "", tuple(urls), (), True))

    def remove(self, number: str, step: Step) -> None:
        """A removed member stops."""
        self.require(self.has_quorum(), step)
        self.entries = [entry for entry in self.entries if as_hex(entry.id) != number]
        for host in self.hosts.values():
            if host.data == int(number, 16):
                host.running = False
        self.require(self.has_quorum(), step)

    # ---- restoring ----

    def restored_id(self, name: str) -> int:
        assert self.restore is not None
        return int(dict(self.restore.member_ids)[name], 16)

    def switch_to_restored_cluster(self, step: SwitchToRestoredCluster) -> None:
        """No member of the old cluster may run at the same time as the new cluster."""
        assert self.restore is not None
        for name in step.stopping:
            self.dies(name)
        self.require(not any(map(self.runs, self.entries)), step)
        new, old = self.restore, self.recorded
        for name in step.hosts:
            self.hosts[name].enabled &= self.hosts[name].data_cluster == new.cluster_id
        for host in self.hosts.values():
            host.data_cluster = host.data_cluster or old.cluster_id
        self.entries, self.leader = [], 0
        former = Former(old.cluster_id, hashlib.sha256(old.token.encode()).hexdigest(), "")
        self.recorded = replace(
            old,
            token=new.token,
            cluster_id=new.cluster_id,
            member_ids=new.member_ids,
            formed=True,
            former=(*old.former, former),
        )

    def activate_restored_data(self, name: str, step: Step) -> None:
        host = self.hosts[name]
        if host.data == self.restored_id(name):
            return
        self.require(not host.running and host.data is None, step)
        self.require(self.restore is not None and host.prepared == self.restore.mark, step)
        host.data, host.data_cluster, host.prepared = self.restored_id(name), "", ""

    # ---- checks ----

    def require(self, holds: bool, step: Step) -> None:
        if not holds:
            raise Harmed(f"{step}: {self.membership_now()}")

    def require_majority_without(self, name: str, step: Step) -> None:
        """A majority must answer without this member. This does not apply to clusters of one or two
        members, which cannot restart without a pause."""
        others, voters = self.answering() - {name}, len(self.voters())
        self.require(len(others) > voters // 2 or voters < 3, step)

    def require_answers(self, *names: str) -> None:
        for name in names:
            number = self.hosts[name].data
            if not any(entry.id == number and self.answers(entry) for entry in self.entries):
                raise ClusterFailed(f"{name} did not start in time.")
