"""Repairs a cluster whose certificates have expired, or whose CA keys are lost.

No member answers any more, so all of them stop, get new certificates, and start together. Their
data is not changed. Another plan, once they answer, is for the programs that use the cluster.
"""

from collections.abc import Iterator
from copy import replace
from itertools import takewhile

from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.host_files import AuthorityBundle, Files
from etcdpilot.model.state.member_state import majority
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.state.rotation import RotationPhase
from etcdpilot.model.steps.certificate_steps import AdvanceCaRotation, IssueOperatorCertificate
from etcdpilot.model.steps.steps import InstallBinaries, StartMembers, Step, StopMembers, WriteFiles
from etcdpilot.model.units import time_text
from etcdpilot.planning.checks.adopted_checks import expired_originals, is_untouched
from etcdpilot.planning.checks.certificate_needs import authority_names, operator_due
from etcdpilot.planning.checks.data_checks import (
    data_refusals,
    lost_data,
    lost_warnings,
    once_others_run,
)
from etcdpilot.planning.checks.file_differences import all_changes
from etcdpilot.planning.checks.general_checks import OptOuts, plan_of
from etcdpilot.planning.checks.ownership_checks import unseen_warnings
from etcdpilot.planning.checks.signer_checks import no_other_signer
from etcdpilot.planning.commands.rotation_plan import (
    FINAL_BACKUP,
    LEAF,
    as_found_refusal,
    files_of_kind,
    just_rotated,
    none_of_ours,
    owes_final_backup,
)
from etcdpilot.planning.converge.consumer_changes import consumer_warnings, updates_due
from etcdpilot.planning.converge.encryption import has_last_certificates, last_renewal_plan
from etcdpilot.planning.converge.member_changes import voting
from etcdpilot.planning.converge.returned_member_stops import (
    returned_names,
    returned_refusals,
    stop_steps,
)
from etcdpilot.planning.converge.service_order import newer_bundle

DARK = "certificates are not valid any more"
NEW_CAS = "the CAs are replaced"
WITHOUT: OptOuts = {
    "stopped majority": "Their certificates are not valid, or their CA is lost. They get a quorum "
    "with new ones only if all start again."
}


def rescue_plan(inputs: PlanningInput, *, new_authority: bool) -> Plan:
    """`new_authority`: the old one has expired, or its key is lost."""
    recorded = inputs.recorded
    if any(no_authority_to_sign(inputs)):
        # Open connections may keep a quorum, but nothing can be renewed through them.
        members = inputs.observed.membership.directly_reached
        inputs = replace(inputs, observed=replace(inputs.observed, membership=members))
    if has_last_certificates(inputs) and not new_authority:
        return last_renewal_plan(inputs)
    if recorded.is_between_clusters:
        return certificates_for_restore(inputs, new_authority=new_authority)
    ended = recorded.rotation is None and just_rotated(recorded, inputs.now)
    backup = (FINAL_BACKUP,) if owes_final_backup(recorded, inputs.now) else ()
    if (ended or backup) and inputs.has_quorum:
        return plan_of(inputs, (*updates_due(inputs), *backup), warnings=consumer_warnings(inputs))
    standing = (
        *data_refusals(inputs, formed=True, only_starting=inputs.has_quorum),
        *no_rescue_now(inputs, new_authority=new_authority),
        *returned_refusals(inputs),
    )
    if standing:
        return plan_of(inputs, refusals=standing)
    if needs_operator_first(inputs) and not new_authority:
        steps: tuple[Step, ...] = (IssueOperatorCertificate(operator_due(inputs)),)
    else:
        steps = (*stop_steps(inputs), *rescue_steps(inputs, new_authority=new_authority))
    warnings = (
        *unseen_warnings(inputs),
        *lost_warnings(inputs),
        *consumer_warnings(inputs),
    )
    return plan_of(inputs, steps, warnings=warnings, without=WITHOUT)


