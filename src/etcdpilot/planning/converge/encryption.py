"""Changes a running cluster from http to https, or back.

A member without certificates cannot connect to a peer that uses https. So first all members get
certificates, and still use http; then they change to https, one by one. The way back is the
reverse. In etcd 3.4 and later, a listener with an http URL ignores certificates, but the member
uses them to connect to others.
"""

from collections.abc import Iterable, Iterator
from copy import replace
from enum import Enum

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.host_files import Files, Text
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.state.rotation import RotationPhase
from etcdpilot.model.steps.certificate_steps import IssueOperatorCertificate
from etcdpilot.model.steps.steps import Step, WriteFiles
from etcdpilot.planning.checks.certificate_needs import authority_names, ends, operator_due
from etcdpilot.planning.checks.data_checks import data_elsewhere
from etcdpilot.planning.checks.file_differences import all_changes, with_files, without
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.lifetimes import is_ending, replaceable_files
from etcdpilot.planning.converge.member_changes import out_of_reach
from etcdpilot.planning.converge.service_order import rolling_steps
from etcdpilot.platforms.member_files import last_certificates, wanted_files
from etcdpilot.rendering.certificate_files import with_certificates
from etcdpilot.rendering.process_options import options_in_force

STILL_NEEDED = "members use TLS until all of them have changed to http"
RENEWS_FIRST = (
    "The certificates are renewed first, because the members need them during the change to http. "
    "Then the other changes are planned."
)


class PeerScheme(Enum):
    """Says how far a member has come between plain http and https."""

    HTTP = "http, and has no certificates"
    HTTP_WITH_CERTIFICATES = "http, and has certificates"
    HTTPS = "https"


def peer_schemes(inputs: PlanningInput, *, leaving: bool = False) -> dict[str, PeerScheme]:
    """Return for each voter that stays whether it uses http or https towards its peers.

    With `leaving`, return that for the voters that leave instead. For a member that does not run,
    the member list decides.
    """
    schemes = {}
    for name, entry in inputs.entries.items():
        is_leaving = name not in inputs.wanted.names
        if is_leaving != leaving or name not in inputs.observed.membership.voters:
            continue
        host = inputs.observed.reachable.get(name)
        if host is None or not host.runs:
            urls, has_certificates = entry.peer_urls, not inputs.wanted.encrypted
        else:
            options = options_in_force(host)
            urls = (options.get("listen-peer-urls", entry.peer_urls[0]),)
            has_certificates = "peer-cert-file" in options
        if any(url.startswith("https:") for url in urls):
            schemes[name] = PeerScheme.HTTPS
        elif has_certificates:
            schemes[name] = PeerScheme.HTTP_WITH_CERTIFICATES
        else:
            schemes[name] = PeerScheme.HTTP
    return schemes


def needs_tls_migration(inputs: PlanningInput) -> bool:
    """Tell whether a voter that stays still has to change from http to https, or back.

    On the way to http, a running voter that still has its certificates counts too.
    """
    schemes = peer_schemes(inputs)
    if not inputs.wanted.encrypted and PeerScheme.HTTPS not in schemes.values():
        # If the voters do not run, it is unknown whether they had certificates.
        schemes = {name: scheme for name, scheme in schemes.items() if is_running(name, inputs)}
    return any(scheme is not goal(inputs) for scheme in schemes.values())


def are_replaced_voters_behind(inputs: PlanningInput) -> bool:
    """Tell whether all voters are being replaced, and one of them still uses the other scheme."""
    schemes = () if peer_schemes(inputs) else peer_schemes(inputs, leaving=True).values()
    return any((scheme is PeerScheme.HTTPS) is not inputs.wanted.encrypted for scheme in schemes)


def goal(inputs: PlanningInput) -> PeerScheme:
    """Return the scheme that the cluster file asks for: https or http."""
    return PeerScheme.HTTPS if inputs.wanted.encrypted else PeerScheme.HTTP


