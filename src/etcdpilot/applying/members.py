"""Changes the member list, one change at a time.

After an unknown result, it checks the list before it tries again.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from etcdpilot.applying.waits import answers, time_for_data
from etcdpilot.etcd.call_errors import NotYet, Rejected, Unavailable, UnknownOutcome
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, Refused, StalePlanError
from etcdpilot.model.etcd.answers import MemberEntry, MemberStatus
from etcdpilot.model.etcd.capabilities import Capability
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.state.member_state import described
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.model.state.serials import KeyOwner, LeavingMember
from etcdpilot.model.steps.member_steps import (
    AddLearner,
    MoveLeader,
    PromoteLearner,
    RemoveMember,
    UpdateMember,
)
from etcdpilot.observing.clock import until
from etcdpilot.observing.members.member_status import ask, ask_only
from etcdpilot.state.issued_certificates import note_leaving

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext
    from etcdpilot.etcd.api.member_list import ClusterService

PATIENCE = 60.0
UNHEALTHY = "unhealthy cluster"  # the words of etcd
SETTLING = 15.0  # seconds in which members that run are connected again


async def add_learner(step: AddLearner, context: StepContext) -> None:
    """Add a learner to etcd's member list, and retry until etcd accepts it.

    The member is identified by its peer URL, so that a repetition finds one that was already added.
    A completed downgrade is ended first. Raises an error if etcd has added a voter instead.
    """
    from etcdpilot.applying.cluster_versions import wait_for_cluster_version  # with TLS and HTTP

    await end_completed_downgrade(context.connection)
    # With more members, etcd itself refuses until they have been connected for five seconds.
    if len(await entries(context.connection)) == 1:
        await wait_for_cluster_version(context)
    began = context.clock.monotonic()
    has_checked_voters = False

    def is_new(entry: MemberEntry) -> bool:
        """Tell whether this entry of the member list has a peer URL of the new learner."""
        return bool(set(entry.peer_urls) & set(step.peer_urls))

    async def add(cluster: ClusterService) -> None:
        """Send the request. If etcd stays unhealthy, refuse if failed voters are the reason."""
        nonlocal has_checked_voters
        try:
            await cluster.add_learner(step.peer_urls)
        except NotYet as error:
            has_settled = context.clock.monotonic() - began > SETTLING
            if UNHEALTHY in error.summary and has_settled and not has_checked_voters:
                has_checked_voters = True
                await require_voters(step, context)
            raise

    def show(why: str) -> None:
        """Show why etcd does not accept the learner yet."""
        why = "all members must have been connected for 5 seconds" if UNHEALTHY in why else why
        context.show_wait(f"waiting until etcd accepts another member: {why}")

    await change_list(lambda listed: any(map(is_new, listed)), add, show, context)
    # The answer to the request may have been lost, and with it the client's own check.
    for entry in await entries(context.connection):
        if is_new(entry) and not (entry.is_learner or entry.name):
            from etcdpilot.etcd.api.learner_proof import added_as_voter  # with gRPC

            raise added_as_voter(entry.id)


async def require_voters(step: AddLearner, context: StepContext) -> None:
    """Raise Refused if the cluster has a quorum, but voters are gone, so that no learner can join.

    Call it after etcd has kept rejecting the learner. Newer releases add a member while a minority
    is down, so the plan does not refuse that.
    """
    now = await context.membership()
    down = {name: each for name, each in now.unusable.items() if each.is_gone}
    if not down or not now.quorum.holds:
        return
    name = plain_name(next(iter(down)))
    remedy = Remedy(f"Start {name}, or else remove it:", Command("member remove {}", name))
    raise Refused(
        f"{step.member} cannot join while {described(down)}.",
        why="etcd accepts no new member until the failed voters run again, or are removed.",
        remedy=USE_REPAIR if context.wanted.has_hosts else remedy,
        code="I5",
    )


async def change_list(
    is_done: Callable[[tuple[MemberEntry, ...]], bool],
    change: Callable[[ClusterService], Awaitable[object]],
    show: Callable[[str], None],
    context: StepContext,
) -> None:
    """Repeat a change of the member list until it is done, and show why etcd still rejects it.

    For a few seconds after another change, the reason is `unhealthy cluster`. A member that has
    missed the return of a peer says so for good (etcd issue 14523), so then the others are asked.
    """
    began = context.clock.monotonic()

    async def changed() -> str:
        """Make the change, unless the member list shows that it is done already."""
        listed = await entries(context.connection)
        if is_done(listed):
            return ""
        try:
            await change(context.connection.client().cluster)
        except NotYet as error:
            if UNHEALTHY in error.summary and context.clock.monotonic() - began > SETTLING:
                for voter in await answering_voters(listed, context.connection):
                    with suppress(NotYet, Unavailable):
                        await change(voter)
                        return ""
            raise
        return ""

    passing = (NotYet, UnknownOutcome)
    await until(changed, context.clock, PATIENCE, passing=passing, pause=0.2, show=show)


async def answering_voters(
    listed: tuple[MemberEntry, ...], connection: ClusterConnection
) -> list[ClusterService]:
    """Return the cluster API of each listed voter that answers, and follows a leader."""
    voters = {entry.id for entry in listed if not entry.is_learner}
    return [
        connection.client_of(name).cluster
        for name, status in (await ask(connection)).answers.items()
        if status.member_id in voters and status.leader and name in connection.endpoints
    ]


async def end_completed_downgrade(connection: ClusterConnection) -> None:
    """End the downgrade if all members that have ever run use the older release.

    No new member can start before that. etcd does it some seconds later, but not if a registered
    member is not running yet. etcd 3.5 does not report a downgrade, and does not answer when it
    ends one. So the request is repeated until etcd answers that there is none.
    """
    observed = await ask(connection)
    running = list(observed.answers.values())
    lines = {Version.parse(each.version).line for each in running}
    targets = {
        Version.parse(each.downgrade_target).line for each in running if each.downgrade_target
    }
    ever_started = [entry for entry in await entries(connection) if entry.name]
    all_are_downgraded = lines == (targets or {(3, 5)})
    if len(running) < len(ever_started) or not all_are_downgraded:
        return
    for seconds in (1.0, 1.0, 2.0, 4.0, 8.0):  # a login over a slow way counts too
        try:
            await connection.client().maintenance.cancel_downgrade(timeout=seconds)
        except UnknownOutcome, Unavailable:
            continue
        except Rejected:  # there is no downgrade
            return


async def promote(step: PromoteLearner, context: StepContext) -> None:
    """Promote a learner to a voter, and retry until it has caught up and etcd accepts that.

    etcd also promotes a learner that has stopped meanwhile, which can cost the quorum for good. So
    it must answer a read first.
    """
    name = step.member

    async def promoted() -> str:
        """Try the promotion once. Return why it must wait, or an empty text on success."""
        entry = await entry_of(name, context)
        if entry is None:
            raise ClusterFailed(
                f"{name} is not in the member list any more.", remedy="Run the same command again."
            )
        observed = await ask(context.connection)
        if not entry.is_learner:
            if context.connection.raft_roles.is_hidden.get(entry.id):
                raise StalePlanError(f"etcd now lists {name} as a voter, but raft does not.")
            context.remember_promoted(name, as_hex(entry.id))
            return ""
        if not isinstance(observed.status(name), Known):
            return "it does not answer"
        if context.wanted.has_hosts:
            await context.driver(name).before_voting(context.recorded.cluster_id, as_hex(entry.id))
        try:
            await leader_of(observed, context.connection).promote(entry.id)
        except (NotYet, Unavailable, UnknownOutcome) as error:
            return f"{error.why or error.what}{progress(name, observed)}"
        context.connection.raft_roles.voters.add(entry.id)
        context.remember_promoted(name, as_hex(entry.id))
        return ""

    await until_caught_up(name, promoted, context)
    # It votes at once, but answers linearizable reads only after it has received the change itself.
    await answers((name,), context)


async def until_caught_up(
    name: str, lacking: Callable[[], Awaitable[str]], context: StepContext
) -> None:
    """Wait until this learner is `lacking` nothing. Raise ClusterFailed if that takes too long."""

    def not_promoted(why: str) -> ClusterFailed:
        return ClusterFailed(
            f"{name} could not be promoted.",
            why=f"{why}.",
            remedy="It stays a learner, which is safe. Check its log, then run this again.",
        )

    more = partial(time_for_data, context)
    show = context.showing(f"waiting until {name} has caught up: {{}}")
    await until(lacking, context.clock, PATIENCE, late=not_promoted, more=more, show=show)


def leader_of(observed: EtcdObservation, connection: ClusterConnection) -> ClusterService:
    """Return the cluster API of the leader, or of any member if the leader is not known.

    Before 3.5.28 and 3.6.6, a follower passes a promotion on without the user of the certificate,
    and then waits until the request times out.
    """
    client = connection.client()
    for name, status in observed.statuses:
        if leads(status) and name in connection.endpoints:
            return client.at(connection.endpoints[name]).cluster
    return client.cluster


def progress(name: str, observed: EtcdObservation) -> str:
    """Say how much of the database a learner has copied, such as ` (12.0 of 20.0 MiB)`.

    Return "" if it, or every other member, gave no status.
    """
    own = observed.status(name)
    others = [status.db_size for other, status in observed.answers.items() if other != name]
    if not isinstance(own, Known) or not others:
        return ""
    return f" ({own.value.db_size / 2**20:.1f} of {max(others) / 2**20:.1f} MiB)"


async def entry_of(name: str, context: StepContext) -> MemberEntry | None:
    """Return a member's entry in etcd's member list, by its name in the cluster file, or None."""
    roster = context.wanted.roster
    members = await entries(context.connection)
    return next((entry for entry in members if roster.name_of(entry) == name), None)


async def remove(step: RemoveMember, context: StepContext) -> None:
    """Remove a member from etcd's member list, after a handover if it is the leader."""
    await hand_over_first(step.member, context)
    member_id = int(step.member_id, 16)
    note_departure(step, context, is_removed=False)
    await change_list(
        lambda listed: all(entry.id != member_id for entry in listed),
        lambda cluster: cluster.remove(member_id),
        context.showing("waiting until the cluster accepts the removal: {}"),
        context,
    )
    context.remember_removed(step.member_id)
    note_departure(step, context, is_removed=True)


