"""The members of a cluster and its version, as the entries of a WAL change them."""

import json
import re
from typing import Any

from etcdpilot.libs.etcd_messages import Parsed
from etcdpilot.libs.replay.auth_requests import Buckets

MEMBERS, REMOVED, CLUSTER = b"members", b"members_removed", b"cluster"
CLUSTER_VERSION = b"clusterVersion"
ADD, REMOVE, UPDATE, ADD_LEARNER = 0, 1, 2, 3
# Before 3.6, members publish their names and the cluster's version as v2 keys.
ATTRIBUTES_PATH, VERSION_PATH = re.compile(rb"/0/members/([0-9a-f]+)/attributes"), b"/0/version"


class MemberTables:
    """Works on the buckets themselves. ValueError if a request has JSON that etcd does not
    write."""

    def __init__(self, buckets: Buckets) -> None:
        self._members, self._removed, self._cluster = (
            buckets.setdefault(name, {}) for name in (MEMBERS, REMOVED, CLUSTER)
        )

    def __len__(self) -> int:
        return len(self._members)

    @property
    def line(self) -> tuple[int, ...]:
        """The cluster's version, such as (3, 5); empty before it is known."""
        return tuple(map(int, re.findall(rb"\d+", self._cluster.get(CLUSTER_VERSION, b""))[:2]))

    def conf_state(self) -> bytes:
        """The voters and learners, as etcd stores them for raft."""
        state: dict[str, Any] = {}
        for name in sorted(self._members, key=lambda each: int(each, 16)):
            is_learner = json.loads(self._members[name]).get("isLearner")
            state.setdefault("learners" if is_learner else "voters", []).append(int(name, 16))
        return as_json(state | {"auto_leave": False})

    def change(self, change: Parsed) -> None:
        name = b"%x" % change.member
        if name in self._removed:
            return
        if change.kind == REMOVE:
            if self._members.pop(name, None):
                self._removed[name] = b"removed"
            return
        member = object_in(change.context)
        others = [json.loads(each) for key, each in self._members.items() if key != name]
        taken = {url for each in others for url in each.get("peerURLs") or ()}
        if member.pop("isPromote", False):
            self._update(name, isLearner=None)
        elif taken.intersection(member.get("peerURLs") or ()):
            return
        elif change.kind == UPDATE:
            self._update(name, peerURLs=member.get("peerURLs"))
        elif change.kind in (ADD, ADD_LEARNER):
            self._members.setdefault(name, as_json(member))

    def set_attributes(self, request: Parsed) -> None:
        urls = [each.decode() for each in request.attributes.client_urls]
        self._update(b"%x" % request.member, name=request.attributes.name.decode(), clientURLs=urls)

    def set_version(self, version: bytes) -> None:
        self._cluster[CLUSTER_VERSION] = version

    def set_downgrade(self, request: Parsed) -> None:
        target = request.version.decode() if request.enabled else ""
        self._cluster[b"downgrade"] = as_json(
            {"target-version": target, "enabled": request.enabled}
        )

    def put_v2(self, path: bytes, value: bytes) -> None:
        if path == VERSION_PATH:
            self.set_version(value)
        elif found := ATTRIBUTES_PATH.fullmatch(path):
            self._update(found[1], **object_in(value))

    def _update(self, member_id: bytes, /, **fields: object) -> None:
        if member_id in self._members:
            member = json.loads(self._members[member_id]) | fields
            self._members[member_id] = as_json({k: v for k, v in member.items() if v is not None})


def object_in(text: bytes) -> dict[str, Any]:
    found = json.loads(text)
    if not isinstance(found, dict):
        raise ValueError("a JSON object was expected")
    return found


def as_json(document: object) -> bytes:
    return json.dumps(document, separators=(",", ":")).encode()