def is_running(name: str, inputs: PlanningInput) -> bool:
    """Tell whether this member's host is reachable, and its etcd process runs."""
    host = inputs.observed.reachable.get(name)
    return host is not None and host.runs


def transitional_spec(wanted: ClusterSpec) -> ClusterSpec:
    """Return the cluster halfway between http and https: with certificates, but with http URLs."""
    members = tuple(with_plain_urls(member) for member in wanted.members)
    return replace(with_certificates(wanted), members=members)


def plain(urls: tuple[str, ...]) -> tuple[str, ...]:
    """Rewrite these URLs to http, without duplicates."""
    return tuple(dict.fromkeys("http://" + url.partition("://")[2] for url in urls))


def with_plain_peers(member: MemberSpec) -> MemberSpec:
    """Return the member with its peer URLs rewritten to http."""
    return replace(
        member,
        listen_peer_urls=plain(member.listen_peer_urls),
        advertise_peer_urls=plain(member.advertise_peer_urls),
    )


def with_plain_urls(member: MemberSpec) -> MemberSpec:
    """Return the member with its peer and client URLs rewritten to http."""
    return replace(
        with_plain_peers(member),
        listen_client_urls=plain(member.listen_client_urls),
        advertise_client_urls=plain(member.advertise_client_urls),
    )


def changed_to_http(wanted: ClusterSpec, observed: Observation) -> Iterator[MemberSpec]:
    """Yield the members that serve http although the cluster file has TLS, with their http URLs."""
    if not wanted.encrypted:
        return
    for member in wanted.members:
        host = observed.reachable.get(member.name)
        urls = options_in_force(host).get("advertise-client-urls", "") if host else ""
        if urls and "https:" not in urls:
            yield with_plain_urls(member)


def transition_steps(inputs: PlanningInput) -> tuple[tuple[Step, ...], Files]:
    """Return the restarts that bring all voters to http with certificates, and the files written.

    That is the state halfway between http and https, in either direction.
    """
    middle = transitional_spec(inputs.wanted)
    if inputs.wanted.encrypted:
        behind, why = PeerScheme.HTTP, "it needs certificates before the members change to https"
    else:
        behind = PeerScheme.HTTPS
        why = "it changes to http, and keeps its certificates until all members use http"
    files: Files = {}
    for name, scheme in peer_schemes(inputs).items():
        if scheme is behind:
            files[name] = wanted_files(middle, middle.member(name), inputs.recorded)
            if not inputs.wanted.encrypted:
                # They keep their certificates, although the cluster file has none.
                files[name] = tuple(file for file in files[name] if isinstance(file.content, Text))
    changes = all_changes(inputs, files)
    restarts = rolling_steps(replace(inputs, wanted=middle), changes, dict.fromkeys(files, why))
    return tuple(restarts), changes


def steps_after_transition(
    changes: Files, written: Files, inputs: PlanningInput
) -> tuple[Files, dict[str, str]]:
    """Return the files still to write after the halfway state, and why each member restarts."""
    remaining = {name: without(files, written.get(name, ())) for name, files in changes.items()}
    why = "all members use http, so it does not need certificates any more"
    if inputs.wanted.encrypted:
        why = "it changes to https"
    return remaining, {
        name: why for name, scheme in peer_schemes(inputs).items() if scheme is not goal(inputs)
    }