def note_departure(step: RemoveMember, context: StepContext, *, is_removed: bool) -> None:
    """Record that a member leaves its host for good. The next plan then lists its certificates."""
    for member in context.wanted.former:
        if member.name == step.member:
            owner, cluster_id = KeyOwner.of_member(member), context.recorded.cluster_id
            leaving = LeavingMember(owner, cluster_id, step.member_id, is_removed)
            note_leaving(context.state, leaving)


async def update(step: UpdateMember, context: StepContext) -> None:
    """Change a member's peer URLs in etcd's member list, and retry until etcd accepts that."""
    member_id = int(step.member_id, 16)

    def has_new_urls(entry: MemberEntry) -> bool:
        return entry.id == member_id and set(entry.peer_urls) == set(step.peer_urls)

    await change_list(
        lambda listed: any(map(has_new_urls, listed)),
        lambda cluster: cluster.update(member_id, step.peer_urls),
        context.showing("waiting until the cluster accepts the new address: {}"),
        context,
    )


async def move_leader(step: MoveLeader, context: StepContext) -> None:
    """Ask `step.leader` to hand over to `step.to`, and wait until the members follow another.

    It does nothing if that member no longer leads, if either is not in the member list, or if its
    etcd is too old for the request.
    """
    old_leader, successor = await entry_of(step.leader, context), await entry_of(step.to, context)
    observed = await ask(context.connection)
    leading = [name for name, status in observed.statuses if leads(status, old_leader)]
    if old_leader is None or successor is None or not leading:
        return
    if Capability.MOVE_LEADER.is_missing_in(observed.answers[leading[0]].version):
        return  # it hands over when it is stopped
    leader_client = context.connection.client_of(leading[0])
    with suppress(UnknownOutcome):  # the leader is checked below
        await leader_client.maintenance.move_leader(successor.id)

    async def handed_over() -> str:
        """Return "" once the members follow another leader, and until then, what is awaited."""
        observed = await ask(context.connection)
        followed = {status.leader for status in observed.answers.values()} - {0}
        if followed and old_leader.id not in followed:
            return ""
        return f"waiting until {step.leader} has handed over"

    await until(handed_over, context.clock, PATIENCE, pause=0.05, show=context.show_wait)


