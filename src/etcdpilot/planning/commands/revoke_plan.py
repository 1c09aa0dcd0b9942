"""Plans `pki revoke`.

The list goes to all members before any restarts. So a client that a restart disconnects finds no
member that still accepts it, and taking its access never waits for a restart.
"""

from collections.abc import Iterator

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.spec.revocations import RevocationList
from etcdpilot.model.state.serials import KeyOwner, OwnedCertificate, OwnerKind, Serials
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import Step, WriteFiles
from etcdpilot.planning.checks.file_differences import all_changes
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.ownership_checks import unreachable_refusals
from etcdpilot.planning.commands.rotation_plan import as_found_refusal
from etcdpilot.planning.converge import revocation_changes
from etcdpilot.planning.converge.watch_restarts import watch_warnings, with_watches_ended

ROTATE = Command("pki rotate-ca")


class SelectedCertificates(Struct, frozen=True):
    """The unexpired certificates of one name, by what `pki revoke` does with them."""

    name: str
    revoked: tuple[OwnedCertificate, ...]  # also those that are on the list already
    unknown: tuple[OwnedCertificate, ...]  # without their serial numbers, they cannot be listed
    kept: tuple[OwnedCertificate, ...]  # they are in use
    refusal: Refusal | None = None


def select(
    name: str, serials: Serials, inputs: PlanningInput, *, only_replaced: bool
) -> SelectedCertificates:
    """Choose all certificates of a name, except those that are in use.

    If the name has no other meaning than a present member, a listed consumer or etcdpilot itself,
    it is refused: whoever asks for that expects it to lose its access. With `only_replaced`, the
    user knows that it does not, and a client keeps the certificates that it may still use.
    """
    named = [each for each in serials.valid_at(inputs.now).certificates if each.owner.name == name]
    users = revocation_changes.users_by_serial(serials, inputs)
    delivered = {copy.fingerprint for client in inputs.recorded.clients for copy in client.copies}
    authorities = (*inputs.recorded.authorities, *inputs.recorded.beside)
    trusted = {each.facts.subject_key_id for each in authorities}

    revoked, unknown, kept = [], [], []
    for each in {each.fingerprint: each for each in named}.values():
        if each.serial in users or (only_replaced and each.fingerprint in delivered):
            kept.append(each)
        elif each.serial:
            revoked.append(each)
        elif each.authority_key_id in trusted:
            unknown.append(each)

    present = revocation_changes.present_owners(inputs.wanted)
    former = [each for each in named if each.owner not in present]
    used_by = [users[each.serial] for each in former if each.serial in users]
    if not former:
        used_by = sorted((owner for owner in present if owner.name == name), key=repr)
    refusal = None
    if used_by and not only_replaced:
        refusal = in_use_refusal(name, used_by[0], inputs)
    elif unknown and not revoked:
        refusal = unknown_serial_refusal(name)
    return SelectedCertificates(name, tuple(revoked), tuple(unknown), tuple(kept), refusal)


def in_use_refusal(name: str, user: KeyOwner, inputs: PlanningInput) -> Refusal:
    """Refuse to revoke what `user` needs, and say how to make that unnecessary."""
    revoke = Command("pki revoke {}", name)
    # Adopted members read our certificates only after their first restart.
    renew = Remedy(Command("restart") if as_found_refusal(inputs) else None, Command("pki renew"))
    who = (
        "etcdpilot itself"
        if user.kind is OwnerKind.OPERATOR
        else f"the {user.kind.value} {user.name}"
    )
    why = "It would be locked out. Nothing was revoked."
    if user.name != name:
        remedy = Remedy("Give it a certificate of its own first:", renew, revoke)
        return Refusal(
            f"A certificate of {name} may still be used by {who}.", why, remedy, "REF-065"
        )
    remedy = Remedy(
        "To give it a new key, and revoke the earlier ones:",
        renew,
        revoke.plus("--replaced"),
    )
    if user.kind is OwnerKind.MEMBER:
        remedy = Remedy(remedy, "If it is to leave:", Command("member remove {}", name), revoke)
    elif user.kind is OwnerKind.CONSUMER:
        retire = "If it is retired, take it out of `consumers` in the cluster file, and run:"
        remedy = Remedy(remedy, retire, Command("apply"), revoke)
    return Refusal(f"The certificate of {who} is in use.", why, remedy, "REF-065")


def unknown_serial_refusal(name: str) -> Refusal:
    return Refusal(
        f"No serial number of {name} is known, so its certificates cannot be revoked.",
        "An earlier release has issued them without recording that, and their files are not here.",
        Remedy("Only a new CA ends them. Every client then needs a new certificate:", ROTATE),
        "REF-067",
    )


def lack_options(inputs: PlanningInput) -> bool:
    """Tell whether a member does not read a list yet, which only new options can change."""
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        is_member = member.name in inputs.observed.membership.names
        if is_member and not revocation_changes.reads_list(member, host):
            return True
    return False


def revocation_plan(inputs: PlanningInput) -> Plan:
    """Write the list on all hosts that answer, and then restart the members if that is safe."""
    if not inputs.observed.reachable:
        return plan_of(inputs, refusals=unreachable_refusals(inputs.wanted.names, inputs.observed))
    writes = tuple(list_steps(inputs))
    steps = with_watches_ended(inputs, writes, resumes=True)
    return plan_of(inputs, steps, warnings=watch_warnings(inputs, steps, resumes=True))


def list_steps(inputs: PlanningInput) -> Iterator[Step]:
    """Yield the writes of the list, first for the members that run."""
    revoking = tuple(revocation_changes.revoking_steps(inputs, is_asked=True))
    yield from revoking
    lists = {
        name: tuple(file for file in inputs.files[name] if isinstance(file.content, RevocationList))
        for name in sorted(inputs.wanted.names & inputs.observed.membership.names)
    }
    if others := revocation_changes.without_lists(all_changes(inputs, lists), revoking):
        yield WriteFiles(tuple(others.items()), because="they must have it at their next start")


def first_lists_warning(inputs: PlanningInput) -> str:
    """Say why this revocation cannot do without its restarts."""
    why = "The members read no revocation list yet. Each refuses the certificates only after its restart."
    if len(inputs.observed.membership.voters) < 3:
        return f"{why} The cluster does not serve meanwhile."
    return why


def unfinished_refusals(inputs: PlanningInput, first_lists: Plan) -> Iterator[Refusal]:
    """Refuse if the plan for the `first_lists` would also change the members or their release."""
    titles = [step.title for step in first_lists.bare_steps if Trait.RESHAPES in step.traits]
    if titles:
        yield Refusal(
            f"Another change of {inputs.wanted.name} is not finished.",
            f"The members need new options for their first revocation list. That would also {titles[0]}.",
            Remedy("Finish it first:", Command("apply")),
            "REF-007",
        )
