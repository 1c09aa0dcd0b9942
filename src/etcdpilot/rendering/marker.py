"""`etcdpilot.json` on every host: the identity of its cluster, for all state directories.

The guard relies on three rules:

- `member_ids` contains a member only after it was running. From then on it does not start without
  its data.
- `last_index` comes from the names of WAL and snapshot files (`DataObservation.last_index`). It is
  not raft's index.
- `peer_endpoints` has only members of this very cluster. So it never asks one that a restore has
  left out.

The record of the last run (`last_index`, `last_run`) is written when a member starts. It is not
part of plans.
"""

import json
import re
from copy import replace
from typing import Any

from etcdpilot.libs.varint import varint
from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.member_refs import plain_name, read_member
from etcdpilot.model.spec.cluster_spec import PLAIN_NAME, ClusterSpec, MemberSpec
from etcdpilot.model.state.observation import Marker
from etcdpilot.model.state.recorded_state import LastRun

ABOUT = (
    "Written by etcdpilot. It tells the guard of this member whose data it must find. Not secret."
)
HEX = re.compile(r"[0-9a-f]*")


def controller_path(cluster: str) -> str:
    """The note on a host about the machine that manages its cluster. `hosts/lock_on_host.py` writes
    it when another one has taken over."""
    return f"/var/lib/etcdpilot/{cluster}.controller"


def generation_path(wanted: ClusterSpec, member: MemberSpec) -> str:
    """The record on a host of the last change of its cluster."""
    if wanted.abilities.installs_as_root:
        return f"/var/lib/etcdpilot/{wanted.name}.generation"
    return f"{member.paths.config}/generation.json"


def marker_text(marker: Marker) -> str:
    """One key in each line, because a shell script reads it, too."""
    fields: dict[str, Any] = {
        "about": ABOUT,
        "cluster": marker.cluster,
        "member": marker.member,
        "cluster_id": marker.cluster_id,
        "member_ids": dict(sorted(marker.member_ids)),
        "token_hash": marker.token_hash,
        "last_index": marker.last_index,
        "wal_identity": wal_identity(marker),
    }
    if marker.peer_endpoints:
        fields["peer_endpoints"] = " ".join(marker.peer_endpoints)
    if marker.last_run is not None:
        fields["last_run"] = to_json(marker.last_run)
    return json.dumps(fields, indent=2) + "\n"


def read_marker(text: str) -> Marker:
    """ValueError if it is not valid. The host is not trusted, and messages contain these names in
    commands."""
    try:
        fields = json.loads(text)
        return Marker(
            cluster=name_in(fields["cluster"]),
            member=name_in(fields["member"]),
            cluster_id=matched(HEX, fields["cluster_id"]),
            member_ids=tuple(
                sorted(
                    (name_in(name), matched(HEX, member))
                    for name, member in fields["member_ids"].items()
                )
            ),
            token_hash=str(fields["token_hash"]),
            last_index=int(fields["last_index"]),
            last_run=from_json(LastRun, fields["last_run"]) if "last_run" in fields else None,
            peer_endpoints=tuple(fields.get("peer_endpoints", "").split()),
        )
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise ValueError("it is not an etcdpilot.json that etcdpilot wrote") from error


def name_in(text: str) -> str:
    member = read_member(text)
    matched(PLAIN_NAME, plain_name(member))
    return member


def matched(pattern: re.Pattern[str], text: str) -> str:
    if not pattern.fullmatch(text):
        raise ValueError(f"{text!r} is not what etcdpilot writes")
    return text


def with_last_run(text: str, run: LastRun | None) -> str:
    """The marker with this record. `last_index` is only valid for the same member: otherwise the
    guard would keep its replacement from starting. ValueError if `text` is not a marker."""
    marker = read_marker(text)
    own = dict(marker.member_ids).get(marker.member, "")
    index = run.last_index if run is not None and own and run.member_id == own else 0
    return marker_text(replace(marker, last_run=run, last_index=index))


def is_marker(text: str) -> bool:
    return text.startswith('{\n  "about": ' + json.dumps(ABOUT))


def without_last_run(text: str) -> str:
    """The text that a plan compares. Other texts are returned unchanged."""
    try:
        return with_last_run(text, None)
    except ValueError:
        return text


def wal_identity(marker: Marker) -> str:
    """Bytes that are near the beginning of every WAL file of this member, in hex. Empty before the
    first start.

    Each WAL file begins with a checksum and a metadata record. This has two varint fields: the
    member's ID and the cluster's ID (etcd, `api/etcdserverpb` Metadata). The guard searches for
    these bytes, so it need not decode the file.
    """
    if not marker.cluster_id:
        return ""
    cluster = bytes((0x10, *varint(int(marker.cluster_id, 16))))
    own = dict(marker.member_ids).get(marker.member, "")
    return ((bytes((0x08, *varint(int(own, 16)))) if own else b"") + cluster).hex()
