"""Changes a running cluster from http to https, or back.

A member without certificates cannot connect to a peer that uses https. So first all members get
certificates, and still use http; then they change to https, one by one. The way back is the
reverse. In etcd 3.4 and later, a listener with an http URL ignores certificates, but the member
uses them to connect to others.
"""

from collections.abc import Iterator
from dataclasses import replace
from enum import Enum

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.cluster import ClusterSpec, MemberSpec
from etcdpilot.model.spec.files import Files, Text
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.steps.steps import Step
from etcdpilot.planning.checks.data import data_elsewhere
from etcdpilot.planning.checks.files import all_changes, without
from etcdpilot.planning.converge.members import out_of_reach
from etcdpilot.planning.converge.services import rolling_steps
from etcdpilot.platforms.member_files import wanted_files
from etcdpilot.rendering.certificate_files import with_certificates
from etcdpilot.rendering.process_options import options_in_force


class PeerScheme(Enum):
    HTTP = "http, and has no certificates"
    HTTP_WITH_CERTIFICATES = "http, and has certificates"
    HTTPS = "https"


def peer_schemes(inputs: PlanningInput, *, leaving: bool = False) -> dict[str, PeerScheme]:
    """The scheme of each voter that stays, or else of each that is `leaving`; for one that does not
    run, from the member list."""
    found = {}
    for name, entry in inputs.entries.items():
        if (
            name in inputs.wanted.names
        ) is leaving or name not in inputs.observed.membership.voters:
            continue
        host = inputs.observed.reachable.get(name)
        if host is None or not host.runs:
            urls, has_certificates = entry.peer_urls, not inputs.wanted.encrypted
        else:
            options = options_in_force(host)
            urls = (options.get("listen-peer-urls", entry.peer_urls[0]),)
            has_certificates = "peer-cert-file" in options
        if any(url.startswith("https:") for url in urls):
            found[name] = PeerScheme.HTTPS
        elif has_certificates:
            found[name] = PeerScheme.HTTP_WITH_CERTIFICATES
        else:
            found[name] = PeerScheme.HTTP
    return found


def needs_tls_migration(inputs: PlanningInput) -> bool:
    """Whether a voter still has to change its scheme."""
    found = peer_schemes(inputs)
    if not inputs.wanted.encrypted and PeerScheme.HTTPS not in found.values():
        # If the voters do not run, it is unknown whether they had certificates.
        found = {name: how for name, how in found.items() if is_running(name, inputs)}
    return any(how is not goal(inputs) for how in found.values())


def are_replaced_voters_behind(inputs: PlanningInput) -> bool:
    """Whether all voters are replaced, and one of them uses the other scheme."""
    schemes = () if peer_schemes(inputs) else peer_schemes(inputs, leaving=True).values()
    return any((how is PeerScheme.HTTPS) is not inputs.wanted.encrypted for how in schemes)


def goal(inputs: PlanningInput) -> PeerScheme:
    return PeerScheme.HTTPS if inputs.wanted.encrypted else PeerScheme.HTTP


def is_running(name: str, inputs: PlanningInput) -> bool:
    host = inputs.observed.reachable.get(name)
    return host is not None and host.runs


def transitional_spec(wanted: ClusterSpec) -> ClusterSpec:
    """The cluster in between: all members have certificates, and use http."""
    members = tuple(with_plain_urls(member) for member in wanted.members)
    return replace(with_certificates(wanted), members=members)


