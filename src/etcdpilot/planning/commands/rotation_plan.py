"""Renews certificates, and rotates their authorities.

A rotation has three phases, and the cluster works in each of them: trust both authorities, sign
with the new one, trust only the new one. etcd reads authorities when it starts, so the first and
the last phase restart the members. It reads its own certificates for every handshake, so the second
phase needs no restart. It ends with a backup, whose manifest tells a later restore that the CAs
of an older copy of the state were replaced.
"""

from collections.abc import Iterable, Iterator
from copy import replace
from datetime import datetime, timedelta

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.knowledge import Known
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.reports.certificate_rows import notice_period
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.host_files import AuthorityBundle, FileSpec, LeafCertificate, LeafKey
from etcdpilot.model.state.recorded_state import IssuedClient, RecordedState
from etcdpilot.model.state.rotation import RotationPhase
from etcdpilot.model.steps.certificate_steps import AdvanceCaRotation, IssueOperatorCertificate
from etcdpilot.model.steps.consumer_steps import RenewClients, UpdateConsumer
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import RestartMember, SaveSnapshot, StartMembers, Step, WriteFiles
from etcdpilot.model.units import time_text
from etcdpilot.planning.checks.adopted_checks import is_as_found, not_taken_over
from etcdpilot.planning.checks.certificate_needs import authority_names, operator_due
from etcdpilot.planning.checks.clocks import is_postdated
from etcdpilot.planning.checks.file_differences import differing
from etcdpilot.planning.checks.general_checks import NOTHING_TO_DO, plan_of
from etcdpilot.planning.checks.lifetimes import (
    ABOUT_TO_EXPIRE,
    awaits_renewal,
    is_voting,
    replaceable_files,
    untrusted_refusals,
    with_present_names,
)
from etcdpilot.planning.checks.ownership_checks import unreachable_refusals, unseen_warnings
from etcdpilot.planning.checks.signer_checks import no_other_signer
from etcdpilot.planning.commands.apply import plan as apply_plan
from etcdpilot.planning.converge.consumer_changes import (
    reachable,
    stranded_consumers,
    unreachable_consumers,
    updates_due,
    updates_of_phase,
    without_settings,
)
from etcdpilot.planning.converge.encryption import has_last_certificates, last_renewal_plan
from etcdpilot.planning.converge.existing_cluster import last_successor
from etcdpilot.planning.converge.member_changes import without_member
from etcdpilot.planning.converge.membership_refusals import is_added_by_others
from etcdpilot.planning.converge.service_order import (
    NEW_CERTIFICATE,
    restarts_for_certificates,
    rolling_steps,
)
from etcdpilot.planning.converge.snapshot_timers import without_timer_steps
from etcdpilot.rendering.certificate_files import client_authority, with_certificates

ASKED = "it was requested"
LEAF = (LeafCertificate, LeafKey)
ONE_ROTATION = timedelta(days=1)
FRESH = timedelta(hours=1)
FINAL_BACKUP = SaveSnapshot(because="a restore must not bring the old CAs back", names_new_cas=True)
# Between two phases, clients can be updated: they must trust both authorities before the new one
# signs, and have certificates of the new one before the old one is removed.
Clients = tuple[IssuedClient, ...]

# For each phase: the clients that it locks out, and the phase to stop at.
CLIENTS_FOLLOW = {
    RotationPhase.ISSUING: ("that do not trust the new CA", "trusted"),
    RotationPhase.RETIRING: ("with a certificate of the old CA", "issued"),
}


# ---- renewal ----


def renewal_plan(inputs: PlanningInput, clients: Clients = ()) -> Plan:
    """Renew the certificates on all reachable hosts, of etcdpilot, and of `clients`."""
    if has_last_certificates(inputs):
        return last_renewal_plan(inputs, last_program_renewals(inputs), everything=True)
    wanted = inputs.wanted
    rest = apply_plan(without_learners_of_others(inputs))
    if rest.refusals:
        return rest
    recorded = replace(inputs.recorded, rotation=None)
    edits = steps_of_edits(rest)
    if refusal := other_change_refusal(edits, wanted, recorded) or as_found_refusal(inputs):
        return plan_of(inputs, refusals=[refusal], warnings=rest.warnings)
    reached = [member.name for member in wanted.members if not is_absent(member.name, inputs)]
    leaves = {name: files_of_kind(inputs, name, *LEAF) for name in reached}
    steps: tuple[Step, ...] = (
        IssueOperatorCertificate(ASKED),
        WriteFiles(tuple(leaves.items()), because=ASKED),
        *updates_of_phase(inputs, leaves=True, because=ASKED),
        *renewals(clients, inputs),
    )
    return plan_with_reloads(inputs, steps, tuple(unseen_warnings(inputs)))


