"""Access: members that refuse this client, and members that let every client in."""

from collections.abc import Iterator
from urllib.parse import urlsplit

from etcdpilot.diagnosing.cluster_state import CLUSTER, is_on, members_of, statuses_of
from etcdpilot.diagnosing.members.membership_rules import is_local
from etcdpilot.diagnosing.members.option_risks import options_of
from etcdpilot.diagnosing.wording.option_edits import with_places
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.observation import LoginRefused

IF_LOST = Remedy("If the password of root is lost:", Command("recover password"))


def open_to_every_client(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Over http, etcd does not ask for a certificate."""
    answering = statuses_of(evidence)
    names = [
        member.name
        for member in members_of(evidence)
        if member.name in answering
        and urlsplit(member.url).scheme == "http"
        and not is_local(member.url)
    ]
    if names:
        yield Finding.warning(
            "AUTH-001",
            listed(names),
            "The client URLs use http, without encryption and without client certificates.",
            "Anyone on the network can read the traffic, including passwords and tokens."
            if evidence.auth_enabled
            else f"Anyone on the network can read the traffic. {without_auth(evidence)}",
            "Switch to TLS with client certificates, or let only trusted machines reach the ports.",
        )


def without_auth(evidence: ClusterEvidence) -> str:
    known = evidence.auth_enabled is False
    condition = "Authentication is off, so" if known else "Unless authentication is on,"
    return f"{condition} anyone who reaches the port can read and change every key."


def open_to_peers(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Peer URLs with http, on a network."""
    urls = {
        member.name: [url for url in member.entry.peer_urls if urlsplit(url).scheme == "http"]
        for member in members_of(evidence)
        if member.entry is not None
    }
    names = [name for name, each in urls.items() if not all(map(is_local, each))]
    encrypted = any(urlsplit(member.url).scheme == "https" for member in evidence.members)
    if names and encrypted:  # otherwise `open_to_every_client` says enough
        yield Finding.warning(
            "AUTH-003",
            listed(names),
            "Clients use TLS, but the members talk to each other over http.",
            "All keys and values pass the network without encryption, and anyone who reaches the peer ports can act as a "
            "member.",
            "Use https for the peer URLs as well, with `peer-client-cert-auth`.",
        )


def without_certificates(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Over https, and without a password. Flags alone do not show it, because the environment may
    have further options. With a `trusted-ca-file`, etcd asks for certificates in any case."""
    by_options = (
        name
        for name, options in options_of(evidence).items()
        if name in evidence.reached_hosts
        and options.get("advertise-client-urls", "").startswith("https:")
        and not is_on(options, "client-cert-auth")
        and not options.get("trusted-ca-file")
    )
    names = tuple(dict.fromkeys((*evidence.admission.without_certificate, *by_options)))
    if names and not evidence.auth_enabled:
        yield Finding.warning(
            "AUTH-002",
            listed(names),
            "Clients need no certificate: `client-cert-auth` is not set.",
            without_auth(evidence),
            with_places(
                instruct(
                    "Set `client-cert-auth` and `trusted-ca-file`, and restart the members one at a time.",
                    Act.RESTART,
                ),
                {"client-cert-auth": "true", "trusted-ca-file": "FILE"},
                evidence,
                *names,
            ),
        )


def refused_login(evidence: ClusterEvidence) -> LoginRefused | None:
    statuses = (each.status for each in evidence.members)
    return next((each for each in statuses if isinstance(each, LoginRefused)), None)


def denied(evidence: ClusterEvidence) -> Iterator[Finding]:
    """etcd's own users are on, and it tells this one nothing."""
    reasons = {each.denied.why: each.denied.remedy for each in evidence.members if each.denied}
    refused = refused_login(evidence)
    for why, remedy in reasons.items():
        advice = Remedy(remedy, "For example:", Command("doctor --user root"), IF_LOST)
        yield Finding.error(
            "AUTH-004",
            CLUSTER,
            why,
            "The members run, but this client is not allowed to read their state.",
            refused.remedy if refused else advice,
        )


def differs_from_file(evidence: ClusterEvidence) -> Iterator[Finding]:
    desired = evidence.desired
    if desired and desired.auth and not desired.is_changing:
        yield Finding(
            "AUTH-005",
            Severity.WARNING if desired.auth.by_hand else Severity.ERROR,
            CLUSTER,
            "Authentication is not as the cluster file says.",
            " ".join(desired.auth.sentences),
        ).with_fix(Fix(desired.auth.remedy, ailment=desired.auth.ailment))


RULES = (denied, differs_from_file, open_to_every_client, open_to_peers, without_certificates)