def certificates_for_restore(inputs: PlanningInput, *, new_authority: bool) -> Plan:
    """During a restore, a member may still have the data of the old cluster, so none is started.
    The restore does that. A new CA is confirmed afterwards, because that needs running members."""
    if standing := tuple(no_rescue_now(inputs, new_authority=new_authority)):
        return plan_of(inputs, refusals=standing)
    steps = takewhile(
        lambda step: not isinstance(step, StartMembers) and not is_last_phase(step),
        rescue_steps(inputs, new_authority=new_authority),
    )
    afterwards = Remedy(
        "No member is started, because a restore is not finished. Continue it afterwards:",
        Command("restore"),
    )
    if new_authority or is_under_way(inputs.recorded):
        afterwards = Remedy(afterwards, "Then finish the rescue:", Command("pki rescue --new-ca"))
    return plan_of(inputs, steps, warnings=(afterwards,), without=WITHOUT)


def can_renew_while_running(inputs: PlanningInput) -> bool:
    return inputs.has_quorum and not any(no_authority_to_sign(inputs))


def is_last_phase(step: Step) -> bool:
    return isinstance(step, AdvanceCaRotation) and step.to is RotationPhase.DONE


def needs_operator_first(inputs: PlanningInput) -> bool:
    """If our own client certificate is invalid or missing, the members may be healthy. So it is
    issued first, and nothing else is done."""
    own, usable = inputs.recorded.operator, inputs.recorded.has_operator
    is_invalid = own is not None and not own.not_before <= inputs.now < own.not_after
    return (is_invalid or not usable) and bool(operator_due(inputs))


def rescue_steps(inputs: PlanningInput, *, new_authority: bool) -> Iterator[Step]:
    wanted, observed = inputs.wanted, inputs.observed
    names, under_way = authority_names(wanted), is_under_way(inputs.recorded)
    begins = new_authority and not under_way and not can_renew_while_running(inputs)
    files = every_file(inputs) if begins else files_due(inputs)
    if begins:
        yield AdvanceCaRotation(names, RotationPhase.RESCUING)
    elif why := operator_due(inputs):
        yield IssueOperatorCertificate(why)
    because = NEW_CAS if begins or under_way else DARK
    running = [name for name in rescued(inputs) if observed.reachable[name].runs]
    if stopping := tuple(name for name in running if name in files or newer_bundle(inputs, name)):
        yield StopMembers(stopping, because=because)
    if adopted := tuple(name for name in files if is_untouched(wanted, observed.reachable[name])):
        yield InstallBinaries(adopted, str(wanted.version))
    if files:
        yield WriteFiles(tuple(files.items()), because=because)
    lost = lost_data(inputs)
    silent = tuple(
        name
        for name in rescued(inputs)
        if name not in lost and (name in stopping or name not in voting(observed))
    )
    if silent:
        yield StartMembers(silent)
    if begins or under_way:
        yield AdvanceCaRotation(names, RotationPhase.DONE)
    if inputs.has_quorum:  # otherwise programs could not work again yet
        yield from updates_due(inputs)
    # A store that fails must not hold up the consumers, which may need a further stage.
    if (begins or under_way) and (inputs.has_quorum or not wanted.consumers):
        yield FINAL_BACKUP


def rescued(inputs: PlanningInput) -> tuple[str, ...]:
    """Also voters that an interrupted change was to remove, if the others have no quorum without
    them. A member that has yet to join has no service that could start. One that is back with the
    data from before a restore must not start: it could form the old cluster again."""
    wanted, observed = inputs.wanted, inputs.observed
    joined = observed.membership.names or wanted.names
    leaving = observed.membership.voters - wanted.names
    is_needed = not once_others_run({*lost_data(inputs), *leaving}, observed).holds
    names = (
        name
        for name, host in observed.reachable.items()
        if (name in wanted.names and (name in joined or host.data.has_member))
        or (is_needed and name in leaving and not is_untouched(wanted, host))
    )
    returned = returned_names(inputs)
    return tuple(name for name in names if name not in returned)


def every_file(inputs: PlanningInput) -> Files:
    """All files with certificates. An adopted member that does not use those of etcdpilot yet gets
    everything that it needs for them."""
    return {
        name: inputs.files[name]
        if is_untouched(inputs.wanted, inputs.observed.reachable[name])
        else files_of_kind(inputs, name, AuthorityBundle, *LEAF)
        for name in rescued(inputs)
    }