def plan_with_reloads(
    inputs: PlanningInput, steps: tuple[Step, ...], warnings: tuple[Advice, ...] = ()
) -> Plan:
    """Plan a renewal, and restart the members whose etcd does not reload certificates.

    If such a restart is not safe now, it is left to a later run, and the plan warns of that.
    """
    if restarts := tuple(restarts_for_certificates(inputs, steps)):
        whole = plan_of(inputs, (*steps, *restarts), warnings=warnings)
        if not whole.refusals:
            return whole
    return plan_of(inputs, steps, warnings=warnings)


def is_absent(name: str, inputs: PlanningInput) -> bool:
    """Tell whether a voter's own host is unreachable, and not a new one that an edit names."""
    observed = inputs.observed
    is_moving = any(each.name == name for each in inputs.wanted.before)
    return name in observed.unreachable and name in observed.membership.voters and not is_moving


def steps_of_edits(rest: Plan) -> list[Step]:
    """Leave out the start of a minority. It is no edit of the cluster file, and the member may be
    silent only because its certificates have expired. Nor is the rest of a renewal an edit."""
    steps = [step for step in without_timer_steps(rest) if not is_reload(step)]
    if rest.continues or not rest.start.quorum.holds:
        return steps
    return [step for step in steps if not isinstance(step, StartMembers)]


def is_reload(step: Step) -> bool:
    """Tell whether the step restarts a member only so that it reads its new certificates."""
    return isinstance(step, RestartMember) and step.because == NEW_CERTIFICATE


def without_learners_of_others(inputs: PlanningInput) -> PlanningInput:
    """Leave them out of a renewal, which keeps the CAs and the member list, and restarts nobody."""
    for name in inputs.observed.membership.learners:
        if is_added_by_others(name, inputs):
            inputs = replace(inputs, observed=without_member(name, inputs))
    return inputs


def as_found_refusal(inputs: PlanningInput) -> Refusal | None:
    """Members of an adopted cluster do not read the files of etcdpilot before their first
    restart."""
    for name, host in inputs.observed.reachable.items():
        if name in inputs.wanted.names and is_as_found(inputs.wanted, host):
            return not_taken_over(name, "This member still uses the certificates that it had.")
    return None


def renewals(clients: Clients, inputs: PlanningInput) -> Iterator[RenewClients]:
    """Renew the files of `pki client`, except those that were copied to a consumer.

    The consumer gets its new certificate on its host, and the record of those files then ends.
    """
    on_hosts = {
        facts.fingerprint for _, seen in reachable(inputs) for _, facts in seen.certificates
    }
    places = tuple(
        (client.name, client.directory)
        for client in clients
        if on_hosts.isdisjoint((client.fingerprint, *(x.fingerprint for x in client.former)))
    )
    if places:
        yield RenewClients(places)


def due_renewals_plan(
    inputs: PlanningInput, clients: Clients = (), without: frozenset[str] = frozenset()
) -> Plan:
    """Renew only certificates that are about to expire, without restarts. `clients`: those whose
    files are on this machine. `without`: members and consumers that are left out.

    Other differences from the cluster file stay for `apply`. They do not prevent a renewal, and
    neither does a member that is down. Its files come last, because its host may be too broken to
    take them, unless the consumers need it for a quorum.
    """
    if has_last_certificates(inputs) and inputs.wanted.tls.issuer.issues_here:
        return last_renewal_plan(inputs, last_program_renewals(inputs))
    if not inputs.wanted.issues_certificates:
        return plan_of(inputs, without=NOTHING_TO_DO)
    if reasons := tuple(untrusted_refusals(inputs)):
        return plan_of(inputs, refusals=reasons)
    observed = inputs.observed
    if not observed.reachable and not observed.membership.quorum.holds:
        clients = ()  # nothing confirms our clock, and without a network it may be wrong
    names = [name for name in inputs.files if name not in without]
    voters = [name for name in names if is_voting(name, observed)]
    others = [name for name in names if name not in voters and awaits_renewal(name, inputs)]
    steps: list[Step] = []
    if why := operator_due(inputs):
        steps.append(IssueOperatorCertificate(why))
    steps += member_renewals(voters, inputs)
    due = tuple(client for client in clients if is_client_due(client, inputs))
    updates = [each for each in program_renewals(inputs) if each.consumer not in without]
    of_clients: tuple[Step, ...] = (*updates, *renewals(due, inputs))
    if observed.membership.quorum.holds:
        return plan_with_reloads(inputs, (*steps, *of_clients, *member_renewals(others, inputs)))
    return plan_of(inputs, (*steps, *member_renewals(others, inputs), *of_clients))


