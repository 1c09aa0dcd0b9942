"""The gRPC methods of etcd 3.4 to 3.7: their messages, and whether a call may be repeated."""

from __future__ import annotations

from copy import replace
from enum import Enum

from google.protobuf.message import Message
from msgspec import Struct

from etcdpilot.etcd import etcd_pb2 as pb


class CallKind(Enum):
    """The shapes of a gRPC call that etcd uses."""

    UNARY = "unary"
    ANSWER_STREAM = "answers stream"
    BOTH_STREAM = "both stream"


class RpcMethod[Request: Message, Answer: Message](Struct, frozen=True):
    """One call.

    `repeatable`: carrying it out twice has the same effect as once, so it may go to the next
    endpoint even if the outcome of the first attempt is unknown. (kv.py recognizes transactions
    that only read.) `needs_leader`: a member without a leader refuses the call at once and does
    nothing. Otherwise the call would wait for its time limit."""

    name: str
    request: type[Request]
    answer: type[Answer]
    repeatable: bool = False
    needs_leader: bool = True
    kind: CallKind = CallKind.UNARY

    @property
    def path(self) -> str:
        """The HTTP path: `/etcdserverpb.KV/Put` for `KV/Put`."""
        return f"/etcdserverpb.{self.name}"


RANGE = RpcMethod("KV/Range", pb.RangeRequest, pb.RangeResponse, repeatable=True)
RANGE_LOCAL = replace(RANGE, needs_leader=False)
PUT = RpcMethod("KV/Put", pb.PutRequest, pb.PutResponse)
DELETE_RANGE = RpcMethod("KV/DeleteRange", pb.DeleteRangeRequest, pb.DeleteRangeResponse)
TXN = RpcMethod("KV/Txn", pb.TxnRequest, pb.TxnResponse)
TXN_OF_READS = replace(TXN, repeatable=True)
COMPACT = RpcMethod("KV/Compact", pb.CompactionRequest, pb.CompactionResponse)

WATCH = RpcMethod(
    "Watch/Watch", pb.WatchRequest, pb.WatchResponse, repeatable=True, kind=CallKind.BOTH_STREAM
)
WATCH_LOCAL = replace(WATCH, needs_leader=False)

LEASE_GRANT = RpcMethod("Lease/LeaseGrant", pb.LeaseGrantRequest, pb.LeaseGrantResponse)
LEASE_REVOKE = RpcMethod("Lease/LeaseRevoke", pb.LeaseRevokeRequest, pb.LeaseRevokeResponse)
LEASE_KEEP_ALIVE = RpcMethod(
    "Lease/LeaseKeepAlive",
    pb.LeaseKeepAliveRequest,
    pb.LeaseKeepAliveResponse,
    repeatable=True,
    kind=CallKind.BOTH_STREAM,
)
LEASE_TIME_TO_LIVE = RpcMethod(
    "Lease/LeaseTimeToLive", pb.LeaseTimeToLiveRequest, pb.LeaseTimeToLiveResponse, repeatable=True
)
LEASE_LEASES = RpcMethod(
    "Lease/LeaseLeases", pb.LeaseLeasesRequest, pb.LeaseLeasesResponse, repeatable=True
)

MEMBER_LIST = RpcMethod(
    "Cluster/MemberList", pb.MemberListRequest, pb.MemberListResponse, repeatable=True
)
MEMBER_LIST_LOCAL = replace(MEMBER_LIST, needs_leader=False)
MEMBER_ADD = RpcMethod("Cluster/MemberAdd", pb.MemberAddRequest, pb.MemberAddResponse)
MEMBER_REMOVE = RpcMethod("Cluster/MemberRemove", pb.MemberRemoveRequest, pb.MemberRemoveResponse)
MEMBER_UPDATE = RpcMethod("Cluster/MemberUpdate", pb.MemberUpdateRequest, pb.MemberUpdateResponse)
MEMBER_PROMOTE = RpcMethod(
    "Cluster/MemberPromote", pb.MemberPromoteRequest, pb.MemberPromoteResponse
)

