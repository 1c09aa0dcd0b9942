"""Renews certificates before members restart, and refuses restarts with expiring certificates.

etcd reads its own certificates for every handshake, so a renewal needs no restart. When a
certificate expires, open connections continue, but new ones fail. So the cluster looks healthy
until a member restarts.
"""

from collections.abc import Iterable, Iterator
from copy import replace
from datetime import datetime, timedelta

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.etcd.capabilities import Capability
from etcdpilot.model.facts import BAD_CERTIFICATE, DRIFT
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.certificates import PEER_AUTHORITY, SERVER_AUTH, CertificateFacts
from etcdpilot.model.spec.host_files import Files, FileSpec, LeafCertificate, LeafKey
from etcdpilot.model.state.observation import HostObservation, Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.step_facts import Trait, hosts_with_trait
from etcdpilot.model.steps.steps import Step, WriteFiles, certified_members
from etcdpilot.planning.checks.adopted_checks import expired_peer_refusals, is_untouched
from etcdpilot.planning.checks.certificate_needs import authority_names, ends
from etcdpilot.planning.checks.clocks import TOLERANCE, clocks
from etcdpilot.planning.checks.file_differences import with_files, without
from etcdpilot.planning.checks.running_releases import running_releases
from etcdpilot.rendering.process_options import options_in_force

ABOUT_TO_EXPIRE = "their certificates are about to expire"
SOON = timedelta(days=1)
EARLY = 365  # days


def renewals_first(changes: Files, inputs: PlanningInput) -> tuple[Files, Files]:
    """Split file changes into certificate renewals, which need no restart, and all the rest.

    Only working voters get such renewals, and only of certificates that keep their names.
    """
    observed = inputs.observed
    renewed, rest = {}, {}
    for name, files in changes.items():
        renewed[name] = replaceable_files(files, name, inputs) if is_voting(name, observed) else ()
        rest[name] = without(files, renewed[name])
    return with_files(renewed), with_files(rest)


def reload_warnings(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Advice]:
    """Warn if a member gets a certificate without a restart, but its etcd does not reload it."""
    renewed = certified_members(steps) - hosts_with_trait(steps, Trait.STARTS)
    releases = running_releases(inputs.observed)
    reload = Capability.RELOAD_CERTIFICATES
    if any(reload.is_missing_in(releases[name]) for name in renewed & releases.keys()):
        yield f"{reload.lack}. Restart the members afterwards: " + Command("restart")


def renewals_of_leaving(inputs: PlanningInput) -> Files:
    """Return the certificates to renew on leaving voters, if one of theirs expires within a day.

    After an interruption, the quorum may need these voters for months. Unreachable hosts are left
    out, and so are adopted members without our files.
    """
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    leaving = (inputs.observed.membership.voters - wanted.names) & hosts.keys()
    files = {
        name: replaceable_files(inputs.files[name], name, inputs)
        for name in sorted(leaving)
        if not is_untouched(wanted, hosts[name])
        and any(is_ending(facts, inputs.now) for _, facts in hosts[name].certificates)
    }
    return with_files(files)


def replaceable_files(
    files: tuple[FileSpec, ...], name: str, inputs: PlanningInput
) -> tuple[FileSpec, ...]:
    """Pick the certificates and keys that can replace a member's present ones without a restart.

    One for another address is written when its member restarts.
    """
    host = inputs.observed.reachable[name]
    same = {file.path for file in files if can_replace(file, host, inputs.now)}
    return tuple(
        file
        for file in files
        if file.path in same
        or (isinstance(file.content, LeafKey) and file.content.certificate_path in same)
    )


def can_replace(file: FileSpec, host: HostObservation, now: datetime) -> bool:
    """Tell whether a wanted certificate has the same names as the one on the host.

    One that is about to expire may also get additional names.
    """
    present = host.certificate(file.path)
    if present is None or not isinstance(file.content, LeafCertificate):
        return False
    spec = file.content.spec
    if spec.common_name != present.common_name:
        return False
    if present.is_running_out(now):
        return set(present.hosts) <= set(spec.hosts)
    return set(present.hosts) == set(spec.hosts)


def with_present_names(file: FileSpec, host: HostObservation, recorded: RecordedState) -> FileSpec:
    """Give a certificate the names of the one on the host. Other names wait for `apply`.

    Only a certificate that we have issued, with its key, counts: a host must not choose its names.
    """
    present = host.certificate(file.path)
    if present is None or not isinstance(file.content, LeafCertificate):
        return file
    key_hash = dict(recorded.key_hashes).get(present.fingerprint)
    if not any(each.sha256 == key_hash for each in host.files):
        return file
    if set(present.extended_usages) != set(file.content.spec.extended_usages):
        return file
    spec = replace(
        file.content.spec,
        common_name=present.common_name,
        dns_names=present.dns_names,
        ip_addresses=present.ip_addresses,
    )
    return replace(file, content=replace(file.content, spec=spec))


def awaits_renewal(name: str, inputs: PlanningInput) -> bool:
    """Tell whether a member of the cluster file has a certificate in the last third of its life.

    It is false if its host is unreachable, or if its clock is over five minutes behind: such a host
    cannot take new ones, and must not stop the renewal of the others.
    """
    host = inputs.observed.reachable.get(name)
    if host is None or name not in inputs.wanted.names:
        return False
    if dict(clocks(inputs.observed)).get(name, inputs.now) < inputs.now - TOLERANCE:
        return False
    return any(
        facts.is_running_out(inputs.now) for _, facts in host.certificates if not facts.is_ca
    )


