"""The phases of a rotation of authorities, which are recorded before a host is changed.

Before each phase, TLS handshakes verify that the last one is complete on all members. Files are not
enough, because a member that was not restarted does not trust a new authority.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from copy import replace
from datetime import datetime
from typing import assert_never

from etcdpilot.applying.ca_signer import SignerChanged
from etcdpilot.applying.certificate_issuing import (
    new_authority,
    new_operator,
    record_issued,
    write_operator,
)
from etcdpilot.applying.client_files import follow_trust
from etcdpilot.applying.context import StepContext
from etcdpilot.applying.own_certificate import replace_operator, require_no_lockout
from etcdpilot.applying.trust import all_accept, all_refuse, all_show
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.rotation import Rotation, RotationPhase
from etcdpilot.model.state.serials import OPERATOR_OWNER
from etcdpilot.model.steps.certificate_steps import AdvanceCaRotation
from etcdpilot.observing.state_reading import authority, authority_beside, operator, trust_digest
from etcdpilot.state.directory import KeptPair, LockedState
from etcdpilot.state.records import AUTHORITIES, NEXT_AUTHORITIES
from etcdpilot.state.rotation_authorities import note_rotation, retire_authority


async def issue_operator(context: StepContext) -> None:
    pair, authorities = await issued_operator(context)
    record_issued(OPERATOR_OWNER, [pair.certificate.encode()], context.state, context.clock.now())
    await replace_operator(pair, authorities, context)
    follow_trust(context.state)
    await read_again(context)


async def issued_operator(context: StepContext) -> tuple[KeptPair, str]:
    return await asyncio.to_thread(new_operator, context.wanted, context.state, context.clock.now())


async def advance(step: AdvanceCaRotation, context: StepContext) -> None:
    await ready_for(step, context)
    await asyncio.to_thread(noted, step, context.wanted, context.state, context.clock.now())
    await read_again(context)


async def ready_for(step: AdvanceCaRotation, context: StepContext) -> None:
    """Wait until all members are ready for the phase."""
    match step.to:
        case RotationPhase.TRUSTING:  # each phase gives etcdpilot a certificate like this one
            with suppress(SignerChanged):
                await require_no_lockout(*await issued_operator(context), context.connection)
        case RotationPhase.RESCUING:
            return
        case RotationPhase.ISSUING:
            await all_accept(NEXT_AUTHORITIES, context)
        case RotationPhase.RETIRING:
            await all_show(context)
        case RotationPhase.DONE:
            rotation = context.state.rotation()
            if rotation is not None and rotation.ended:
                return  # an interrupted run has checked it, and has begun to replace the old files
            await all_refuse(AUTHORITIES, context)
        case _:
            assert_never(step.to)


def noted(step: AdvanceCaRotation, wanted: ClusterSpec, state: LockedState, now: datetime) -> None:
    if step.to in (RotationPhase.TRUSTING, RotationPhase.RESCUING):
        make_next(step.names, wanted, state, now)
    before = state.rotation()
    if step.to is RotationPhase.DONE:
        if before is not None:
            note_rotation(state, replace(before, ended=now.isoformat()))
        return settle(step.names, state, before.began if before else "", now)
    began = before.began if before else f"{now:%Y-%m-%dT%H:%M:%SZ}"
    note_rotation(state, Rotation(step.to, step.names, began))
    write_operator(wanted, state, now)


def make_next(names: Iterable[str], wanted: ClusterSpec, state: LockedState, now: datetime) -> None:
    """Create the next authorities, except those that an interrupted run has already created."""

    for name in names:
        if not state.has(NEXT_AUTHORITIES.pair(name)):
            state.write_pair(NEXT_AUTHORITIES.pair(name), new_authority(name, wanted, now))


def settle(names: tuple[str, ...], state: LockedState, began: str, now: datetime) -> None:
    """Make the new authorities the only ones. The old ones are kept under the identifiers of their
    keys."""
    for name in names:
        retire_authority(state, name, key_id(state, name))
    ended = Rotation(RotationPhase.DONE, names, began, now.isoformat(), awaits_backup=True)
    note_rotation(state, ended)


def key_id(state: LockedState, name: str) -> str:
    from etcdpilot.pki.certificate_parser import read_certificate

    old = state.pair(AUTHORITIES.pair(name))
    if old is None:
        return ""
    return read_certificate(old.certificate.encode()).subject_key_id or "old"


async def read_again(context: StepContext) -> None:
    """Read the state directory again, and open the connection with the new certificates."""
    state = context.state
    context.recorded = replace(
        context.recorded,
        authorities=tuple(kept for name in state.authorities() if (kept := authority(state, name))),
        beside=tuple(
            kept for name in state.authorities() if (kept := authority_beside(state, name))
        ),
        rotation=state.rotation(),
        operator=(facts := operator(state)),
        has_operator=facts is not None,
        operator_trust=trust_digest(state),
    )
    await context.reconnect()