def plain(urls: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(dict.fromkeys("http://" + url.partition("://")[2] for url in urls))


def with_plain_peers(member: MemberSpec) -> MemberSpec:
    return replace(
        member,
        listen_peer_urls=plain(member.listen_peer_urls),
        advertise_peer_urls=plain(member.advertise_peer_urls),
    )


def with_plain_urls(member: MemberSpec) -> MemberSpec:
    return replace(
        with_plain_peers(member),
        listen_client_urls=plain(member.listen_client_urls),
        advertise_client_urls=plain(member.advertise_client_urls),
    )


def changed_to_http(wanted: ClusterSpec, observed: Observation) -> Iterator[MemberSpec]:
    """The members that run with http although the cluster file has TLS, with their present URLs."""
    for member in wanted.members if wanted.encrypted else ():
        host = observed.reachable.get(member.name)
        urls = options_in_force(host).get("advertise-client-urls", "") if host else ""
        if urls and "https:" not in urls:
            yield with_plain_urls(member)


def transition_steps(inputs: PlanningInput) -> tuple[tuple[Step, ...], Files]:
    """Restart all voters that have not reached this state, with their new files."""
    middle = transitional_spec(inputs.wanted)
    if inputs.wanted.encrypted:
        behind, why = PeerScheme.HTTP, "it needs certificates before the members change to https"
    else:
        behind = PeerScheme.HTTPS
        why = "it changes to http, and keeps its certificates until all members use http"
    files: Files = {}
    for name, how in peer_schemes(inputs).items():
        if how is behind:
            files[name] = wanted_files(middle, middle.member(name), inputs.recorded)
            if (
                not inputs.wanted.encrypted
            ):  # they keep their certificates, although the cluster file has none
                files[name] = tuple(file for file in files[name] if isinstance(file.content, Text))
    changes = all_changes(inputs, files)
    restarts = rolling_steps(replace(inputs, wanted=middle), changes, dict.fromkeys(files, why))
    return tuple(restarts), changes


def steps_after_transition(
    changes: Files, brought: Files, inputs: PlanningInput
) -> tuple[Files, dict[str, str]]:
    """The files for the last part, and why each member restarts."""
    left = {name: without(files, brought.get(name, ())) for name, files in changes.items()}
    why = "all members use http, so it does not need certificates any more"
    if inputs.wanted.encrypted:
        why = "it changes to https"
    return left, {
        name: why for name, how in peer_schemes(inputs).items() if how is not goal(inputs)
    }


def tls_migration_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Members cannot join meanwhile, because they would need both schemes. They can leave."""
    if not needs_tls_migration(inputs) and not are_replaced_voters_behind(inputs):
        return
    towards = "https" if inputs.wanted.encrypted else "http"
    observed, names = inputs.observed.membership, inputs.wanted.names
    later = {each.name for each in out_of_reach(inputs) if not each.retire}
    # A voter that leaves waits for those, and would keep the old scheme meanwhile.
    is_waiting = any(observed.state_of(x) is MemberState.VOTING for x in observed.names - names)
    absent = names - observed.names - (set() if is_waiting else later)
    if joining := sorted(absent | (names & observed.learners)):
        yield Refusal(
            f"The cluster cannot change to {towards} while {', '.join(joining)} joins.",
            "A member that joins must reach all others at once, but during the change some use http and some https.",
            Remedy(
                "Add it again after this change. Remove it first, also if it replaces a member that is gone for good:",
                Command("member remove {}", joining[0]),
            )
            if len(names) > 1
            else Remedy(
                "Set tls.mode back in the cluster file, and change it when the member has joined. Then:",
                Command("apply", resumes=True),
            ),
            "I4",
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
        )


def tls_migration_warnings(inputs: PlanningInput) -> Iterator[Advice]:
    if not needs_tls_migration(inputs):
        return
    old, new = ("http", "https") if inputs.wanted.encrypted else ("https", "http")
    served = {url.partition(":")[0] for x in inputs.entries.values() for url in x.client_urls}
    if inputs.wanted.encrypted and served == {new}:  # only the peers change
        return
    yield (
        f"During these steps, one member after the other changes from {old} to {new}, at the same port. Before you "
        f"continue, add the {new} URLs to the settings of your clients. Remove the {old} URLs afterwards."
    )
    if inputs.wanted.encrypted:
        yield (
            "Clients need certificates, too. If they have none yet, answer no, and create them before you go "
            "on:\n      " + Command("pki client NAME --out DIR")
            if inputs.wanted.tls.issuer.issues_here
            else "Clients need certificates of your CA, too."
        )
    has_users = inputs.wanted.auth is not None and inputs.wanted.auth.enabled
    if not inputs.wanted.encrypted and not has_users:
        yield "Without certificates, every client that can reach a port can read and write all data."