async def hand_over_first(name: str, context: StepContext) -> None:
    """If this member is the leader now, move the leadership to the most advanced other voter.

    This covers a leader that the plan did not expect. A plan chooses the successor by name instead,
    so that it stays the same when it is made again.
    """
    here = await ask_only(context.connection, (name,))
    if name in context.connection.endpoints and not leads(here.status(name)):
        return
    entry = await entry_of(name, context)
    observed = await ask(context.connection)
    if entry is None or not any(leads(status, entry) for _, status in observed.statuses):
        return
    candidates = []
    for other, status in observed.answers.items():
        is_other_voter = not status.is_learner and status.member_id != entry.id
        is_other_voter &= not context.connection.raft_roles.is_hidden.get(status.member_id)
        has_same_history = status.leader in (0, entry.id)
        if other in context.wanted.names and is_other_voter and has_same_history:
            candidates.append((-status.raft_applied_index, other))
    if candidates:
        _, most_advanced = min(candidates)
        await move_leader(MoveLeader(name, most_advanced), context)


def leads(status: Known[MemberStatus] | Unknown, member: MemberEntry | None = None) -> bool:
    """Tell whether this status is that of the leader, and also that of `member` if one is given."""
    if not isinstance(status, Known) or not status.value.is_leader:
        return False
    return member is None or status.value.member_id == member.id


async def entries(connection: ClusterConnection) -> tuple[MemberEntry, ...]:
    """Fetch the member list from etcd."""
    return (await connection.client().cluster.list()).members
