"""How members find each other, elect a leader, and open their data. All of it takes no time."""

from functools import lru_cache
from urllib.parse import urlsplit

from etcdpilot.libs.identifiers import cluster_id, member_id
from etcdpilot.model.reports.handshakes import HandshakeOutcome
from lab.generators.simulate.world.machine import Data, StartFailed
from lab.generators.simulate.world.store import Member, Store
from lab.generators.simulate.world.tls import handshake


@lru_cache(256)
def parts(url):
    """Scheme, host and port."""
    split = urlsplit(url)
    return split.scheme, split.hostname, split.port


def scheme_at(process, option, host, port):
    """Empty if the process does not listen there."""
    if host == process.machine.address:
        for scheme, own_host, own_port in map(parts, process.urls(option)):
            if own_port == port and own_host in (host, "0.0.0.0"):
                return scheme
    return ""


def reaches(process, other, urls, now):
    """Whether it can connect to the peer port of `other` at one of these URLs."""
    for scheme, host, port in map(parts, urls):
        if scheme_at(other, "listen-peer-urls", host, port) == scheme and (
            scheme == "http"
            or handshake(process.party("peer-"), other.party("peer-"), host, now)
            is HandshakeOutcome.ACCEPTED
        ):
            return True
    return False


def connect(processes, now):
    """One direction is enough for messages in both, and a connection outlasts its certificates.
    Returns the processes that learn that they were removed."""
    removed = []
    for process in processes:
        for other in processes:
            entry = process.store.members.get(other.id)
            if other in process.peers or other is process or entry is None:
                continue
            if other.data.cluster_id != process.data.cluster_id:
                continue
            if not reaches(process, other, entry.peer_urls, now):
                continue
            if process.id in other.store.removed:
                removed.append(process)
            else:
                process.peers.append(other)
                other.peers.append(process)
    return removed


def can_follow(process, leader):
    """Committed entries that the leader lacks block a member, until a snapshot overwrites them."""
    has_own_history = process.store.writes & ~leader.store.writes
    return not has_own_history or process.store.index < leader.data.snapshot_index


def can_lead(process):
    voters = process.store.voters
    votes = {
        each.id
        for each in (process, *process.peers)
        if each.id in voters
        and each.store.position <= process.store.position
        and can_follow(each, process)
    }
    return process.id in voters and len(votes) > len(voters) // 2


def elect(processes):
    """Returns the leaders. A leader stays one for as long as it has a quorum."""
    before = [each for each in processes if each.leader is each]
    for process in processes:
        process.leader = None
    leaders = []
    for process in (*before, *processes):
        if process.leader is not None or not can_lead(process):
            continue
        if any(peer.leader for peer in process.peers):
            continue
        if process not in before:
            term = max(each.store.term for each in (process, *process.peers))
            process.data.store = process.store.next(term=term + 1)
        leaders.append(process)
        follow(process)
    return leaders


def follow(leader):
    """Its peers publish their names and client URLs, and get its store."""
    store = leader.store
    group = [each for each in (leader, *leader.peers) if each.id in store.members]
    group = [each for each in group if can_follow(each, leader)]
    for process in group:
        process.leader = leader
        if not process.store.index:  # it copies the database
            process.data.wrong_key = leader.data.wrong_key
        if process.store.index < leader.data.snapshot_index:
            process.data.snapshot_index = store.index
            process.data.first_index = store.index + 1
        if not process.is_ready:
            name, urls = process.options["name"], process.urls("advertise-client-urls")
            store = store.with_member(
                store.members[process.id]._replace(name=name, client_urls=urls)
            )
            process.is_ready = True
    oldest = min(each.line for each in group)
    if len(group) == len(store.members) and oldest > store.line:
        store = store.next(line=oldest)
    replicate(leader, store)


def replicate(leader, store):
    for process in (leader, *leader.peers):
        if process.leader is leader:
            process.data.store = store
            process.data.size = max(process.data.size, store.bytes_in_use)


def first_members(initial_cluster, token):
    urls = {}
    for name, _, url in (each.partition("=") for each in initial_cluster.split(",")):
        urls[name] = (*urls.get(name, ()), url)
    members = (Member(member_id(own, token), own, name) for name, own in urls.items())
    return {each.id: each for each in members}


def new_data(process, others, now):
    """What etcd does with an empty data directory."""
    options = process.options
    if "://" not in options["initial-cluster"]:
        raise StartFailed(f"URL scheme must be http or https: {options['initial-cluster']}")
    listed = first_members(options["initial-cluster"], options.get("initial-cluster-token", ""))
    own = next((each for each in listed.values() if each.name == options["name"]), None)
    if own is None:
        raise StartFailed("couldn't find local name in the initial cluster configuration")
    urls = [url for each in listed.values() if each is not own for url in each.peer_urls]
    peer = next((each for each in others if reaches(process, each, urls, now)), None)
    if options.get("initial-cluster-state") == "existing":
        return joined(own, listed, peer)
    if peer is not None and peer.store.members.get(own.id, own).client_urls:
        raise StartFailed(f"member {own.id:x} has already been bootstrapped")
    return Data(own.id, cluster_id(listed), Store(listed))


def joined(own, listed, peer):
    if peer is None:
        raise StartFailed(
            "cannot fetch cluster info from peer urls: could not retrieve cluster information"
        )
    members = peer.store.members
    if len(members) != len(listed):
        raise StartFailed("error validating peerURLs: member count is unequal")
    by_urls = {frozenset(each.peer_urls): each for each in members.values()}
    if by_urls.keys() != {frozenset(each.peer_urls) for each in listed.values()}:
        raise StartFailed("error validating peerURLs: unmatched member while checking PeerURLs")
    entry = by_urls[frozenset(own.peer_urls)]
    if entry.client_urls:  # the leader remembers how far its log went
        raise StartFailed(
            "panic: tocommit(9) is out of range [lastIndex(0)]. Was the raft log corrupted, truncated, or lost?"
        )
    return Data(entry.id, peer.data.cluster_id, Store(members, term=0, index=0, terms=()))
