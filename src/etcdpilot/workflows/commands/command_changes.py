"""Builds the change of each command. The command line calls these functions, and so does the table.

A signature mirrors its command: positional parameters are the arguments, and keyword-only ones are
the options. There are two others. `cluster` is None if etcdpilot does not manage the hosts, and
`show` lets a terminal print more than the plan. Each function imports only its own use case.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from copy import replace
from functools import partial
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Command
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.state.rotation import PHASES
from etcdpilot.planning.commands.space_plans import Worth
from etcdpilot.planning.converge.repair_first import WHOLE
from etcdpilot.releases.named_releases import shelf_of
from etcdpilot.workflows.change import operations
from etcdpilot.workflows.change.change_interface import Change, Goal
from etcdpilot.workflows.change.new_passwords import with_new_passwords
from etcdpilot.workflows.change.purposes import every_edit
from etcdpilot.workflows.context.backup_stores import store_of

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster import Cluster
    from etcdpilot.workflows.pki.ca_rotation import RotationProgress
    from etcdpilot.workflows.pki.certificate_commands import Renewed
    from etcdpilot.workflows.pki.revocation import Revocation

MEBIBYTE = 2**20


def show_nothing(*progress: object) -> None:
    """Ignore what only a terminal shows."""


def waived(
    *, reduced_redundancy: bool = False, revert: bool = False, empty: bool = False
) -> frozenset[str]:
    """Name the safety checks that the options `--allow-…` and `--empty` switch off."""
    checks = {"reduced-redundancy": reduced_redundancy, "revert": revert, operations.EMPTY: empty}
    return frozenset(name for name, is_waived in checks.items() if is_waived)


def apply(
    *,
    new_password: Sequence[str] = (),
    allow_reduced_redundancy: bool = False,
    allow_revert: bool = False,
    empty: bool = False,
) -> Change:
    from etcdpilot.workflows.backup.retention_cuts import with_retention_cut

    checks = waived(reduced_redundancy=allow_reduced_redundancy, revert=allow_revert, empty=empty)
    plan = partial(operations.plan, is_apply=True)
    change = Change(
        "apply", plan=plan, waived=checks, show_retention=with_retention_cut, applies=every_edit
    )
    if not new_password:
        return change
    return with_new_passwords(change, new_password)


def up() -> Change:
    return Change("up", plan=operations.start)


def down() -> Change:
    return Change("down", plan=operations.stop, goal=Goal.STOP)


def restart(*, member: Sequence[str] = ()) -> Change:
    from etcdpilot.workflows.members.start_and_stop import restart

    return Change("restart", partial(restart, only=frozenset(member)), goal=Goal.KEEP_HEALTHY)


def member_stop(name: str) -> Change:
    from etcdpilot.workflows.members.start_and_stop import record_stop, stop

    record = partial(record_stop, name=name)
    return Change(f"member stop {name}", partial(stop, name=name), record=record, goal=Goal.STOP)


def member_start(*names: str) -> Change:
    from etcdpilot.workflows.members.start_and_stop import start

    plan = partial(start, names=tuple(dict.fromkeys(names)))
    return Change(f"member start {' '.join(names)}", plan, goal=Goal.KEEP_HEALTHY)


def defrag(
    *,
    member: Sequence[str] = (),
    min_share: int | None = None,
    min_free: int | None = None,
    all_: bool = False,
) -> Change:
    from etcdpilot.workflows.members.free_space import defragment

    share = None if min_share is None else min_share / 100
    free = None if min_free is None else min_free * MEBIBYTE
    worth = Worth(0, 0) if all_ else Worth(share, free)
    plan = partial(defragment, worth=worth, only=frozenset(member))
    return Change("defrag", plan, goal=Goal.KEEP_HEALTHY)


def upgrade(
    cluster: Cluster,
    version: str,
    *,
    etcd_dir: Sequence[str] = (),
    drop_v2: bool = False,
    v2_export: str | None = None,
    show: Callable[[Sequence[Version]], None] = show_nothing,
) -> Change:
    from etcdpilot.planning.commands.v2_store_plan import V2Terms
    from etcdpilot.workflows.members.release_change import (
        complete_release,
        upgrade_through,
        upgrades,
    )

    shelf = shelf_of(etcd_dir)
    target = Version.parse(complete_release(version, cluster.wanted, shelf))
    way = upgrades(cluster.wanted, target, shelf)
    again = Command("upgrade {}", target).option("--etcd-dir", *etcd_dir)
    change = upgrade_through(cluster.wanted, way, shelf, V2Terms(again, drop_v2, v2_export or ""))
    show(way)
    return change


def member_add(
    cluster: Cluster,
    name: str,
    host: str | None = None,
    *,
    client_port: int | None = None,
    peer_port: int | None = None,
    extra_name: Sequence[str] = (),
) -> Change:
    from etcdpilot.workflows.members import member_edits

    if cluster.owns_configuration:
        name, host, port_in_url = member_edits.newcomer(cluster.wanted, name, host)
        peer_port = peer_port or port_in_url
    elif client_port or peer_port or extra_name:
        raise SpecError(
            "--client-port, --peer-port and --extra-name need hosts that etcdpilot manages.",
            remedy="To choose a port, write HOST as a peer URL, such as https://10.0.1.13:2380.",
        )
    return repair_first(member_edits.add(name, host, client_port, peer_port, tuple(extra_name)))


def member_remove(cluster: Cluster, name: str) -> Change:
    from etcdpilot.workflows.members import member_edits

    name = member_edits.name_of(name, cluster)
    if cluster.wanted.abilities.follows_manager:
        return member_edits.dismiss(name)
    return repair_first(member_edits.remove(name))


def member_replace(
    cluster: Cluster,
    name: str,
    host: str | None = None,
    *,
    allow_reduced_redundancy: bool = False,
) -> Change:
    from etcdpilot.workflows.members import member_edits

    name = member_edits.name_of(name, cluster)
    checks = waived(reduced_redundancy=allow_reduced_redundancy)
    return repair_first(member_edits.replace(name, host, checks))


def member_update(cluster: Cluster, name: str, host: str) -> Change:
    from etcdpilot.workflows.members import member_edits

    name = member_edits.name_of(name, cluster)
    return repair_first(member_edits.move(name, host))


def member_promote() -> Change:
    from etcdpilot.workflows.members import external_members, member_edits

    return repair_first(Change("member promote", member_edits.planner(external_members.promote)))


def repair_first(change: Change) -> Change:
    """Let a plan end before it removes other members, which only `apply` can confirm."""
    return replace(change, waived=change.waived | {WHOLE})


def member_move_leader(name: str | None = None) -> Change:
    from etcdpilot.workflows.members.start_and_stop import move_leader

    return Change("member move-leader", partial(move_leader, to=name), goal=Goal.KEEP_HEALTHY)


def pki_renew(*, show: Callable[[Renewed], None] = show_nothing) -> Change:
    from etcdpilot.workflows.pki.certificate_commands import renewal

    return renewal(show)


def pki_rescue(*, new_ca: bool = False) -> Change:
    from etcdpilot.workflows.pki.certificate_commands import rescue

    return rescue(new_authority=new_ca)


def pki_revoke(
    name: str, *, replaced: bool = False, show: Callable[[Revocation], None] = show_nothing
) -> Change:
    from etcdpilot.workflows.pki.revocation import Revoking

    return Revoking(name, show, only_replaced=replaced).change()


def pki_rotate_ca(
    *,
    until: str | None = None,
    again: bool = False,
    allow_client_lockout: bool = False,
    yes: bool = False,
    show: Callable[[RotationProgress, bool], None] | None = None,
) -> Change:
    from etcdpilot.workflows.pki.ca_rotation import CaRotation

    if until is not None and until not in PHASES:
        raise SpecError(f"There is no phase {until!r}.")
    last_phase = PHASES[until] if until else None
    return CaRotation(last_phase, again, allow_client_lockout, asks=not yes, show=show).stage()


def recover_nospace(*, keep_history: int = 1000) -> Change:
    from etcdpilot.workflows.members.free_space import make_room, still_nearly_full

    plan = partial(make_room, keep=keep_history)
    return Change("recover nospace", plan, goal=Goal.KEEP_HEALTHY, shortfall=still_nearly_full)


def recover_password(*, allow_interruption: bool = False) -> Change:
    from etcdpilot.workflows.doctor.password_recovery import password_recovery

    return password_recovery(may_interrupt=allow_interruption)


@asynccontextmanager
async def recover_from_members(
    verb: str,
    cluster: Cluster,
    *,
    lost: Sequence[str] = (),
    member: str | None = None,
    accept_data_loss: bool = False,
    keep_revisions: bool = False,
) -> AsyncIterator[Change]:
    """Yield `recover quorum` or `recover data`. Even their plans copy the data of the members."""
    from etcdpilot.workflows.backup.recovery import QuorumRecovery, recovery_change
    from etcdpilot.workflows.backup.restore_plans import RestoreOptions

    options = RestoreOptions(verb, tuple(lost), keep_revisions, accept_data_loss)
    recovery = QuorumRecovery(options, member, show_nothing, show_nothing)
    with recovery_change(cluster, recovery) as change:
        yield change


@asynccontextmanager
async def restore(
    cluster: Cluster,
    backup: str | None = None,
    *,
    lost: Sequence[str] = (),
    keep_revisions: bool = False,
    cancel: bool = False,
) -> AsyncIterator[Change]:
    """Yield the restore of a backup or a member's snapshot, or else the rest of an interrupted one.

    Files, moments and other stores are known only to the command line.
    """
    from etcdpilot.workflows.backup.cancel_restore import cancelling
    from etcdpilot.workflows.backup.latest_on_members import opened_for_restore
    from etcdpilot.workflows.backup.restore_plans import RestoreOptions
    from etcdpilot.workflows.backup.snapshot_restore import SnapshotFile, restoring, terms_for
    from etcdpilot.workflows.context.recorded_changes import chains_in

    options = RestoreOptions(lost=tuple(lost), keep_revisions=keep_revisions)
    if backup is None or cancel:
        yield cancelling(cluster.state) if cancel else restoring(cluster.state, None, options)
        return
    store = store_of(cluster.wanted, cluster.state)
    chains = chains_in(store, cluster.wanted.name, cluster.state)
    async with opened_for_restore(cluster, backup, chains) as source:
        terms = terms_for(cluster.state, source.manifest)
        snapshot = SnapshotFile(source.path, source.name, terms, fetched=source.is_temporary)
        yield restoring(cluster.state, snapshot, options)
