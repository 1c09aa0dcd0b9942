"""Replaces the CAs of a running cluster, in stages between which the user updates the clients."""

from collections.abc import Callable
from copy import replace
from datetime import datetime
from pathlib import Path

from msgspec import Struct

from etcdpilot.applying.client_files import clients_to_follow, other_authorities
from etcdpilot.applying.client_issuing import clients_here
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.recorded_state import IssuedClient
from etcdpilot.model.state.rotation import PHASES, RotationPhase
from etcdpilot.observing.certificates.issued_client_files import look_at_clients
from etcdpilot.observing.state_reading import remember
from etcdpilot.planning.commands.rotation_plan import clients_of_old_authority, rotation_plan
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.issued_certificates import note_clients
from etcdpilot.state.records import RETIRED_AUTHORITIES
from etcdpilot.workflows.change import planning_input
from etcdpilot.workflows.change.change_interface import Change, ChangeOutcome, Goal
from etcdpilot.workflows.change.purposes import edits_of_rotation
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext
from etcdpilot.workflows.pki.deliveries import RESTART, back_up_clients, delivery_steps


class ClientTrust(Struct, frozen=True):
    """The `ca.crt` that was written for a client."""

    client: IssuedClient
    path: Path
    is_current: bool
    has_other_cas: bool


class RotationProgress(Struct, frozen=True):
    """How far a rotation is, and what that means for the clients."""

    phase: RotationPhase | None  # None: no rotation is under way
    ca_file: Path
    retired: str  # where the keys of old CAs are
    trust: tuple[ClientTrust, ...]
    behind: tuple[IssuedClient, ...]  # they need new certificates before the last phase


class CaRotation(Struct, frozen=True):
    """`asks`: the user is asked before each phase, and can update the clients meanwhile. `show`
    tells them what to do, and whether such a question follows."""

    until: RotationPhase | None = None
    again: bool = False
    allow_client_lockout: bool = False
    asks: bool = True
    show: Callable[[RotationProgress, bool], None] | None = None

    @property
    def phases(self) -> tuple[RotationPhase, ...]:
        """Those that each get a stage. Removing the old CA always has its own, because it is
        refused while clients need it."""
        if self.until is not None and self.until is not RotationPhase.DONE:
            return (self.until,)
        if self.until is None and self.asks:
            return tuple(PHASES.values())
        return (RotationPhase.ISSUING, RotationPhase.DONE)

    def stage(self, number: int = 0) -> Change:
        async def plan(context: ClusterContext) -> Plan:
            return await self.plan_up_to(context, self.phases[number])

        async def then(context: LockedContext, outcome: ChangeOutcome) -> Change | None:
            if number + 1 < len(self.phases):
                return self.stage(number + 1) if await self.goes_on(context, outcome) else None
            await note_announced(context)
            self.tell(progress_of(context.wanted, context.state, context.clock.now()), asks=False)
            return None

        def record(context: LockedContext) -> None:
            if self.asks and self.show is not None and self.phases[number] is RotationPhase.DONE:
                note_answer(context.state)

        return Change(
            "pki rotate-ca",
            plan=plan,
            record=record,
            goal=Goal.KEEP_HEALTHY,
            then=then,
            applies=edits_of_rotation,
        )

    async def plan_up_to(self, context: ClusterContext, phase: RotationPhase) -> Plan:
        """The plan up to a phase, or the rest of an interrupted one."""
        inputs = await planning_input.look_at_whole_cluster(context)
        clients = tuple(client for client, _ in clients_here(context.state))
        return rotation_plan(
            inputs, phase, clients, again=self.again, allow_client_lockout=self.allow_client_lockout
        )

    async def goes_on(self, context: LockedContext, outcome: ChangeOutcome) -> bool:
        """Between two stages. Raises Refused once after certificates of clients were renewed
        without a question: the last phase makes members reject the old ones."""
        progress = progress_of(context.wanted, context.state, context.clock.now())
        is_blocked = bool(progress.behind) and not self.allow_client_lockout
        if self.asks:
            if outcome.steps:
                self.tell(progress, asks=not is_blocked)
                await note_announced(context)
            return not (outcome.steps and is_blocked)
        is_next = progress.phase is RotationPhase.ISSUING and not is_blocked
        renewed = tuple(each for each in present_clients(context.state) if not each.announced)
        if is_next and renewed and not self.allow_client_lockout:
            await note_announced(context)
            raise clients_not_ready(renewed)
        return True

    def tell(self, progress: RotationProgress, *, asks: bool) -> None:
        if self.show is not None:
            self.show(progress, asks)


def present_clients(state: StateFolder) -> tuple[IssuedClient, ...]:
    return tuple(each.record for each in look_at_clients(state))


async def note_announced(context: LockedContext) -> None:
    """Record that the user was told to use the certificates that the rotation has renewed."""
    if renewed := [each for each in present_clients(context.state) if not each.announced]:
        note_clients(context.state, (replace(each, announced=True) for each in renewed))
        await back_up_clients(context.wanted, context.state)


def note_answer(state: LockedState) -> None:
    """Record the yes to the question before the last phase: all clients use their new
    certificates. `--yes` skips that question, and so confirms no delivery."""
    rotation = state.rotation()
    if rotation is not None and rotation.phase is RotationPhase.ISSUING:
        note_clients(state, (replace(each, former=()) for each in present_clients(state)))


def phase_of(root: Path) -> RotationPhase | None:
    rotation = StateFolder(root).rotation()
    return rotation.phase if rotation else None


def progress_of(wanted: ClusterSpec, state: StateFolder, now: datetime) -> RotationProgress:
    identity, rotation = state.identity(), state.rotation()
    phase = rotation.phase if rotation else None
    behind: tuple[IssuedClient, ...] = ()
    if identity is not None and phase is RotationPhase.ISSUING:
        recorded = remember(state, identity)
        behind = clients_of_old_authority(wanted, recorded, present_clients(state), now)
    retired = state.places.of(RETIRED_AUTHORITIES.folder)
    return RotationProgress(phase, state.client_ca, retired, trust_of_clients(state), behind)


def trust_of_clients(state: StateFolder) -> tuple[ClientTrust, ...]:
    outdated = clients_to_follow(state)

    def trust(client: IssuedClient) -> ClientTrust:
        path = Path(client.directory) / "ca.crt"
        return ClientTrust(
            client, path, client not in outdated, bool(other_authorities(path, state))
        )

    return tuple(map(trust, present_clients(state)))


def clients_not_ready(clients: tuple[IssuedClient, ...]) -> Refused:
    names = listed(tuple(dict.fromkeys(client.name for client in clients)))
    return Refused(
        f"The rotation is not complete: {names} must use the new certificate first.",
        why="In the last phase, members begin to reject the old one. Until then, they accept both.",
        remedy=Remedy(
            delivery_steps(clients), RESTART, "Then finish it:", Command("pki rotate-ca --yes")
        ),
        code="REF-027",
    )