def is_voting(name: str, observed: Observation) -> bool:
    """Tell whether this member votes, and its host is reachable."""
    return name in observed.reachable and observed.membership.is_voting(name)


def rotation_warnings(recorded: RecordedState) -> Iterator[Advice]:
    """Remind the user of an unfinished CA rotation, which `apply` does not continue."""
    if recorded.rotation is not None:
        yield recorded.rotation.reminder


def untrusted_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse to create a CA that the running members would not trust.

    They would lose each other one by one. This happens if its key was lost, or if
    `tls.authorities` was changed.
    """
    wanted = inputs.wanted
    if not wanted.issues_certificates:
        return
    missing = [name for name in authority_names(wanted) if inputs.recorded.authority(name) is None]
    trusting = [
        name
        for name, host in inputs.observed.reachable.items()
        if "trusted-ca-file" in options_in_force(host)
    ]
    has_two = inputs.recorded.authority(PEER_AUTHORITY) is not None
    if missing and trusting and has_two and wanted.tls.issuer.signers:
        yield Refusal(
            f"{wanted.name} has separate CAs for peers and for clients, but tls.signer names only one.",
            "A running cluster cannot change to a single CA.",
            Remedy(
                "Add the CA for peers to the cluster file, as tls.signer.peers. If they are new CAs, then run:",
                Command("pki rotate-ca"),
            ),
            "I13",
        )
    elif missing and trusting:
        yield Refusal(
            f"{listed(tuple(missing))} would be a new CA, which {listed(tuple(trusting))} would not trust.",
            "The members use other CAs, whose keys are not in the state directory.",
            Remedy(
                "If tls.authorities was changed in the cluster file, undo that. If the keys are on another machine:",
                Command("state import FILE"),
                "If they are lost:",
                Command("pki rescue --new-ca"),
            ),
            "I13",
        )


def expiry_refusals(inputs: PlanningInput, steps: Iterable[Step]) -> Iterator[Refusal]:
    """Refuse restarts and changes of members while a voter's certificate is about to expire.

    A member that restarts needs new connections to its peers. Certificates that an earlier step
    renews, and those of members that have left by then, do not matter.
    """
    steps = tuple(steps)
    yield from expired_peer_refusals(inputs, steps)
    leaving = {step.member for step in steps if isinstance(step, RemoveMember)}
    written: set[tuple[str, str]] = set()
    gone: set[str] = set()
    for step in steps:
        if isinstance(step, WriteFiles):
            for member, files in step.files:
                written.update((member, file.path) for file in files)
        if Trait.MEETS_PEERS_AGAIN in step.traits:
            missed = leaving if isinstance(step, RemoveMember) else gone
            for member, path, facts in ending_certificates(inputs.observed, inputs.now):
                if (member, path) not in written and member not in missed:
                    yield expiring_certificate_refusal(step, member, path, facts, inputs)
                    return
        if isinstance(step, RemoveMember):
            gone.add(step.member)


def ending_certificates(
    observed: Observation, now: datetime
) -> Iterator[tuple[str, str, CertificateFacts]]:
    """Yield the working voters' certificates that expire within a day, with member and path.

    Expired ones are included. Those that cannot serve as server certificates are left out.
    """
    for name, host in observed.reachable.items():
        if not is_voting(name, observed):
            continue
        for path, facts in host.certificates:
            shown = not facts.extended_usages or SERVER_AUTH in facts.extended_usages
            if shown and is_ending(facts, now):
                yield name, path, facts


def is_ending(facts: CertificateFacts, now: datetime) -> bool:
    """Tell whether a certificate has expired, or has less than a day left.

    A short-lived one counts only in the last third of its lifetime.
    """
    return facts.not_after - now < SOON and facts.is_running_out(now)


def expiring_certificate_refusal(
    step: Step, member: str, path: str, facts: CertificateFacts, inputs: PlanningInput
) -> Refusal:
    """Build the refusal of a step that an expired or expiring certificate makes unsafe."""
    remedy = BAD_CERTIFICATE.steps("Renew them first. This does not restart members")
    if not (inputs.wanted.tls.issuer.issues_here or inputs.wanted.tls.issuer.renews_on_hosts):
        remedy = DRIFT.steps("Replace them first. This does not restart members")
    return Refusal(
        f"Cannot {step.title}: certificates have expired or are about to expire.",
        f"{path} of {member}: {ends(facts, inputs.now)}. Connected members stay connected, but a member that restarts or joins "
        "could not connect to them.",
        Remedy(remedy, "If the cluster file has other changes, undo them until this is done."),
        "I12",
        tuple(step.hosts),
    )


def authority_warnings(recorded: RecordedState, now: datetime) -> Iterator[Advice]:
    """Warn of each CA that expires within a year, because a rotation takes time."""
    for kept in recorded.authorities:
        days = kept.facts.days_left(now)
        if 0 <= days < EARLY:
            yield (
                f"The CA {kept.name} and its certificates expire in {days} days. Replace it: "
                + Command("pki rotate-ca")
            )