ALARM = RpcMethod("Maintenance/Alarm", pb.AlarmRequest, pb.AlarmResponse)
ALARM_LIST = replace(ALARM, repeatable=True)
STATUS = RpcMethod(
    "Maintenance/Status", pb.StatusRequest, pb.StatusResponse, repeatable=True, needs_leader=False
)
DEFRAGMENT = RpcMethod(
    "Maintenance/Defragment", pb.DefragmentRequest, pb.DefragmentResponse, needs_leader=False
)
HASH = RpcMethod(
    "Maintenance/Hash", pb.HashRequest, pb.HashResponse, repeatable=True, needs_leader=False
)
HASH_KV = RpcMethod(
    "Maintenance/HashKV", pb.HashKVRequest, pb.HashKVResponse, repeatable=True, needs_leader=False
)
SNAPSHOT = RpcMethod(
    "Maintenance/Snapshot",
    pb.SnapshotRequest,
    pb.SnapshotResponse,
    repeatable=True,
    needs_leader=False,
    kind=CallKind.ANSWER_STREAM,
)
MOVE_LEADER = RpcMethod("Maintenance/MoveLeader", pb.MoveLeaderRequest, pb.MoveLeaderResponse)
DOWNGRADE = RpcMethod("Maintenance/Downgrade", pb.DowngradeRequest, pb.DowngradeResponse)
DOWNGRADE_VALIDATE = replace(DOWNGRADE, repeatable=True)

AUTH_ENABLE = RpcMethod("Auth/AuthEnable", pb.AuthEnableRequest, pb.AuthEnableResponse)
AUTH_DISABLE = RpcMethod("Auth/AuthDisable", pb.AuthDisableRequest, pb.AuthDisableResponse)
AUTH_STATUS = RpcMethod(
    "Auth/AuthStatus", pb.AuthStatusRequest, pb.AuthStatusResponse, repeatable=True
)
AUTHENTICATE = RpcMethod(
    "Auth/Authenticate", pb.AuthenticateRequest, pb.AuthenticateResponse, repeatable=True
)
USER_ADD = RpcMethod("Auth/UserAdd", pb.UserAddRequest, pb.UserAddResponse)
USER_GET = RpcMethod("Auth/UserGet", pb.UserGetRequest, pb.UserGetResponse, repeatable=True)
USER_LIST = RpcMethod("Auth/UserList", pb.UserListRequest, pb.UserListResponse, repeatable=True)
USER_DELETE = RpcMethod("Auth/UserDelete", pb.UserDeleteRequest, pb.UserDeleteResponse)
USER_CHANGE_PASSWORD = RpcMethod(
    "Auth/UserChangePassword", pb.UserChangePasswordRequest, pb.UserChangePasswordResponse
)
USER_GRANT_ROLE = RpcMethod("Auth/UserGrantRole", pb.UserGrantRoleRequest, pb.UserGrantRoleResponse)
USER_REVOKE_ROLE = RpcMethod(
    "Auth/UserRevokeRole", pb.UserRevokeRoleRequest, pb.UserRevokeRoleResponse
)
ROLE_ADD = RpcMethod("Auth/RoleAdd", pb.RoleAddRequest, pb.RoleAddResponse)
ROLE_GET = RpcMethod("Auth/RoleGet", pb.RoleGetRequest, pb.RoleGetResponse, repeatable=True)
ROLE_LIST = RpcMethod("Auth/RoleList", pb.RoleListRequest, pb.RoleListResponse, repeatable=True)
ROLE_DELETE = RpcMethod("Auth/RoleDelete", pb.RoleDeleteRequest, pb.RoleDeleteResponse)
ROLE_GRANT_PERMISSION = RpcMethod(
    "Auth/RoleGrantPermission", pb.RoleGrantPermissionRequest, pb.RoleGrantPermissionResponse
)
ROLE_REVOKE_PERMISSION = RpcMethod(
    "Auth/RoleRevokePermission", pb.RoleRevokePermissionRequest, pb.RoleRevokePermissionResponse
)
