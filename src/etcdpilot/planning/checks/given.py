"""Refuses given certificates with which the cluster would not work."""

from collections.abc import Iterator
from copy import replace
from datetime import UTC, datetime

from etcdpilot.libs.pem_text import mentions_key
from etcdpilot.model.advice import Advice, Command, Remedy, mention
from etcdpilot.model.code_names import CERTIFICATE_EXPIRY
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.host_files import InstalledFile, ProvidedFile
from etcdpilot.model.spec.issuers import (
    OPERATOR_PAIR,
    GivenFiles,
    GivenPair,
    secret_of,
    source_name,
)
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.certificate_steps import CreateAuthorities
from etcdpilot.model.steps.steps import Step
from etcdpilot.model.units import time_text
from etcdpilot.planning.checks.file_differences import differing
from etcdpilot.planning.checks.signer_checks import signer_refusals, signer_warnings

UNTOUCHED = "Nothing was changed."


def given_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse user-provided CAs, signers or certificates with which the cluster would not work.

    A file that this machine lacks counts only if somebody must get certificates that depend on it.
    """
    wanted, recorded = inputs.wanted, inputs.recorded
    given = wanted.tls.issuer.provided_files
    yield from signer_refusals(recorded)
    if given is None or not wanted.encrypted:
        return
    if given.imported and not recorded.given.hashes:
        yield nothing_imported()
        return
    missing, receiving = recorded.given.missing, receivers(inputs)
    for finding in recorded.given.authorities:
        if finding.stops and (receiving or finding.where not in missing):
            yield authority_refusal(finding, given)
    unusable = []
    for pair in recorded.given.pairs:
        unneeded = () if pair.owner in receiving else missing
        if any(finding.where not in unneeded for finding in stopping_findings(pair)):
            unusable.append(pair)
    if given.imported and unusable:
        yield needs_requests(unusable, recorded.given.pairs)
    else:
        yield from (refusal(pair, issue_again(pair)) for pair in unusable)
    if recorded.given.breaks:
        answers = isinstance(inputs.observed.etcd.members, Known)
        yield crossing(recorded.given.breaks, given, answers=answers)
    yield from clock_refusals(inputs)


def receivers(inputs: PlanningInput) -> set[str]:
    """Name the members, and etcdpilot itself, whose copies of provided files must be written."""
    names = set() if inputs.recorded.has_operator else {OPERATOR_PAIR}
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        files = inputs.files[member.name]
        provided = tuple(file for file in files if isinstance(file.content, ProvidedFile))
        if differing(provided, host, inputs.recorded, inputs.now):
            names.add(member.name)
    return names


def missing_file_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse each provided file that this machine lacks, for a command that compares them all."""
    given, observed = inputs.wanted.tls.issuer.provided_files, inputs.recorded.given
    if given is None:
        return
    for finding in observed.authorities:
        if finding.where in observed.missing:
            yield authority_refusal(finding, given)
    for pair in observed.pairs:
        if any(finding.where in observed.missing for finding in pair.findings):
            yield refusal(pair, issue_again(pair))


def authority_refusal(finding: Finding, given: GivenFiles) -> Refusal:
    """Build the refusal of a user-provided file of CAs."""
    what = f"The CA in {source_name(finding.where)} {finding.what}."
    return Refusal(what, finding.why, remedy_for_authority(given), "REF-023")


