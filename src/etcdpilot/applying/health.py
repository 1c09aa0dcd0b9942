"""Verifies that a cluster works, by using it.

Every voter must answer a linearizable read, one key is written and deleted, and all members must
hold the same data. The key has a lease, so that an interrupted check leaves nothing behind.
"""

from collections.abc import Sequence
from contextlib import suppress

from etcdpilot.etcd.call_errors import Denied
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.model.advice import Advice
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.etcd.comparison import Effort, HashOfPresentKeys, differences
from etcdpilot.model.knowledge import Known, Unknown, known_values
from etcdpilot.model.reports.evidence import MemberEvidence
from etcdpilot.model.reports.health_answers import Health, Proof, ProofOf
from etcdpilot.model.state.member_state import DoesNotRead, majority
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.observing.members.digests import AnsweringMember, digests_of
from etcdpilot.observing.members.leader_calls import try_leader_calls
from etcdpilot.observing.members.member_status import DECIDING_SECONDS, ELECTION_LOOKS, ask

PREFIX = "/etcdpilot/health/"
LEASE_SECONDS = 30
PROOF_SECONDS = 3.0
READ, WRITE = ProofOf.READ, "a write"
SAME_CLUSTER = "all members in the same cluster"


async def prove(
    connection: ClusterConnection,
    *,
    nonce: str,
    former: frozenset[str] = frozenset(),
    compare: bool = True,
) -> Health:
    """Make all checks, even if one fails.

    `former`: members that need not answer if they have left the cluster. `compare`: False if the
    caller has compared the data already.
    """
    for _ in range(ELECTION_LOOKS + 1):
        connection.without_quorum = False  # which would shorten the wait for an election
        observed = await ask(connection, DECIDING_SECONDS)
        waiting = sum(isinstance(each, DoesNotRead) for _, each in observed.statuses)
        if observed.answers or waiting < majority(len(observed.statuses)):
            break
    members = (
        {entry.name for entry in observed.members.value}
        if isinstance(observed.members, Known)
        else former
    )
    learners = {name for name, each in observed.answers.items() if each.is_learner}
    reads = [
        read_proof(name, observed)
        for name in connection.endpoints
        if name not in former - members or isinstance(observed.status(name), Known)
        if name not in learners  # they answer no linearizable read
    ]
    one = one_cluster(observed)
    if not any(proof.holds for proof in reads):
        return Health((*reads, Proof(WRITE, "", False, "no member answers reads")))
    write = await write_proof(connection, PREFIX + nonce)
    data = (await data_proof(connection, observed),) if compare else ()
    return Health((*reads, one, write, *data, alarm_proof(observed)))


def read_proof(name: str, observed: EtcdObservation) -> Proof:
    status = observed.status(name)
    if isinstance(status, Unknown):
        return Proof(READ, name, False, status.why)
    return Proof(READ, name, True)


def one_cluster(observed: EtcdObservation) -> Proof:
    """After a split in two clusters, every member is healthy; only the cluster IDs differ."""
    ids = {status.cluster_id for status in observed.answers.values()}
    leaders = {status.leader for status in observed.answers.values()}
    if len(ids) > 1:
        why = f"the endpoints belong to {len(ids)} different clusters"
        return Proof(SAME_CLUSTER, "", False, why)
    if len(leaders - {0}) > 1:
        return Proof(SAME_CLUSTER, "", False, "the members have different leaders")
    return Proof(SAME_CLUSTER, "", True)


def alarm_proof(observed: EtcdObservation) -> Proof:
    raised = ", ".join(f"{alarm.type.value} of {alarm.member_id:x}" for alarm in observed.alarms)
    return Proof("no alarm", "", not raised, raised)


async def write_proof(connection: ClusterConnection, key: str) -> Proof:
    client = connection.client()
    try:
        lease = await client.leases.grant(LEASE_SECONDS, timeout=PROOF_SECONDS)
        await client.kv.put(key, "proof", lease=lease.id, timeout=PROOF_SECONDS)
        deleted = await client.kv.delete(key, timeout=PROOF_SECONDS)
        await client.leases.revoke(lease.id, timeout=PROOF_SECONDS)
    except ClusterFailed as error:
        return Proof(WRITE, "", False, why_failed(error), checked=not isinstance(error, Denied))
    if deleted.deleted != 1:
        return Proof(WRITE, "", False, "the new key was already deleted")
    return Proof(WRITE, "", True)


async def renewal_proofs(
    connection: ClusterConnection, members: Sequence[MemberEvidence]
) -> tuple[Proof, ...]:
    """Grant a lease, and renew it at each voter. Without one, ask each for a time to live."""
    client = connection.client()
    try:
        lease = await client.leases.grant(LEASE_SECONDS, timeout=PROOF_SECONDS)
    except ClusterFailed as error:
        failed = [
            x for x in await try_leader_calls(connection, members) if x.checked and not x.holds
        ]
        return (
            *failed,
            Proof(ProofOf.RENEWAL, "the members", False, why_failed(error), checked=False),
        )

    async def renew(member: CoreClient, seconds: float) -> None:
        await member.leases.renew_once(lease.id, timeout=seconds)

    proofs = await try_leader_calls(connection, members, renew)
    with suppress(ClusterFailed):  # it then expires
        await client.leases.revoke(lease.id, timeout=PROOF_SECONDS)
    return proofs


def why_failed(error: ClusterFailed) -> Advice:
    """In one line. A user without the permission learns what is missing."""
    return (
        f"not checked. {error.what} " + error.advice
        if isinstance(error, Denied)
        else error.why or error.what
    )


def is_shared(name: str, connection: ClusterConnection) -> bool:
    """Whether it is a load balancer or a proxy: those are called by their URL."""
    endpoint = connection.endpoints[name]
    return endpoint.is_entrance and name == str(endpoint)


async def data_proof(connection: ClusterConnection, observed: EtcdObservation) -> Proof:
    members = {
        name: AnsweringMember(connection.client_of(name), status)
        for name, status in observed.answers.items()
        if not is_shared(name, connection)
    }
    if len(members) <= 1:
        return Proof(ProofOf.SAME_DATA, "", True)
    is_corrupt = any(alarm.type is AlarmType.CORRUPT for alarm in observed.alarms)
    digests = await digests_of(members, Effort.COMPLETE, writes_are_refused=is_corrupt)
    known = known_values(digests.items())
    for difference in differences(known):
        return Proof(ProofOf.SAME_DATA, "", False, f"{difference.culprits}; {difference.text}")
    for name, each in digests.items():
        if isinstance(each, Unknown):
            why = f"not checked. {name}: {each.why}." + (" " + each.remedy if each.remedy else "")
            return Proof(ProofOf.SAME_DATA, "", False, why, checked=False)
    if any(isinstance(each, HashOfPresentKeys) for each in known.values()):
        return Proof(
            ProofOf.SAME_DATA, "", True, "all present keys were compared, but no old revisions"
        )
    return Proof(ProofOf.SAME_DATA, "", True)