def member_renewals(names: list[str], inputs: PlanningInput) -> Iterator[WriteFiles]:
    """Replace the due certificates of these members by new ones for the same names."""
    renewed = {}
    for name in names:
        host = inputs.observed.reachable[name]
        wanted = files_of_kind(inputs, name, *LEAF)
        leaves = tuple(with_present_names(file, host, inputs.recorded) for file in wanted)
        due = differing(leaves, host, inputs.recorded, inputs.now)
        if files := replaceable_files(due, name, inputs):
            renewed[name] = files
    if renewed:
        yield WriteFiles(tuple(renewed.items()), because=ABOUT_TO_EXPIRE)


def is_client_due(client: IssuedClient, inputs: PlanningInput) -> bool:
    """Tell whether its certificate is postdated, or nears its end and a new one would last longer.
    If it ends with its CA, a renewal would only ask a person for a useless copy."""
    newest = client.newest
    signer = inputs.recorded.authority(client_authority(inputs.wanted))
    if signer is not None and is_postdated(newest.not_before, inputs):
        return True
    if signer is None or signer.facts.not_after <= newest.not_after:
        return False
    return newest.not_after - inputs.now < notice_period(newest.not_after - newest.not_before)


def program_renewals(inputs: PlanningInput) -> Iterator[UpdateConsumer]:
    """Only new certificates, and the rest of an interrupted update. New settings wait for
    `apply`, which knows when they are safe."""
    certified = {each.title for each, seen in reachable(inputs) if seen.certificates}
    for update in updates_due(inputs):
        if update.consumer in certified and (leaves := leaves_of(update.files)):
            because = "its certificate is about to expire"
            yield replace(without_settings(update, inputs), files=leaves, because=because)
        elif not update.files and not update.urls:
            yield update


def last_program_renewals(inputs: PlanningInput) -> Iterator[UpdateConsumer]:
    """On the way to http. Without a quorum, they could not work with new certificates either."""
    if inputs.has_quorum:
        yield from program_renewals(replace(inputs, wanted=with_certificates(inputs.wanted)))


def leaves_of(files: tuple[FileSpec, ...]) -> tuple[FileSpec, ...]:
    return tuple(file for file in files if isinstance(file.content, LEAF))


def other_change_refusal(
    steps: Iterable[Step], wanted: ClusterSpec, recorded: RecordedState
) -> Refusal | None:
    """Refused if there are other changes in the cluster file, which the user may not expect."""
    if not wanted.issues_certificates:
        return none_of_ours(wanted)
    expected = is_of_certificates if recorded.rotation is None else may_belong_to_phase
    others = [step for step in steps if not expected(step)]
    if not others:
        return None
    return Refusal(
        f"{wanted.name} does not match its cluster file.",
        f"Another change must be applied first: {others[0]}.",
        Remedy("To see the changes and apply them:", Command("apply")),
        "REF-008",
    )


def is_of_certificates(step: Step) -> bool:
    if isinstance(step, WriteFiles):
        return all(leaves_of(files) == files for _, files in step.files)
    return Trait.PART_OF_RENEWAL in step.traits


def may_belong_to_phase(step: Step) -> bool:
    """Whether the step may be the rest of an interrupted phase."""
    return bool(step.traits & (Trait.PART_OF_ROTATION | Trait.PART_OF_RENEWAL))


def none_of_ours(wanted: ClusterSpec) -> Refusal:
    if not wanted.encrypted:
        return Refusal(
            f"{wanted.name} has no certificates.",
            "tls.mode is off.",
            Remedy("Set tls.mode to mutual in the cluster file, then run:", Command("apply")),
            "REF-011",
        )
    return Refusal(
        f"The certificates of {wanted.name} are not issued by etcdpilot.",
        "The cluster file contains their paths.",
        Remedy("Replace these files, then run:", Command("apply")),
        "REF-011",
    )


# ---- rotation ----


