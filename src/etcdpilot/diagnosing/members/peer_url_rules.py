"""Members that run at another peer URL than the member list says."""

from collections.abc import Iterator

from etcdpilot.diagnosing.cluster_state import CLUSTER, members_of, quorum_of
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.diagnosing.members.option_risks import options_in_effect
from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.advice import REPAIR_ON_HOSTS, Act, Advice, Command, Remedy, instruct
from etcdpilot.model.code_names import MEMBER_DOWN, NO_MEMBER_ANSWERS, NO_QUORUM, NOT_A_MEMBER
from etcdpilot.model.etcd.peer_urls import options_contradict, other_peer_url, urls_in
from etcdpilot.model.facts import DRIFT, Ailment, AilmentKind, Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.sentences import clean, quoted
from etcdpilot.model.spec.embedded_etcd import Embedded
from etcdpilot.model.state.member_state import Port


def real_peer_url(member: MemberEvidence, evidence: ClusterEvidence) -> MemberUrl | None:
    """None unless the listed URLs are known to be outdated.

    Without the member's options, a listed URL that is only silent proves nothing: peers may have a
    network of their own.
    """
    is_embedded = isinstance(evidence.manager, Embedded)  # its options are those of its last start
    if member.entry is None or not (member.answers or (is_embedded and quorum_of(evidence).holds)):
        return None
    listed, options = member.entry.peer_urls, options_in_effect(member.name, evidence)
    other = other_peer_url(listed, options, member.entry.client_urls)
    if other is None or options_contradict(listed, options, other):
        return other
    ports = member.addresses.peer_ports
    if ports is None or not ports.other or ports.listed or has_closed_peer_network(evidence):
        return None
    return other if ports.listed is False or "initial-advertise-peer-urls" in options else None


def has_closed_peer_network(evidence: ClusterEvidence) -> bool:
    """Members that agree on reads do reach each other. If none of their listed peer ports accepts
    a connection from here, a firewall is the reason."""
    members = members_of(evidence)
    tried = [each.addresses.peer_ports for each in members if isinstance(each.read, Known)]
    return len(tried) > 1 and all(ports is not None and not ports.listed for ports in tried)


def outdated_peer_urls(evidence: ClusterEvidence) -> Iterator[Finding]:
    if evidence.is_changing:
        return
    members = members_of(evidence)
    quorum = quorum_of(evidence)
    blocks_repair = quorum.tolerance == 0 and not quorum.is_complete
    for member in members:
        real = real_peer_url(member, evidence)
        if real is None or member.entry is None or (member.peer and member.peer.has_other_scheme):
            continue
        listed = ",".join(member.entry.peer_urls)
        yield Finding(
            "CLU-028",
            Severity.CRITICAL if blocks_repair else Severity.ERROR,
            member.name,
            f"The member list has the peer URL {quoted(listed)}, but the member listens at {quoted(str(real))}.",
            "etcd does not change the list when a member starts with other URLs. "
            + (
                "No new member can join."
                if len(members) == 1
                else "The others cannot connect to it, for example to send it a snapshot."
            ),
            isolates=(member.name,),
        ).with_fix(correction(member.name, listed, real, evidence))


def correction(name: str, listed: str, real: MemberUrl, evidence: ClusterEvidence) -> Advice | Fix:
    if evidence.managed:
        return DRIFT.fix_in_steps("Give it the URLs of the cluster file")
    if real.is_loopback and not any(each.is_loopback for each in urls_in(listed)):
        return instruct(
            f"No other host reaches that URL. Restart the member with {quoted(listed)} in `listen-peer-urls`.",
            Act.RESTART,
        )
    return Ailment(AilmentKind.OLD_PEER_URL, name, str(real)).fix_in_steps(
        "Correct the member list",
        instruct(
            "If the list is right, restart the member with that URL in `listen-peer-urls` instead.",
            Act.RESTART,
        ),
    )


def left_urls(evidence: ClusterEvidence) -> Iterator[str]:
    """Yield the listed peer URLs that members without a leader have left. Schemes do not count."""
    advertised = {url.partition(":")[2] for x in evidence.starts for url in x.location.peer_urls}
    for member in failed_members(evidence):
        has_left = advertised.isdisjoint(url.partition(":")[2] for url in member.stored_urls)
        is_named = set(member.location.peer_urls) & set(member.first_peers)
        is_meant = member.examination.runs and not member.faults and is_named
        if has_left and (is_meant or isinstance(evidence.manager, Embedded)):
            yield from member.stored_urls
    awake = [x for x in evidence.members if x.signs.peer_port is Port.RESPONDS and not x.answers]
    hosts = {url.host for each in awake for url in urls_in(each.url)}
    entries = evidence.member_list
    old_hosts = {url.host for x in entries for url in urls_in(*x.peer_urls, *x.client_urls)}
    is_reached = any(each.peer and each.peer.port.accepts for each in awake)
    is_elsewhere = all(map(is_address, hosts | old_hosts)) and hosts.isdisjoint(old_hosts)
    if len(awake) == len(entries) and is_elsewhere and not (is_reached or evidence.starts):
        yield from (url for each in entries for url in each.peer_urls)


def with_moved_members(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Report members that call each other at old addresses, in place of what follows from that."""
    urls = [] if evidence.managed or quorum_of(evidence).holds else list(left_urls(evidence))
    if len(urls) < 2:
        return found
    what = f"The members have new addresses, but their member list has {clean(', '.join(urls))}."
    why = "They call each other there, so they elect no leader. Without one, etcd cannot change the list."
    repair = Command("repair") if evidence.installed else REPAIR_ON_HOSTS
    remedy = Remedy("Rebuild the cluster from their data:", repair)
    if isinstance(evidence.manager, Embedded):
        remedy = Remedy("Give them their old addresses, or rebuild it.", evidence.manager.recovery)
    rest = (
        each
        for each in found
        if each.rule not in (NO_QUORUM, MEMBER_DOWN, NO_MEMBER_ANSWERS, NOT_A_MEMBER)
    )
    return [Finding.critical("CLU-028", CLUSTER, what, why, remedy), *rest]


def unconfirmed_peer_urls(evidence: ClusterEvidence) -> Iterator[str]:
    """Of a lone member. With more, their connections to each other show it."""
    members = members_of(evidence)
    for member in members if len(members) == 1 else ():
        ports = member.addresses.peer_ports
        if member.entry and ports and not ports.listed and not real_peer_url(member, evidence):
            urls = quoted(",".join(member.entry.peer_urls))
            yield f"whether the peer URL of {member.name} is right: {urls} does not answer from here"


RULES = (outdated_peer_urls,)