def tls_migration_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse a change between http and https while a member joins, moves data or is unreachable.

    Members cannot join meanwhile, because they would need both schemes. They can leave.
    """
    if not needs_tls_migration(inputs) and not are_replaced_voters_behind(inputs):
        return
    towards = "https" if inputs.wanted.encrypted else "http"
    observed, names = inputs.observed.membership, inputs.wanted.names
    later = {each.name for each in out_of_reach(inputs) if not each.retire}
    # A voter that leaves waits for those, and would keep the old scheme meanwhile.
    is_waiting = any(observed.is_voting(name) for name in observed.names - names)
    absent = names - observed.names - (set() if is_waiting else later)
    if joining := sorted(absent | (names & observed.learners)):
        are_new = absent == set(joining) and not any(x.retire for x in inputs.wanted.members)
        if are_new and len(joining) > 1:  # `member remove` of one would have to add the others
            remedy = Remedy("Take them out of the cluster file, and add them after this change.")
        elif len(names) > 1:
            remedy = Remedy(
                "Add it again after this change. Remove it first, also if it replaces a member that is gone for good:",
                Command("member remove {}", joining[0]),
            )
        else:
            remedy = Remedy(
                "Set tls.mode back in the cluster file, and change it when the member has joined. Then:",
                Command("apply", resumes=True),
            )
        yield Refusal(
            f"The cluster cannot change to {towards} while {', '.join(joining)} joins.",
            "A member that joins must reach all others at once, but during the change some use http and some https.",
            remedy,
            "I4",
            discards=joining[0] if len(names) > 1 else "",
        )
    if places := data_elsewhere(inputs.wanted, inputs.observed):
        yield Refusal(
            f"The cluster cannot change to {towards} while data moves to another directory.",
            "Each member would need both changes at once.",
            Remedy(
                f"Make the two changes one after the other. Set paths.data back to {min(places.values())}, and run:",
                Command("apply"),
                "Then change paths.data again, and repeat the command.",
                edits=[SpecEdit("hosts.paths.data", min(places.values()), is_guess=True)],
            ),
            "I4",
            facts={"present": {"paths.data": min(places.values())}},
        )
    away = sorted((observed.voters & names) - inputs.observed.reachable.keys())
    if away:
        yield Refusal(
            f"The cluster cannot change to {towards} while {', '.join(away)} cannot be reached.",
            "A member that cannot be reached would keep the old URL scheme, and could not talk to its peers.",
            Remedy(
                "Make its host reachable, and run this again. If the machine is gone for good, remove the member, "
                "and add a new one after this change:",
                Command("member remove {}", away[0]),
            ),
            "I4",
            discards=away[0],
        )


def tls_migration_warnings(inputs: PlanningInput) -> Iterator[Advice]:
    """Warn what clients need when the cluster changes between http and https."""
    if not needs_tls_migration(inputs):
        return
    old, new = ("http", "https") if inputs.wanted.encrypted else ("https", "http")
    served = {
        url.partition(":")[0] for entry in inputs.entries.values() for url in entry.client_urls
    }
    if inputs.wanted.encrypted and served == {new}:  # only the peers change
        return
    yield (
        f"During these steps, one member after the other changes from {old} to {new}, at the same port. Before you "
        f"continue, add the {new} URLs to the settings of your clients. Remove the {old} URLs afterwards."
    )
    if inputs.wanted.encrypted and inputs.wanted.tls.issuer.issues_here:
        yield (
            "Clients need certificates, too. If they have none yet, answer no, and create them before you go "
            "on:\n      " + Command("pki client NAME --out DIR")
        )
    elif inputs.wanted.encrypted:
        yield "Clients need certificates of your CA, too."
    has_users = inputs.wanted.auth is not None and inputs.wanted.auth.enabled
    if not inputs.wanted.encrypted and not has_users:
        yield "Without certificates, every client that can reach a port can read and write all data."


# Renews the certificates that members still use although the cluster file says `mode: off`.
#
# They need them until the last member has changed to http, and that change may wait for months.
# etcd reads its own certificates for every handshake, so even expired ones are replaced without a
# restart.


def has_last_certificates(inputs: PlanningInput) -> bool:
    """Tell whether members still use certificates although the cluster file turns TLS off."""
    return bool(last_certificates(inputs.wanted, inputs.observed))


def first_renewal(inputs: PlanningInput) -> Plan | None:
    """Plan a renewal before the rest of the change to http, if certificates are about to expire.

    Returns None if none that is still in use expires within a day. The plan is refused if etcdpilot
    cannot renew them.
    """
    if not has_last_certificates(inputs):
        return None
    why = next(expiring(inputs), "")
    if not why:
        return None
    if not can_renew(inputs):
        return plan_of(inputs, refusals=[cannot_renew(inputs, why)])
    # A paused Patroni may not reach the members before the rest is done, so it is resumed then.
    alone = replace(inputs, wanted=replace(inputs.wanted, consumers=()))
    return replace(plan_of(alone, renewal_steps(inputs), warnings=[RENEWS_FIRST]), continues=True)


def last_renewal_plan(
    inputs: PlanningInput, afterwards: Iterable[Step] = (), *, everything: bool = False
) -> Plan:
    """Plan to renew the certificates that members still use on their way to http.

    It renews those that are due, or `everything`, and then takes the steps `afterwards`.
    """
    if not can_renew(inputs):
        return plan_of(inputs, refusals=[cannot_renew(inputs, next(expiring(inputs), ""))])
    return plan_of(inputs, (*renewal_steps(inputs, everything=everything), *afterwards))


def renewal_steps(inputs: PlanningInput, *, everything: bool = False) -> Iterator[Step]:
    """Yield the steps that renew the certificates of etcdpilot and the members that are due.

    With `everything`, those that are not due are renewed too.
    """
    if everything or operator_due(inputs):
        yield IssueOperatorCertificate(STILL_NEEDED)
    files = replaceable(inputs)
    due = files if everything else all_changes(inputs, files)
    if due:
        yield WriteFiles(tuple(due.items()), because=STILL_NEEDED)


def replaceable(inputs: PlanningInput) -> Files:
    """Return the certificates and keys in use that can be reissued with the same names."""
    files = last_certificates(inputs.wanted, inputs.observed)
    return with_files({name: replaceable_files(each, name, inputs) for name, each in files.items()})


def expiring(inputs: PlanningInput) -> Iterator[str]:
    """Yield a sentence for each certificate still in use that has expired, or is about to."""
    for name in last_certificates(inputs.wanted, inputs.observed):
        for path, facts in inputs.observed.reachable[name].certificates:
            if is_ending(facts, inputs.now):
                yield f"{path} of {name}: {ends(facts, inputs.now)}."
    own = inputs.recorded.operator
    if own is not None and is_ending(own, inputs.now):
        yield f"The client certificate of etcdpilot: {ends(own, inputs.now)}."


def can_renew(inputs: PlanningInput) -> bool:
    """Tell whether etcdpilot can renew all expiring certificates that are still in use.

    It cannot if the CA is about to expire or is somebody else's, during `pki rescue`, or if the
    settings with which they were issued have been deleted from the cluster file.
    """
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    signers = [inputs.recorded.authority(name) for name in authority_names(wanted)]
    can_sign = all(each and not is_ending(each.facts, inputs.now) for each in signers)
    paths = {(name, file.path) for name, files in replaceable(inputs).items() for file in files}
    rotation = inputs.recorded.rotation
    if rotation and rotation.phase is RotationPhase.RESCUING:  # no member trusts the new CA yet
        return False
    if not (wanted.tls.issuer.issues_here and can_sign):
        return False
    for name in last_certificates(wanted, inputs.observed):
        for path, facts in hosts[name].certificates:
            if is_ending(facts, inputs.now) and (name, path) not in paths:
                return False
    return True


def cannot_renew(inputs: PlanningInput, why: str) -> Refusal:
    """Build the refusal for certificates still in use that this cluster file cannot renew."""
    return Refusal(
        f"Members of {inputs.wanted.name} still use certificates, which cannot be renewed with this cluster file.",
        f"{why} They are needed until all members have changed to http.".strip(),
        Remedy(
            "Write `tls` in the cluster file as it was before `mode: off`. Replace certificates that you provide, and run:",
            Command("apply"),
            "Then set `mode: off` again, and repeat that command.",
        ),
        "I12",
    )