def rotation_plan(
    inputs: PlanningInput,
    until: RotationPhase = RotationPhase.DONE,
    clients: Clients = (),
    *,
    again: bool = False,
    allow_client_lockout: bool = False,
) -> Plan:
    """The remaining steps of the rotation up to the phase `until`. `clients`: those whose
    certificates can be renewed on this machine, with the authority of the present one.

    Refused if a client still has a certificate of the old authority when that is removed, unless
    `allow_client_lockout`.

    If a rotation has just ended, there are no steps unless another one is requested explicitly,
    because the user may repeat a command that was interrupted at its end. Only its final
    backup is made up for.
    """
    wanted, recorded, now = inputs.wanted, inputs.recorded, inputs.now
    rest = apply_plan(inputs)
    if rest.refusals:
        return rest
    steps = without_timer_steps(rest)
    owes_backup = owes_final_backup(recorded, now)
    if recorded.rotation is None and (just_rotated(recorded, now) or owes_backup) and not again:
        assert recorded.rotated is not None
        done = (
            f"The CAs were replaced at {time_text(recorded.rotated)}. To replace them again, run: "
        )
        warnings = [done + Command("pki rotate-ca --again")]
        if not (owes_backup and until is RotationPhase.DONE):
            return plan_of(inputs, warnings=warnings)
        if refusal := other_change_refusal(steps, wanted, recorded):
            return plan_of(inputs, refusals=[refusal])
        return plan_of(inputs, (FINAL_BACKUP,), warnings=warnings)
    if refusal := other_change_refusal(steps, wanted, recorded) or no_rotation_now(inputs):
        return plan_of(inputs, refusals=[refusal], warnings=rest.warnings)
    known = {(each.name, each.directory): each for each in (*recorded.clients, *clients)}
    old = clients_of_old_authority(wanted, recorded, tuple(known.values()), now)
    renewable = tuple(client for client in clients if client in old)
    if signs_new(recorded):
        steps = (*steps, *renewals(renewable, inputs))  # the rest of this phase
    steps = (*steps, *later_phases(inputs, steps, until, renewable))
    found = plan_of(inputs, steps)
    found = found.with_warnings(*words_for_clients(found))
    found = found.with_refusals(*unreachable_consumers(inputs), *stranded_consumers(inputs))
    if allow_client_lockout or not old or not drops_old_authority(found):
        return found
    refusal = lockout_refusal(old, can_renew=signs_new(recorded))
    return found.with_refusals(refusal)


def signs_new(recorded: RecordedState) -> bool:
    """Whether a rotation has reached the phase in which the new authority signs."""
    return recorded.rotation is not None and recorded.rotation.phase.signs_new


def just_rotated(recorded: RecordedState, now: datetime) -> bool:
    return recorded.rotated is not None and now - recorded.rotated < ONE_ROTATION


def owes_final_backup(recorded: RecordedState, now: datetime) -> bool:
    """Tell whether the last replacement of the CAs still needs its backup. After a day, any later
    backup counts, so that the command begins a new rotation again."""
    if recorded.rotation is not None or recorded.rotated is None or not recorded.awaits_backup:
        return False
    return just_rotated(recorded, now) or lacks_backup_of_new_cas(recorded)


def lacks_backup_of_new_cas(recorded: RecordedState) -> bool:
    """Tell whether no backup has followed the last replacement of the CAs."""
    if recorded.rotation is not None or recorded.rotated is None or not recorded.awaits_backup:
        return False
    return recorded.backed_up is None or recorded.backed_up <= recorded.rotated


def no_rotation_now(inputs: PlanningInput) -> Refusal | None:
    wanted, recorded = inputs.wanted, inputs.recorded
    if refusal := no_other_signer(recorded):
        return refusal
    if not isinstance(inputs.observed.etcd.members, Known):
        return Refusal(
            f"The CAs of {wanted.name} cannot be rotated: no member answers.",
            "A rotation restarts one member after the other, and checks each of them.",
            USE_REPAIR,
            "I2",
        )
    for refusal in unreachable_refusals(wanted.names, inputs.observed):
        return replace(refusal, remedy=USE_REPAIR)
    return as_found_refusal(inputs)


