"""Decides what is on the revocation list, and which running members get it with a restart.

The list only grows: it is the union of the recorded one and those on the hosts. A certificate gets
on it only if no member, no consumer and not etcdpilot itself is known to use it, or could.
"""

from collections.abc import Iterable, Iterator
from copy import replace

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.spec.certificates import CertificateFacts
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.host_files import Files
from etcdpilot.model.spec.revocations import (
    EMPTY_LIST,
    LIST_OPTIONS,
    RevocationList,
    RevokedSerial,
    serial_text,
    union,
)
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.serials import (
    OPERATOR_OWNER,
    KeyOwner,
    LeavingMember,
    ListFault,
    OwnedCertificate,
    Serials,
)
from etcdpilot.model.steps.certificate_steps import RevokeCertificates
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.steps import Step, WriteFiles
from etcdpilot.planning.checks.file_differences import with_files
from etcdpilot.platforms.cluster_marks import is_a_strangers
from etcdpilot.rendering.certificate_files import can_have_list, list_file, list_path, wanted_list
from etcdpilot.rendering.process_options import options_in_force


def list_on(member: MemberSpec, host: HostObservation) -> RevocationList | None:
    """Return the list that a member's host has, or None if it is missing or damaged."""
    file = host.file(list_path(member))
    return file.revoked if file else None


def reads_list(member: MemberSpec, host: HostObservation) -> bool:
    """Tell whether the member's process checks its list, or if it is stopped, its next one will."""
    path = list_path(member)
    if host.runs:
        return all(options_in_force(host).get(option) == path for option in LIST_OPTIONS)
    return any(path in file.text for file in host.files)


def list_of_hosts(inputs: PlanningInput) -> RevocationList | None:
    """Return the union of the members' lists, or None if no member has or needs one."""
    lists = []
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        marker = host.marker.value if isinstance(host.marker, Known) else None
        if marker and inputs.recorded.token and is_a_strangers(marker, inputs.recorded):
            continue
        lists.append(list_on(member, host))
        if reads_list(member, host):
            lists.append(EMPTY_LIST)
    return union(*lists)


def present_owners(wanted: ClusterSpec) -> set[KeyOwner]:
    """Return those whose certificates etcdpilot keeps valid, by the cluster file."""
    members = map(KeyOwner.of_member, wanted.members)
    return {OPERATOR_OWNER, *members, *map(KeyOwner.of_consumer, wanted.known_consumers)}


def seen_certificates(inputs: PlanningInput) -> dict[KeyOwner, list[CertificateFacts]]:
    """Return the certificates that each owner was seen to have, also a former member.

    A consumer that has not read its new files yet is left out, because it still uses others.
    """
    wanted, observed, operator = inputs.wanted, inputs.observed, inputs.recorded.operator
    seen = {OPERATOR_OWNER: [operator] if operator else []}
    for member, host in observed.with_hosts(wanted.machines):
        leaves = [facts for _, facts in host.certificates if not facts.is_ca]
        seen.setdefault(KeyOwner.of_member(member), []).extend(leaves)
    for consumer in wanted.consumers:
        files = dict(observed.consumers).get(consumer.title)
        if isinstance(files, Known) and files.value.file(consumer.waiting) is None:
            leaves = [facts for _, facts in files.value.certificates if not facts.is_ca]
            seen.setdefault(KeyOwner.of_consumer(consumer), []).extend(leaves)
    return seen


def with_seen_certificates(serials: Serials, inputs: PlanningInput) -> Serials:
    """Add the certificates of our CAs that are installed, but were issued without a record."""
    recorded = inputs.recorded
    ours = {each.facts.subject_key_id for each in (*recorded.authorities, *recorded.beside)}
    known = {each.fingerprint for each in serials.certificates}
    unknown = []
    for owner, certificates in seen_certificates(inputs).items():
        for facts in certificates:
            is_valid = facts.authority_key_id in ours and facts.not_after > inputs.now
            if is_valid and facts.fingerprint not in known:
                unknown.append(OwnedCertificate.of(owner, facts))
    return serials.plus(unknown)


def users_by_serial(serials: Serials, inputs: PlanningInput) -> dict[str, KeyOwner]:
    """Return the serial numbers that must not be listed, each with one who uses it, or may.

    An owner whose files could not be read may use any of its certificates. A former member counts
    until it has left the member list. etcd also compares the serial numbers of the CAs in a chain.
    """
    wanted, recorded, seen = inputs.wanted, inputs.recorded, seen_certificates(inputs)
    listed = (each for each in wanted.former if each.name in inputs.observed.membership.names)
    owners = {*present_owners(wanted), *map(KeyOwner.of_member, listed)}
    authorities = (*recorded.authorities, *recorded.beside)
    users = {serial_text(each.facts.serial): OPERATOR_OWNER for each in authorities}
    for owner in sorted(owners, key=repr):
        used = serials.of_owner(owner)
        if owner in seen:
            used = frozenset(serial_text(facts.serial) for facts in seen[owner])
        users |= dict.fromkeys(used, owner)
    return users