def installed_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse if certificates that somebody else installs on the hosts are missing or expired.

    Expiry counts only for the one that etcdpilot borrows, while members run but do not answer.
    """
    own, observed = inputs.recorded.operator, inputs.observed
    if (
        inputs.wanted.tls.issuer.borrows_operator
        and own is not None
        and own.not_after <= inputs.now
        and not isinstance(observed.etcd.members, Known)
        and any(host.runs for host in observed.reachable.values())
    ):
        yield Refusal(
            f"The certificates of {inputs.wanted.name} expired on {time_text(own.not_after)}.",
            "The members run, but etcdpilot cannot ask them for their state, so a change could stop a healthy cluster. "
            f"{UNTOUCHED}",
            "Install new certificates on the hosts, and run this again. etcd reads them without a restart.",
            "REF-026",
        )
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        missing = tuple(
            file.path
            for file in inputs.files[member.name]
            if isinstance(file.content, InstalledFile) and host.file(file.path) is None
        )
        if missing:
            yield Refusal(
                f"{listed(missing)} {'is' if len(missing) == 1 else 'are'} missing on the host of {member.name}.",
                "etcdpilot does not issue the certificates of this cluster, and this member cannot start without them. "
                f"{UNTOUCHED}",
                "Install these files, or correct their paths in tls-files of the member, and run this again.",
                "REF-025",
                members=(member.name,),
            )


def given_warnings(recorded: RecordedState) -> Iterator[Advice]:
    """Warn of flaws in user-provided certificates that do not stop anything now."""
    yield from signer_warnings(recorded)
    for finding in recorded.given.authorities:
        if not finding.stops and finding.severity is not Severity.INFO:
            yield f"The CA in {source_name(finding.where)} {finding.what}. {finding.why}"
    for pair in recorded.given.pairs:
        for finding in pair.findings:
            if not finding.stops and finding.severity is not Severity.INFO:
                text = f"{subject(pair, finding)} {finding.what}. {finding.why}".strip()
                yield f"{text[0].upper()}{text[1:]}"


def leaked_key_warnings(inputs: PlanningInput) -> Iterator[str]:
    """Warn of certificate files on hosts that also have a private key, which others may read.

    Earlier releases copied a file with a certificate and its key as it was.
    """
    for name, host in inputs.observed.reachable.items():
        leaked = []
        for file in inputs.files.get(name, ()):
            if not isinstance(file.content, ProvidedFile) or file.content.is_key:
                continue
            on_host = host.file(file.path)
            if on_host and mentions_key(on_host.text.encode(errors="replace")):
                leaked.append(file.path)
        if leaked:
            yield (
                f"Other users of the host of {name} may have read a private key in {listed(tuple(leaked))}. `apply` removes it "
                "from there. Replace that key and its certificate."
            )


def nothing_imported() -> Refusal:
    """Build the refusal for `certificates: requested` before any certificate was imported."""
    return Refusal(
        "There are no certificates yet.",
        "The cluster file contains `certificates: requested`, but no certificates were imported.",
        Remedy(
            "Have the requests signed, then import the certificates:",
            Command("pki request"),
            Command("pki import --ca CA.crt FILES…"),
        ),
        "REF-025",
    )


def stopping_findings(pair: GivenPair) -> list[Finding]:
    """Return those problems of a certificate and its key that make them unusable."""
    return [finding for finding in pair.findings if finding.stops]


def uncovered(pair: GivenPair) -> list[str]:
    """Return the names and addresses that this certificate must cover, but does not."""
    covered = pair.facts.hosts if pair.facts else ()
    return [host for host in pair.hosts if host not in covered]


def needs_requests(unusable: list[GivenPair], pairs: tuple[GivenPair, ...]) -> Refusal:
    """Build one refusal that asks for new signing requests for all unusable certificates.

    It includes those that expire soon, so that the CA is asked only once. The request names the
    missing addresses: a refused command has not written them to the cluster file.
    """
    missing = dict.fromkeys((pair.owner, host) for pair in unusable for host in uncovered(pair))
    expiring = (
        pair for pair in pairs if any(each.rule == CERTIFICATE_EXPIRY for each in pair.findings)
    )
    owners = dict.fromkeys(pair.owner for pair in (*unusable, *expiring))
    request = Command(
        "pki request {}", [owner for owner in owners if owner not in dict(missing.keys())]
    )
    remedy = Remedy(
        "Have new requests signed, import the certificates, and continue:",
        request.option("--new-address", *(f"{owner}={host}" for owner, host in missing)),
        Command("pki import FILES…"),
        Command("apply", resumes=True),
    )
    _, *others = dict.fromkeys(pair.path for pair in unusable)
    more = f"Also missing or unusable: {', '.join(others)}." if others else ""
    members = tuple(dict.fromkeys(pair.owner for pair in unusable))
    return replace(refusal(unusable[0], remedy, more), members=members)


def refusal(pair: GivenPair, remedy: Advice, more: str = "") -> Refusal:
    """Build the refusal of one user-provided certificate, with all its problems."""
    first, *others = stopping_findings(pair)
    why = [
        first.why,
        *(f"Also, {subject(pair, each)} {each.what}." for each in others),
        more,
        UNTOUCHED,
    ]
    pair_name = subject(pair, first)
    return Refusal(
        f"{pair_name[0].upper()}{pair_name[1:]} {first.what}.",
        " ".join(filter(None, why)),
        remedy,
        "REF-026",
        members=(pair.owner,),
    )


def crossing(breaks: tuple[Finding, ...], given: GivenFiles, *, answers: bool) -> Refusal:
    """Build the refusal for certificates of a new CA that the running members would not trust.

    If a member `answers`, it advises how to replace the CA while the cluster runs. Otherwise it
    advises to stop all members, and start them with the new files.
    """
    reasons = "; ".join(f"{each.where} {each.what}" for each in breaks)
    if not answers:
        return Refusal(
            "No member answers, and these certificates are signed by another CA than the one that the members trust.",
            f"etcd reads CAs only when it starts. {reasons[0].upper()}{reasons[1:]}. {UNTOUCHED}",
            Remedy(
                "Stop all members and start them with the new files. Their data is kept:",
                Command("down"),
                Command("apply"),
            ),
            "I13",
        )
    remedy = (
        f"Replace a CA in three steps, each followed by {mention('apply')}: first install a file with "
        "the old and\nthe new CA; then the new certificates; then the new CA alone."
    )
    if secret_of(given.client_ca):
        remedy = "Have all certificates issued by the new CA (`cmctl renew`), and add members only after they are installed."
    return Refusal(
        "Members would stop trusting each other while these certificates are installed.",
        f"{breaks[0].why} {reasons[0].upper()}{reasons[1:]}. {UNTOUCHED}",
        remedy,
        "I13",
    )


def subject(pair: GivenPair, finding: Finding) -> str:
    """Name the file that a finding is about: `the peer certificate of etcd-0, pki/etcd-0.crt,`."""
    whose = f"{pair.purpose.value} certificate of {pair.owner}"
    if pair.owner == OPERATOR_PAIR:
        whose = "client certificate of etcdpilot"
    where = source_name(finding.where)
    is_key = where != source_name(pair.path)
    return f"the key of the {whose}, {where}," if is_key else f"the {whose}, {where},"


def issue_again(pair: GivenPair) -> Advice:
    """Advise to have this certificate issued again, for the names that it needs."""
    for_hosts = f" for {', '.join(pair.hosts)}" if pair.hosts else ""
    return f"Have it issued again{for_hosts}, with its key beside it, and run this again."


def remedy_for_authority(given: GivenFiles) -> Advice:
    """Advise how to supply the right CA, for the way in which the user provides certificates."""
    if given.imported:
        return Remedy("Import the CA that signed:", Command("pki import --ca CA.crt"))
    if secret_of(given.client_ca):
        return "Correct the Secrets in tls.secrets: each needs the CA that signed it as ca.crt."
    return "Write the path of the CA that signed them into client-ca or peer-ca below tls.given, and run this again."


def clock_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse user-provided certificates that are not valid by the clock of their host."""
    for pair in inputs.recorded.given.pairs:
        host = inputs.observed.reachable.get(pair.owner)
        if host is None or pair.facts is None or not host.machine.clock:
            continue
        clock = datetime.fromtimestamp(host.machine.clock, UTC)
        if not pair.facts.not_before <= clock < pair.facts.not_after and not any(
            each.stops for each in pair.findings
        ):
            yield Refusal(
                f"By the clock of {pair.owner}'s host it is {time_text(clock)}, and its certificate is valid "
                f"from {time_text(pair.facts.not_before)} to {time_text(pair.facts.not_after)}.",
                f"It would refuse every handshake. {UNTOUCHED}",
                f"Set the clock of {inputs.wanted.member(pair.owner).host} right, and run this again.",
                "REF-018",
                members=(pair.owner,),
            )


def kept_key_warnings(wanted: ClusterSpec, steps: tuple[Step, ...]) -> Iterator[str]:
    """Warn that old copies of the state keep the CA keys that these steps remove or encrypt."""
    if any(
        isinstance(step, CreateAuthorities) and step.how in ("hand over", "seal") for step in steps
    ):
        yield "Earlier exports and backups of the state keep the CA keys as they are now."
        if wanted.state is not None:
            yield "The shared state loses its earlier versions, because they have these keys too."
