"""Dispatches each kind of step to its function. Nothing else changes a host or a cluster."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import assert_never

from etcdpilot.applying import (
    certificate_issuing,
    changing_users,
    client_issuing,
    consumer_updates,
    data_renaming,
    failover,
    file_writing,
    installing,
    late_comparison,
    members,
    peer_probe,
    rollout_watch,
    rotating,
    services,
)
from etcdpilot.applying.context import StepContext
from etcdpilot.applying.new_services import try_services
from etcdpilot.applying.rollback import disable_rollback
from etcdpilot.model.errors import ClusterFailed, HostFailed, StalePlanError
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.plans.plans import Plan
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
    RevokeCertificates,
)
from etcdpilot.model.steps.consumer_steps import (
    HoldPatroni,
    PauseFailover,
    RenewClients,
    RestartConsumer,
    RestartPatroni,
    ResumeFailover,
    UpdateConsumer,
    UpdateKubeadm,
)
from etcdpilot.model.steps.correction_steps import (
    CorrectMembers,
    EmptyMembers,
    RecordCorrections,
    RenewInPlace,
)
from etcdpilot.model.steps.member_steps import (
    AddLearner,
    MoveLeader,
    ProbePeer,
    PromoteLearner,
    RejoinStep,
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
    ReleaseStep,
    SaveRaftSnapshots,
)
from etcdpilot.model.steps.restore_steps import (
    ActivateRestoredData,
    BlockStarts,
    CancelRestore,
    KeepDeletedFiles,
    PrepareData,
    ProveRestored,
    RestoreStep,
    SwitchToRestoredCluster,
)
from etcdpilot.model.steps.space_steps import (
    CompactHistory,
    DefragmentMember,
    DisarmCorrupt,
    DisarmNoSpace,
    ProveWrite,
    SpaceStep,
)
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import (
    DisableService,
    EnableServices,
    FreeHosts,
    InstallBinaries,
    KeepCopy,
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
    changes_running_member,
)
from etcdpilot.model.steps.timer_steps import StartTimers, StopTimers
from etcdpilot.model.steps.user_steps import UserStep
from etcdpilot.state.restores import begun


class StepExecutor(StepContext):
    """Carries out single steps on the real cluster, and watches over rolling changes."""

    def begin(self, plan: Plan) -> None:
        """Take note of the plan's steps, and of the members that must be watched after their start.

        A plan is rolling if it restarts members. Only then are the members that it starts watched.
        """
        self.planned = plan.steps
        steps = plan.bare_steps
        if any(Trait.RESTARTS in step.traits or changes_running_member(step) for step in steps):
            self.to_start = []
            for step in steps:
                if Trait.STARTS in step.traits:
                    self.to_start += step.hosts
            self.watch_seconds = rollout_watch.watch_seconds(self.wanted)

    def finish(self) -> None:
        """Delete the record of the rollout at the end, if the plan changed running members."""
        if any(map(changes_running_member, self.steps)):
            self.record(None)

    async def execute(self, step: Step, show_wait: Callable[[str], None]) -> str:
        """Carry out one step, and return any problems that do not stop the plan, as one text.

        If it fails during a rolling change, changed members that have exited are rolled back.
        """
        self.show_wait, self.problems, self.kept_at = show_wait, [], ""
        self.before_step = next(each.relies_on for each in self.planned if each.step is step)
        is_watched = self.to_start and Trait.AFTER_FAILURE not in step.traits
        try:
            if is_watched:
                await self.watched(step)
            else:
                await self.work(step)
        except ClusterFailed, HostFailed, StalePlanError:
            if is_watched:  # the end of a changed member may be the cause
                await self.roll_back_if_ended()
            raise
        return "; ".join(self.problems)

    async def roll_back_if_ended(self) -> None:
        """Roll the rolling change back and raise ClusterFailed, if a changed member has exited."""
        if self.to_start:
            with suppress(HostFailed):
                await rollout_watch.confirm_none_ended(self)

    async def watched(self, step: Step) -> None:
        """Carry out a step of a rolling change, and check that changed members keep running.

        They are watched before any member stops, and after each start.
        """
        self.just_started.clear()
        if step is self.planned[0].step:
            await rollout_watch.resume_rollout(self)
        stops = step.traits & (Trait.PAUSES_MEMBER | Trait.MAY_COST_QUORUM)
        if stops or isinstance(step, UpdateMember):
            await rollout_watch.before_stopping(self)
        await self.work(step)
        if Trait.STARTS in step.traits:
            await rollout_watch.after_starting(step, self)

    async def work(self, step: Step) -> None:
        """Run a step's function, after giving up any rollback that the step makes impossible.

        Moving data, changing a peer URL and updating a consumer make all changes so far final. A
        removed member is dropped from the rollback.
        """
        match step:
            case MoveData() | UpdateMember():
                disable_rollback(self, moving=step.member)
            case UpdateConsumer() | UpdateKubeadm():
                disable_rollback(self)
            case RemoveMember():
                self.forget_member(plain_name(step.member))
        async with late_comparison.comparing_meanwhile(step, self):
            await self.work_for(step)

    def work_for(self, step: Step) -> Awaitable[None]:  # noqa: C901 - one case for each
        """Return the coroutine that carries out this kind of step."""
        match step:
            case CreateAuthorities():
                return certificate_issuing.make_authorities(step, self)
            case IssueOperatorCertificate():
                return rotating.issue_operator(self)
            case AdvanceCaRotation():
                return rotating.advance(step, self)
            case RevokeCertificates():
                from etcdpilot.applying.revoking import revoke

                return revoke(step, self)
            case InstallBinaries():
                return installing.install(step, self)
            case WriteFiles():
                return file_writing.write(step, self)
            case EnableServices():
                return services.enable(step, self)
            case StartMembers():
                if begun(self.state):
                    return self.restore_work(step)
                return services.start(step, self)
            case RestartMember():
                return services.restart(step, self)
            case MoveIntoService():
                return services.move_into_service(step, self)
            case TryServices():
                return try_services(step, self)
            case StopMembers():
                return services.stop_all(step.members, self)
            case DisableService():
                return services.disable(step, self)
            case StopAndDisable():
                return services.stop_and_disable(step, self)
            case RenameData():
                return data_renaming.rename_data(step, self)
            case FreeHosts():
                return data_renaming.free(step, self)
            case MoveDataAside():
                return data_renaming.move_aside(step, self)
            case KeepCopy():
                return data_renaming.keep_copy(step, self)
            case MoveData():
                return data_renaming.move(step, self)
            case MoveLeader():
                return members.move_leader(step, self)
            case ProbePeer():
                return peer_probe.probe(step, self)
            case AddLearner():
                return members.add_learner(step, self)
            case StartLearner():
                return services.start_learner(step, self)
            case PromoteLearner():
                return late_comparison.promote_if_equal(step, self)
            case RemoveMember():
                return members.remove(step, self)
            case UpdateMember():
                return members.update(step, self)
            case _ if isinstance(step, SaveSnapshot | ReleaseStep):
                return self.upgrade_work(step)
            case _ if isinstance(step, RestoreStep):
                return self.restore_work(step)
            case _ if isinstance(step, SpaceStep):
                return self.space_work(step)
            case RecordCorrections() | RenewInPlace() | EmptyMembers() | CorrectMembers():
                from etcdpilot.applying.correcting_members import change_in_place

                return change_in_place(step, self)
            case _ if isinstance(step, RejoinStep):
                from etcdpilot.applying.volume_rejoin import VolumeRejoin

                return VolumeRejoin(step, self).carry_out()
            case StopControlPlane() | StartControlPlane() | RenewOnNodes():
                from etcdpilot.applying.nodes import change_nodes

                return change_nodes(step, self)
            case TryAlias() | CopyTokenKey() | SwitchService() | RetireOldPod():
                from etcdpilot.applying.chart_changes import ChartChanges

                return ChartChanges(self).carry_out(step)
            case StartTimers():
                return services.start_timers(step, self)
            case StopTimers():
                return services.stop_timers(step, self)
            case UpdateConsumer():
                return consumer_updates.update(step, self)
            case UpdateKubeadm():
                return consumer_updates.update_kubeadm(step, self)
            case PauseFailover():
                return failover.pause(step, self)
            case ResumeFailover():
                return failover.resume(step, self)
            case HoldPatroni() | RestartPatroni() | RestartConsumer():
                from etcdpilot.applying.consumer_restarts import carry_out

                return carry_out(step, self)
            case RenewClients():
                return client_issuing.renew_clients(step, self)
            case _ if isinstance(step, UserStep):
                return changing_users.change_users(step, self)
            case _:
                assert_never(step)

    # Few changes have these steps, and their modules take long to import.

    def upgrade_work(self, step: SaveSnapshot | ReleaseStep) -> Awaitable[None]:
        """Return the coroutine for a snapshot, or for a step of an upgrade or downgrade."""
        from etcdpilot.applying import next_release, upgrades, v2_data

        match step:
            case SaveSnapshot():
                return upgrades.save_snapshot(step, self)
            case CheckOldRelease():
                return next_release.check_old_release(step, self)
            case DropV2Store():
                return v2_data.drop_v2_store(step, self)
            case CheckStoredMembership():
                return upgrades.check_member_tables(step, self)
            case EnableDowngrade():
                return upgrades.enable_downgrade(step, self)
            case CancelDowngrade():
                return upgrades.cancel_downgrade(self)
            case SaveRaftSnapshots():
                return upgrades.save_raft_snapshots(step, self)
            case _:
                assert_never(step)

    def restore_work(self, step: StartMembers | RestoreStep) -> Awaitable[None]:
        """Return the coroutine that carries out this step of a restore."""
        from etcdpilot.applying import cluster_switch, data_steps

        match step:
            case PrepareData():
                return data_steps.prepare_data(step, cluster_switch.recorded_restore(self), self)
            case KeepDeletedFiles():
                return cluster_switch.keep_deleted_files(step, self)
            case SwitchToRestoredCluster():
                return cluster_switch.switch_to_restored_cluster(step, self)
            case BlockStarts():
                return data_steps.block_in_turn(data_steps.places_of(step.members, self))
            case ActivateRestoredData():
                places = data_steps.places_of(step.members, self)
                return data_steps.swap_all(places, cluster_switch.recorded_restore(self).mark)
            case StartMembers():
                return cluster_switch.start_restored(step, self)
            case CancelRestore():
                return cluster_switch.cancel(step, self)
            case ProveRestored():
                return cluster_switch.prove_restored(step, self)
            case _:
                assert_never(step)

    def space_work(self, step: SpaceStep) -> Awaitable[None]:
        """Return the coroutine for a compaction, a defragmentation, a disarm or a test write."""
        from etcdpilot.applying import freeing_space

        match step:
            case CompactHistory():
                return freeing_space.compact(step, self)
            case DefragmentMember():
                return freeing_space.defragment(step, self)
            case DisarmCorrupt():
                return freeing_space.disarm_corrupt(self)
            case DisarmNoSpace():
                return freeing_space.disarm(step, self)
            case ProveWrite():
                return freeing_space.prove_write(self)
            case _:
                assert_never(step)