def files_due(inputs: PlanningInput) -> Files:
    """While there is a quorum, adopted members with valid certificates go on running."""
    files, hosts = all_changes(inputs, every_file(inputs)), inputs.observed.reachable
    if not inputs.has_quorum or is_under_way(inputs.recorded):
        return files
    names = expired_adopted(inputs) or [
        name for name in files if not is_untouched(inputs.wanted, hosts[name])
    ]
    return {name: files[name] for name in names if name in files}


def expired_adopted(inputs: PlanningInput) -> tuple[str, ...]:
    """Their original certificates cannot be renewed without a restart, also if they have a
    quorum."""
    return expired_originals(inputs, Purpose.SERVER, Purpose.PEER)


def no_rescue_now(inputs: PlanningInput, *, new_authority: bool) -> Iterator[Refusal]:
    wanted, observed, recorded = inputs.wanted, inputs.observed, inputs.recorded
    if not wanted.issues_certificates:
        yield none_of_ours(wanted)
        return
    if new_authority and (refusal := no_other_signer(recorded)):
        yield refusal
    if not recorded.formed:
        yield Refusal(
            f"No cluster {wanted.name} was found that could be rescued.",
            "It was not created with this state directory, and its token could not be read from the hosts either.",
            Remedy(
                "To create the cluster:",
                Command("apply"),
                "To import its state directory:",
                Command("state import FILE"),
            ),
            "REF-011",
        )
        return
    yield from too_few_hosts(wanted, observed)
    under_way = is_under_way(recorded)
    can_renew = bool(files_due(inputs)) and not expired_adopted(inputs)
    if can_renew_while_running(inputs) and not under_way and (can_renew or new_authority):
        yield Refusal(
            f"{wanted.name} is running, and a rescue would stop all members.",
            f"{observed.membership.quorum.answering} of {observed.membership.quorum.voters} voters answer.",
            Remedy(
                "Renew certificates, or rotate CAs, without stopping the cluster:",
                Command("restart") if as_found_refusal(inputs) else None,
                Command("pki renew"),
                Command("pki rotate-ca"),
            ),
            "REF-011",
        )
    if not new_authority and not under_way:
        yield from no_authority_to_sign(inputs)


def too_few_hosts(wanted: ClusterSpec, observed: Observation) -> Iterator[Refusal]:
    """A majority must start now. The others get their files from the next `apply`."""
    there = sum(name in observed.reachable for name in wanted.names)
    if there < (needed := majority(len(wanted.members))):
        who, why = next(iter(observed.unreachable.items()))
        yield Refusal(
            f"{there} of {len(wanted.members)} hosts can be reached, and {needed} are needed.",
            f"{who}: {why}",
            "Start more hosts, then run this again. Nothing was changed.",
            "I18",
        )


def no_authority_to_sign(inputs: PlanningInput) -> Iterator[Refusal]:
    for name in authority_names(inputs.wanted):
        kept = inputs.recorded.authority(name)
        if kept is None:
            yield Refusal(
                f"The key of {name} is not in the state directory.",
                "Without it, no certificate can be signed that the members trust.",
                Remedy(
                    f"If you have it, repeat {mention('adopt')} with `--ca-key FILE`."
                    if inputs.wanted.adopted
                    else "",
                    "If etcdpilot has created it, import it from that machine:",
                    Command("state import FILE"),
                    "If it is lost, create a new CA. Every client then needs a new certificate and the new "
                    "ca.crt:",
                    Command("pki rescue --new-ca"),
                ),
                "REF-024",
            )
        elif kept.facts.not_after <= inputs.now:
            yield Refusal(
                f"{name} expired on {time_text(kept.facts.not_after)}.",
                "Certificates that it signs are rejected.",
                Remedy(
                    "Create a new CA. Every client then needs a new certificate and the new ca.crt:",
                    Command("pki rescue --new-ca"),
                ),
                "REF-023",
            )


def is_under_way(recorded: RecordedState) -> bool:
    return recorded.rotation is not None and recorded.rotation.phase is RotationPhase.RESCUING
