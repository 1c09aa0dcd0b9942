"""Maintenance of a member, and of the cluster as a whole.

Status, defragmentation, hashes and snapshots concern the member that answers: choose it with
`client.at(endpoint)`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api import responses
from etcdpilot.etcd.transport import methods
from etcdpilot.etcd.transport.calls import Part
from etcdpilot.model.etcd.answers import Alarm, AlarmType, HashOfKeys, Header, MemberStatus

if TYPE_CHECKING:
    from etcdpilot.etcd.api.snapshot_stream import SnapshotStream

ALARM_TYPES = {
    AlarmType.NOSPACE: pb.AlarmMember.NOSPACE,
    AlarmType.CORRUPT: pb.AlarmMember.CORRUPT,
}
# Defragmentation stops the member while it copies its database: 2 GB may take a minute on a slow
# disk.
DEFRAGMENT_SECONDS = 300.0


class Maintenance(Part):
    async def status(self, *, timeout: float | None = None) -> MemberStatus:
        """The state of the member that answers. Also works without quorum."""
        return responses.status(
            await self._calls.unary(methods.STATUS, pb.StatusRequest(), timeout)
        )

    async def alarms(self, *, timeout: float | None = None) -> tuple[Alarm, ...]:
        """The alarms of the whole cluster; needs quorum."""
        request = pb.AlarmRequest(action=pb.AlarmRequest.GET)
        return responses.alarms(await self._calls.unary(methods.ALARM_LIST, request, timeout))

    async def activate_alarm(
        self, alarm: Alarm, *, timeout: float | None = None
    ) -> tuple[Alarm, ...]:
        return await self._alarm(pb.AlarmRequest.ACTIVATE, alarm.member_id, alarm.type, timeout)

    async def disarm(
        self, member_id: int = 0, alarm: AlarmType | None = None, *, timeout: float | None = None
    ) -> tuple[Alarm, ...]:
        """Disarm the alarms of this member (0: of all members) and of this type (None: of all
        types). Returns the alarms that were disarmed.

        Each alarm needs its own request: for etcd, the ID 0 and the type NONE match no alarm.
        """
        raised = await self.alarms(timeout=timeout)
        chosen = [
            one for one in raised if member_id in (0, one.member_id) and alarm in (None, one.type)
        ]
        for one in chosen:
            await self._alarm(pb.AlarmRequest.DEACTIVATE, one.member_id, one.type, timeout)
        return tuple(chosen)

    async def _alarm(
        self,
        action: pb.AlarmRequest.Action,
        member_id: int,
        alarm: AlarmType,
        timeout: float | None,
    ) -> tuple[Alarm, ...]:
        request = pb.AlarmRequest(action=action, member_id=member_id, alarm=ALARM_TYPES[alarm])
        return responses.alarms(await self._calls.unary(methods.ALARM, request, timeout))

    async def defragment(self, *, timeout: float = DEFRAGMENT_SECONDS) -> None:
        """Return free space in the member's database to its disk. The member does not answer
        meanwhile."""
        await self._calls.unary(methods.DEFRAGMENT, pb.DefragmentRequest(), timeout)

    async def hash(self, *, timeout: float | None = None) -> int:
        """CRC-32C over the member's whole database. Members can only be compared while nothing is
        written."""
        return int((await self._calls.unary(methods.HASH, pb.HashRequest(), timeout)).hash)

    async def hash_of_keys(self, revision: int = 0, *, timeout: float | None = None) -> HashOfKeys:
        """CRC-32C over the member's keys up to a revision (0: its present one)."""
        answer = await self._calls.unary(
            methods.HASH_KV, pb.HashKVRequest(revision=revision), timeout
        )
        hashed_at = answer.hash_revision or revision or answer.header.revision
        return HashOfKeys(
            responses.header(answer.header), answer.hash, hashed_at, answer.compact_revision
        )

    def snapshot(self) -> SnapshotStream:
        """The member's database in chunks of bytes; see SnapshotStream."""
        from etcdpilot.etcd.api.snapshot_stream import SnapshotStream

        return SnapshotStream(self._calls)

    async def move_leader(self, member_id: int, *, timeout: float | None = None) -> Header:
        """Transfer leadership to this member. Only the present leader accepts this call."""
        answer = await self._calls.unary(
            methods.MOVE_LEADER, pb.MoveLeaderRequest(target_id=member_id), timeout
        )
        return responses.header(answer.header)

    async def validate_downgrade(self, version: str, *, timeout: float | None = None) -> str:
        """Check whether the cluster can be downgraded to `version`, such as `3.5`. Returns the
        present cluster version. Raises Rejected if it cannot."""
        request = pb.DowngradeRequest(action=pb.DowngradeRequest.VALIDATE, version=version)
        return str((await self._calls.unary(methods.DOWNGRADE_VALIDATE, request, timeout)).version)

    async def enable_downgrade(self, version: str, *, timeout: float | None = None) -> str:
        request = pb.DowngradeRequest(action=pb.DowngradeRequest.ENABLE, version=version)
        return str((await self._calls.unary(methods.DOWNGRADE, request, timeout)).version)

    async def cancel_downgrade(self, *, timeout: float | None = None) -> str:
        request = pb.DowngradeRequest(action=pb.DowngradeRequest.CANCEL)
        return str((await self._calls.unary(methods.DOWNGRADE, request, timeout)).version)
