"""Reports members that work, but cannot connect to a peer.

Raft uses whichever direction works, so reads and writes hide such a fault.
"""

from collections.abc import Iterator, Sequence
from urllib.parse import urlsplit

from etcdpilot.diagnosing.cluster_state import leader_of, members_of, metrics_of
from etcdpilot.diagnosing.members.peer_rules import pairs_apart
from etcdpilot.model.addresses import is_address
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import PEER_CALLS_FAIL
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.sentences import listed

SETTLING_SECONDS = 30  # after a start, until DNS has the name and the peers have noticed
EFFECT = "A follower that cannot call the leader reads and writes, but its clients lose their leases and locks."


def failed_leader_calls(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report each member that has left a request about a lease unanswered.

    That is only a warning just after a start, and is left out if a missing connection explains it.
    """
    apart = {member.name for pair in pairs_apart(evidence) for member in pair}
    leader = leader_of(evidence)
    youngest = max((each.started for each in metrics_of(evidence).values()), default=0)
    is_settled = evidence.now.timestamp() - youngest > SETTLING_SECONDS
    for call in evidence.leader_calls:
        if call.holds or not call.checked or call.where in apart:
            continue
        urls = peer_urls_of((leader,), evidence)
        yield Finding(
            PEER_CALLS_FAIL,
            Severity.ERROR if is_settled else Severity.WARNING,
            call.where,
            f"The member cannot renew leases: it does not reach the leader {leader} at {listed(urls)}.",
            f"It has left two requests about a lease unanswered, which the leader answers. {EFFECT}",
            checks_on_host(call.where, urls),
            denies=HealthQuestion.SERVICE if is_settled else None,
        )


def peer_urls_of(names: Sequence[str], evidence: ClusterEvidence) -> tuple[str, ...]:
    entries = (each.entry for each in members_of(evidence) if each.name in names)
    return tuple(url for entry in entries if entry for url in entry.peer_urls)


def checks_on_host(member: str, urls: Sequence[str]) -> Remedy:
    """Say what to check where this member runs, so that it reaches these peer URLs."""
    hosts = dict.fromkeys(urlsplit(url).hostname or "" for url in urls)
    names = [host for host in hosts if not is_address(host)]
    others = "the firewall, proxy variables and the peer certificates"
    if not names:
        return Remedy(f"Where {member} runs, check {others}. Its log has the reason.")
    return Remedy(
        f"Where {member} runs, this must print the addresses of its peers:",
        Command.shell("getent hosts {}", names),
        f"If not, correct its DNS or /etc/hosts. No restart is needed. Otherwise check {others}.",
    )


RULES = (failed_leader_calls,)
