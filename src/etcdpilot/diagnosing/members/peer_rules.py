"""Why members that run have no connection to each other."""

import re
from collections.abc import Iterator
from urllib.parse import urlsplit

from etcdpilot.diagnosing.cluster_state import (
    CLUSTER,
    STARTING_SECONDS,
    members_of,
    metrics_of,
    quorum_of,
    standing,
)
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.diagnosing.members.option_risks import options_in_effect, options_of, with_files
from etcdpilot.diagnosing.wording.option_edits import restart_with
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.addresses import is_address
from etcdpilot.model.advice import Act, Advice, Command, Remedy, instruct
from etcdpilot.model.code_names import PEERS_BLOCKED
from etcdpilot.model.facts import DRIFT, Ailment, AilmentKind, Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.spec.certificates import name_text
from etcdpilot.model.state.member_state import Port, Standing

ANNOUNCED = ("initial-advertise-peer-urls", "initial-cluster")


def other_scheme(evidence: ClusterEvidence) -> Iterator[Finding]:
    """etcd changes its member list only with a quorum, so without one the way leads back first."""
    if evidence.is_changing:
        return
    switched = dict(switched_members(evidence))
    for listed_as, real in (("http", "https"), ("https", "http")):
        urls = {name: url for name, url in switched.items() if url.startswith(f"{listed_as}:")}
        if not urls:
            continue
        first, *others = (
            Ailment(AilmentKind.OLD_PEER_URL, name, real + url.removeprefix(listed_as))
            for name, url in urls.items()
        )
        remedy: Fix = first.fix_in_steps(
            "Correct the member list", *(each.command for each in others)
        )
        if evidence.managed:
            remedy = DRIFT.fix_in_steps("Give them the URLs of the cluster file")
        elif not quorum_of(evidence).holds:
            remedy = Fix(
                instruct(
                    f"Restart them with {listed_as} in `listen-peer-urls` again. That loses nothing.",
                    Act.RESTART,
                ),
                instruct(
                    "When the cluster has a leader, change one member at a time: run its command, then "
                    f"restart it with {real}.",
                    Act.RESTART,
                ),
                *(each.command for each in (first, *others)),
                edits=[
                    x
                    for name in urls
                    for x in listening_with(listed_as, name, evidence).facts.edits
                ],
            )
        yield Finding(
            "CLU-050",
            Severity.ERROR if members_of(evidence) else Severity.CRITICAL,
            listed(urls),
            f"The member list has peer URLs with {listed_as}, but these ports use {real}: "
            f"{quoted(', '.join(urls.values()))}.",
            "Members connect to the URLs in the list, and etcd does not change it when a member starts "
            "with other options.",
            isolates=tuple(urls),
        ).with_fix(remedy)


def switched_members(evidence: ClusterEvidence) -> Iterator[tuple[str, str]]:
    """Yield names and listed URLs. If systemd has stopped all members, their data tells."""
    for member in members_of(evidence):
        if member.peer and member.peer.has_other_scheme:
            yield member.name, member.peer.url
    for failed in () if evidence.managed or members_of(evidence) else failed_members(evidence):
        for url in failed.stored_urls if failed.data.voters > 1 and not failed.faults else ():
            scheme, _, address = url.partition(":")
            listens = failed.location.options.get("listen-peer-urls", "").startswith("https:")
            if scheme == "http" and listens and f"https:{address}" in failed.location.peer_urls:
                yield failed.name, url


def listening_with(scheme: str, name: str, evidence: ClusterEvidence) -> Fix:
    urls = options_in_effect(name, evidence).get("listen-peer-urls", "")
    changes = {"listen-peer-urls": re.sub("https?://", f"{scheme}://", urls)}
    return restart_with(changes, evidence, name) if urls else Fix()