def later_phases(
    inputs: PlanningInput, before: tuple[Step, ...], until: RotationPhase, clients: Clients
) -> Iterator[Step]:
    """The steps of later phases. The contents of their files do not exist yet, so they are not
    compared."""
    wanted, rotation = inputs.wanted, inputs.recorded.rotation
    names = rotation.names if rotation else authority_names(wanted)
    done = rotation.phase.place if rotation else -1
    inputs = replace(inputs, handed_to=last_successor(before))

    def begins(phase: RotationPhase) -> bool:
        return done < phase.place <= until.place

    if begins(RotationPhase.TRUSTING):
        if not has_backup(inputs):
            yield SaveSnapshot(because="the CAs change")
        yield AdvanceCaRotation(names, RotationPhase.TRUSTING)
        rolled = tuple(roll(inputs, "it must trust both CAs"))
        yield from rolled
        yield from updates_of_phase(inputs, leaves=False, because="it must trust both CAs")
        inputs = replace(inputs, handed_to=last_successor(rolled) or inputs.handed_to)
    if begins(RotationPhase.ISSUING):
        yield AdvanceCaRotation(names, RotationPhase.ISSUING)
        leaves = {
            member.name: files_of_kind(inputs, member.name, *LEAF) for member in wanted.members
        }
        because = "a new CA signs its certificate"
        yield WriteFiles(tuple(leaves.items()), because="a new CA signs their certificates")
        yield from updates_of_phase(inputs, leaves=True, because=because)
        yield from renewals(clients, inputs)
    if begins(RotationPhase.RETIRING):
        yield AdvanceCaRotation(names, RotationPhase.RETIRING)
        because = "it must trust only the new CA"
        yield from roll(inputs, because)
        yield from updates_of_phase(inputs, leaves=False, because=because)
    if begins(RotationPhase.DONE):
        yield AdvanceCaRotation(names, RotationPhase.DONE)
        yield FINAL_BACKUP


def drops_old_authority(plan: Plan) -> bool:
    return any(step.to is RotationPhase.RETIRING for step in plan.steps_of(AdvanceCaRotation))


def clients_of_old_authority(
    wanted: ClusterSpec, recorded: RecordedState, clients: Clients, now: datetime
) -> Clients:
    """Those of `clients` whose certificate is still valid, but was signed by the old authority."""
    valid = tuple(client for client in clients if datetime.fromisoformat(client.not_after) > now)
    signer = recorded.authority(client_authority(wanted))
    if signer is None or not signs_new(recorded):
        return valid
    return tuple(
        client for client in valid if client.authority_key_id != (signer.facts.subject_key_id or "")
    )


def lockout_refusal(clients: tuple[IssuedClient, ...], *, can_renew: bool) -> Refusal:
    """`can_renew`: the new authority signs already."""
    first = Remedy("Let the new CA sign first:", Command("pki rotate-ca --until issued"))
    names = listed(tuple(dict.fromkeys(client.name for client in clients)))
    return Refusal(
        f"The old CA is still needed by {names}.",
        "Their newest certificates were signed by it. Once it is removed, every member rejects these clients. Until then "
        "members accept certificates of both CAs. There is no time limit.",
        Remedy(
            "" if can_renew else first,
            "Give each of them a new certificate, and restart clients that read certificates only when they "
            "start:",
            *(client.renewal for client in clients),
            "Then continue:",
            Command("pki rotate-ca"),
            "If these clients are no longer used, or may lose access:",
            Command("pki rotate-ca --allow-client-lockout", again=True),
        ),
        "REF-027",
    )


def has_backup(inputs: PlanningInput) -> bool:
    """Whether there is a backup of the last hour."""
    taken = inputs.recorded.backed_up
    return taken is not None and inputs.now - taken < FRESH


def roll(inputs: PlanningInput, because: str) -> Iterator[Step]:
    names = [member.name for member in inputs.wanted.members]
    files = {name: files_of_kind(inputs, name, AuthorityBundle) for name in names}
    return rolling_steps(inputs, files, dict.fromkeys(files, because))


def files_of_kind(inputs: PlanningInput, name: str, *kinds: type) -> tuple[FileSpec, ...]:
    return tuple(file for file in inputs.files[name] if isinstance(file.content, kinds))


# ---- the plan ----


def words_for_clients(found: Plan) -> Iterator[Advice]:
    for number, step in enumerate(found.bare_steps, 1):
        # Before the first step, the question asks for it.
        if isinstance(step, AdvanceCaRotation) and step.to in CLIENTS_FOLLOW and number > 1:
            clients, until = CLIENTS_FOLLOW[step.to]
            stop = Command("pki rotate-ca --until {}", until)
            yield (
                f"After step {number}, clients {clients} cannot connect. To update clients first:\n      "
                + stop
            )
