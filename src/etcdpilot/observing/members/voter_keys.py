"""Asks who the voters are, and gets a digest of all keys of each."""

from collections.abc import Collection, Mapping
from copy import replace
from pathlib import Path

from msgspec import Struct

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.etcd.comparison import ALONE, Digests, Effort, outliers_in
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.plans.agreement import SILENT, Voters
from etcdpilot.model.spec.cluster_spec import Roster
from etcdpilot.observing.members.digests import AnsweringMember, digests_of
from etcdpilot.observing.members.member_status import DECIDING_SECONDS, ask


class AskedMembers(Struct, frozen=True):
    """Holds the voters, and the way to each listed member that has answered, also to learners."""

    voters: Voters
    members: Mapping[str, AnsweringMember]
    is_corrupt: bool  # the alarm CORRUPT is raised

    def with_snapshot(self, name: str, file: Path) -> AskedMembers:
        """Note a snapshot that this member has sent since its answer, so that it is read."""
        if name not in self.members:
            return self
        member = replace(self.members[name], snapshot=file)
        return replace(self, members={**self.members, name: member})

    async def digests(self) -> Digests:
        """Compare all keys of the voters that answer, and of the learner if `voters` names it.

        If only voters differ that leave, the others are compared again without them: all are
        compared at the lowest of their revisions, which may be long ago.
        """
        digests = await self.digests_without(())
        outliers = outliers_in(digests, {self.voters.learner})
        if outliers and not self.voters.difference(digests):
            return await self.digests_without(outliers)
        return digests

    async def digests_without(self, left_out: Collection[str]) -> Digests:
        """Read the digests of these members once, except those of the voters that are left out."""
        learner = self.voters.learner
        names = [learner] if learner else []  # first, because it may refuse to send a snapshot
        names += sorted(self.voters.answering.difference(left_out))
        answering = {name: self.members[name] for name in names if name in self.members}
        digests: Digests = dict.fromkeys(names, SILENT)
        if len(answering) < 2:
            return digests | dict.fromkeys(answering, ALONE)
        return digests | await digests_of(
            answering, Effort.COMPLETE, writes_are_refused=self.is_corrupt, reads_keys=bool(learner)
        )


async def ask_members(
    connection: ClusterConnection, roster: Roster, without: Collection[str] = ()
) -> AskedMembers:
    """Ask for the member list and each member's status. Raise ClusterFailed without the list.

    The members in `without` are left out. A member is known by its ID, because another one may
    answer at its address.
    """
    observed = await ask(connection, DECIDING_SECONDS)
    if isinstance(observed.members, Unknown):
        raise ClusterFailed(
            "The keys of the members could not be compared.",
            why=f"There is no member list: {observed.members.why}.",
            remedy="Run the same command again when the cluster has a quorum.",
        )
    by_id = {}
    for name, status in observed.answers.items():
        if name in connection.endpoints:
            client = connection.client().at(connection.endpoints[name])
            by_id[status.member_id] = AnsweringMember(client, status)

    entries = {roster.name_of(entry): entry for entry in observed.members.value}
    entries = {name: entry for name, entry in entries.items() if name not in without}
    members = {name: by_id[entry.id] for name, entry in entries.items() if entry.id in by_id}
    voters = frozenset(name for name, entry in entries.items() if not entry.is_learner)
    answering = voters.intersection(members)
    followed = {members[name].status.leader for name in answering}
    leader = next((name for name, entry in entries.items() if entry.id in followed), "")
    is_corrupt = any(alarm.type is AlarmType.CORRUPT for alarm in observed.alarms)
    return AskedMembers(Voters(answering, voters - answering, leader=leader), members, is_corrupt)