def with_departures(
    serials: Serials, revoked: RevocationList | None, inputs: PlanningInput
) -> tuple[Serials, RevocationList | None]:
    """Put the certificates of the members that etcd has removed on the list, if there is one.

    A restore has other member IDs, so what it gave up is not listed: the start guard of such a
    member needs its certificate, to ask the others whether they have replaced its cluster.
    """
    pending = [
        each
        for each in serials.leaving
        if each.is_removed or each.cluster_id == inputs.recorded.cluster_id
    ]
    gone = [each for each in pending if has_left(each, inputs)]
    serials = replace(serials, leaving=tuple(each for each in pending if each not in gone))
    if revoked is None or not gone:
        return serials, revoked
    former: set[str] = set()
    for owner in {each.owner for each in gone} - present_owners(inputs.wanted):
        former |= serials.of_owner(owner)
    unused = former - users_by_serial(serials, inputs).keys()
    entries = (RevokedSerial(serial, inputs.now, is_withdrawn=False) for serial in unused)
    return serials, revoked.plus(entries)


def unlisted_warnings(inputs: PlanningInput, steps: Iterable[Step]) -> Iterator[Remedy]:
    """Name the members that leave with valid certificates, because the others have no list yet."""
    wanted = inputs.wanted
    if inputs.recorded.revoked is not None or not can_have_list(wanted):
        return
    removed = {step.member for step in steps if isinstance(step, RemoveMember)}
    owners = {KeyOwner.of_member(each) for each in wanted.former if each.name in removed}
    for name in sorted(each.name for each in owners - present_owners(wanted)):
        yield Remedy(
            f"The former certificates of {name} stay valid. To revoke them afterwards, with a rolling restart:",
            Command("pki revoke {}", name),
        )


def has_left(member: LeavingMember, inputs: PlanningInput) -> bool:
    """Tell whether the removal is known to have happened, also if its command was interrupted."""
    ids = {as_hex(entry.id) for entry in inputs.entries.values()}
    return member.is_removed or (bool(ids) and member.member_id not in ids)


def revoking_steps(
    inputs: PlanningInput, *, is_asked: bool = False
) -> Iterator[RevokeCertificates]:
    """Yield the step for the running members that still accept a withdrawn certificate.

    One whose list is missing or damaged accepts nobody, so it gets an ordinary write. If the
    revocation `is_asked` for now, it may have connections from before that fault.
    """
    revoked = wanted_list(inputs.wanted, inputs.recorded)
    if revoked is None or not revoked.withdrawn:
        return
    names = []
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        present = list_on(member, host)
        is_closed = present is None and reads_list(member, host) and not is_asked
        is_behind = present is None or not revoked.withdrawn <= present.withdrawn
        if host.runs and is_behind and not is_closed:
            names.append(member.name)
    if names:
        yield RevokeCertificates(tuple(names), revoked)


def without_lists(changes: Files, steps: tuple[RevokeCertificates, ...]) -> Files:
    """Drop the lists that these steps write from the changed files."""
    changes = dict(changes)
    for step in steps:
        for name in step.members:
            files = changes.get(name, ())
            changes[name] = tuple(x for x in files if not isinstance(x.content, RevocationList))
    return with_files(changes)


def list_faults(inputs: PlanningInput) -> Iterator[tuple[str, str, ListFault]]:
    """Yield each member whose list is at fault, with its path."""
    revoked = wanted_list(inputs.wanted, inputs.recorded)
    if revoked is None:
        return
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        if member.name not in inputs.observed.membership.names:
            continue
        path, present, is_read = list_path(member), list_on(member, host), reads_list(member, host)
        enforced = present.withdrawn if present and is_read else frozenset()
        if present is None and is_read:
            yield member.name, path, ListFault.DAMAGED if host.file(path) else ListFault.MISSING
        elif host.runs and not revoked.withdrawn <= enforced:
            yield member.name, path, ListFault.OUTDATED


def rewriting_steps(inputs: PlanningInput) -> Iterator[WriteFiles]:
    """Yield the step that writes the missing and the damaged lists again."""
    wanted, revoked = inputs.wanted, inputs.recorded.revoked
    names = [name for name, _, fault in list_faults(inputs) if fault is not ListFault.OUTDATED]
    if names and revoked is not None:
        files = tuple((name, (list_file(wanted, wanted.member(name), revoked),)) for name in names)
        yield WriteFiles(files, because="they refuse all new connections without it")