def unfinished_switch(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report the next member whose options have https for peers everywhere but in its listener.

    It waits until the one before it is connected again, and has its new URL in the member list.
    """
    if not (evidence.installed and quorum_of(evidence).is_complete) or pairs_apart(evidence):
        return
    waiting = []
    for entry in evidence.member_entries:
        options, url = with_files(evidence).get(entry.name, {}), entry.peer_urls[0]
        if options.get("listen-peer-urls", "").partition(":")[0] != urlsplit(url).scheme:
            return
        secure = url.replace("http://", "https://")
        is_meant = all(secure in options.get(each, "") for each in ANNOUNCED)
        if secure != url and is_meant and options.get("peer-cert-file"):
            waiting.append((entry.name, secure))
    for name, secure in waiting[:1]:
        update = Command("member update {} {}", name, secure)
        yield Finding.error(
            "CLU-050",
            name,
            "The switch to https is not finished: the member listens for its peers with http.",
            f"Its other options have {quoted(secure)}. Its peer traffic is not encrypted.",
            Fix(listening_with("https", name, evidence), "Then correct the member list:", update),
        )


def other_authority(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Members may trust several CAs, as during a rotation. So this counts only for a member that
    has no leader."""
    members = [each for each in members_of(evidence) if each.peer and each.peer.signer]
    signers = {each.name: each.peer.signer for each in members if each.peer and each.peer.signer}
    working = [each.name for each in members if standing(each, evidence).works]
    for member in members:
        own = signers[member.name]
        others = tuple(working or (name for name in signers if name != member.name))
        if standing(member, evidence) is not Standing.NO_LEADER or not others:
            continue
        if any(own.is_like(signers[name]) for name in others):
            continue
        name, theirs = name_text(own.name), name_text(signers[others[0]].name)
        issuers = f"Its issuer is {quoted(name)}, not {quoted(theirs)}."
        if name == theirs:
            issuers = f"Both CAs are called {quoted(name)}, but their keys differ."
        # Of two without a leader, each gets this finding. Following both would swap their CAs.
        is_tie = not working and len(others) == 1
        doubt = f"Change only one of the two. If {member.name} has the wrong CA: " if is_tie else ""
        yield Finding(
            "TLS-020",
            Severity.ERROR,
            member.name,
            f"The member has no leader, and its peer certificate is from another CA than that of {listed(others)}.",
            f"{issuers} Two members connect only if each trusts the CA of the other.",
            isolates=(member.name,),
        ).with_fix(
            DRIFT.fix_in_steps("Give it the certificates of this cluster")
            if evidence.managed
            else instruct(
                f"{doubt}Issue its certificates with the CA of {others[0]}, and give it the "
                f"`peer-trusted-ca-file` of {others[0]}. Then restart {member.name}. Keep its data.",
                Act.RESTART,
            )
        )


def peers_apart(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Members that run but have no connection to each other."""
    pairs = pairs_apart(evidence)
    members = [each for each in evidence.members if any(each in pair for pair in pairs)]
    if pairs and not quorum_of(evidence).holds:
        names = tuple(each.name for each in members)
        links = "; ".join(f"{one.name} and {other.name}" for one, other in pairs)
        yield Finding(
            PEERS_BLOCKED,
            Severity.ERROR,
            CLUSTER,
            f"Members run, but cannot connect to each other: {links}.",
            closed_ports(members, evidence) or "Without these connections, they elect no leader.",
            "Do not restart them. On each host, check that the peer URLs of the others can be reached: "
            f"{peer_urls(members)}. Look at the firewall first, then at the peer certificates, "
            "then at whether their logs still grow: etcd is stuck if nothing reads its log.",
            isolates=names,
        )
        return
    for one, other in pairs:
        yield Finding(
            PEERS_BLOCKED,
            Severity.ERROR,
            one.name,
            f"{one.name} and {other.name} both run, but have no connection to each other.",
            closed_ports([one, other], evidence)
            or "In a cluster of three members, the cluster stops if the third one fails.",
            Remedy(
                f"On the host of {one.name}, check that {peer_urls([other])} can be reached: the firewall, the peer "
                "certificates, and the addresses in the member list.",
                *(if_stuck(x.name) for x in (one, other) if standing(x, evidence).runs_in_vain),
            ),
            isolates=(one.name, other.name),
        )


def if_stuck(name: str) -> Advice:
    """Advise on a member without a leader beside a quorum: the network need not be at fault."""
    return instruct(
        f"If the network is sound, {name} may be stuck, as when nothing reads its log. Check where "
        "its log goes, then restart it.",
        Act.RESTART,
        on=[name],
    )


def pairs_apart(evidence: ClusterEvidence) -> list[tuple[MemberEvidence, MemberEvidence]]:
    pairs = unconnected_pairs(evidence)
    return [pair for pair in pairs if not any(is_new(each, evidence) for each in pair)]


def may_be_reconnecting(evidence: ClusterEvidence) -> bool:
    """Tell whether a connection is missing only to a new process, or beside a full quorum."""
    members = [each for pair in unconnected_pairs(evidence) for each in pair]
    return any(is_new(each, evidence) or quorum_of(evidence).is_complete for each in members)


def unconnected_pairs(evidence: ClusterEvidence) -> list[tuple[MemberEvidence, MemberEvidence]]:
    ids = {as_hex(each.entry.id): each for each in members_of(evidence) if each.entry is not None}
    by_name = {each.name: each for each in evidence.members}
    apart: dict[frozenset[str], tuple[MemberEvidence, MemberEvidence]] = {}
    for name, metrics in metrics_of(evidence).items():
        for other, connected in metrics.connected:
            if not connected and other in ids and ids[other].answers:
                apart.setdefault(frozenset((name, ids[other].name)), (by_name[name], ids[other]))
    return [pair for pair in apart.values() if not has_only_moved(*pair, evidence)]


def is_new(member: MemberEvidence, evidence: ClusterEvidence) -> bool:
    """Tell whether its process is so young that the metrics of its peers may be of the last one."""
    if evidence.asked_at is None or not isinstance(member.metrics, Known):
        return False
    ahead = member.clock.value if isinstance(member.clock, Known) else 0
    return member.metrics.value.started - ahead + STARTING_SECONDS > evidence.asked_at.timestamp()


def has_only_moved(one: MemberEvidence, other: MemberEvidence, evidence: ClusterEvidence) -> bool:
    """If a name gets a new address, a late timeout at the old one leaves etcd's metric at 0."""
    theirs = metrics_of(evidence).get(other.name)
    if not (theirs and one.entry and other.entry and quorum_of(evidence).is_complete):
        return False
    has_name = not is_address(urlsplit(other.entry.peer_urls[0]).hostname or "")
    return has_name and (as_hex(one.entry.id), True) in theirs.connected


def closed_ports(members: list[MemberEvidence], evidence: ClusterEvidence) -> str:
    """A port that is only silent proves nothing: peers may have a network of their own."""
    options = options_of(evidence)
    sentences = []
    for member in members:
        if member.peer is not None and member.peer.port is Port.REFUSES:
            listens = options.get(member.name, {}).get("listen-peer-urls", member.peer.url)
            own = f"; it listens at {quoted(listens)}" if listens != member.peer.url else ""
            sentences.append(f"The peer URL of {member.name} refuses this machine too{own}.")
    return " ".join(sentences)


def peer_urls(members: list[MemberEvidence]) -> str:
    return ", ".join(url for each in members if each.entry for url in each.entry.peer_urls)


RULES = (other_scheme, unfinished_switch, other_authority, peers_apart)
