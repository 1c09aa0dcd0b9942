"""Members that do not start. The log lines are those of real etcd 3.4 to 3.7, shortened."""

from __future__ import annotations

import json
from copy import replace
from typing import Any

from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.starts import (
    Damage,
    DataReport,
    ListedFile,
    MemberLocation,
    StartEvidence,
    StartFault,
)
from etcdpilot.model.state.installed import LogSource
from etcdpilot.observing.starts.log_endings import log_report
from tests.unit.doctor_evidence import NOW, REFUSED, cluster_evidence, dead, entry, with_signs

BEGINS = '{"level":"info","caller":"etcdmain/etcd.go:73","msg":"Running: ","args":["etcd"]}'
SERVES = '{"level":"info","msg":"ready to serve client requests"}'
STOPS = '{"level":"info","msg":"received signal; shutting down","signal":"terminated"}'
BAD_WAL = (Damage(StartFault.WAL, "its WAL is damaged"),)
BAD_DATABASE = (Damage(StartFault.DATABASE, "its database is damaged"),)


def fatal(error: str, message: str = "discovery failed") -> str:
    return json.dumps({"level": "fatal", "msg": message, "error": error}, separators=(",", ":"))


def seen(
    number: int, *lines: str, data: dict[str, Any] | None = None, **changes: Any
) -> StartEvidence:
    """A member that does not run. Its data is sound, unless `data` has other fields."""
    peers = ",".join(f"m{each}={entry(each).peer_urls[0]}" for each in (1, 2, 3))
    options = {"initial-advertise-peer-urls": entry(number).peer_urls[0], "initial-cluster": peers}
    asked = MemberLocation(
        f"m{number}",
        options,
        "/var/lib/etcd",
        LogSource("etcd"),
        f"h{number}",
        "etcd",
        "etcd.service",
    )
    sound = DataReport(True, (), str(number), "c1", voters=3, applied=9000, logged=9000)
    folder = ListedFile("/var/lib/etcd/member", 4096, 99, "etcd", 0o40700, 0.0)
    log, report = log_report((BEGINS, *lines)), replace(sound, **(data or {}))
    made = StartEvidence(asked, Known(log), Known(report), False, (folder,), 99, 10**10)
    return replace(made, **changes)


def one_down(start: StartEvidence, **changes: Any) -> ClusterEvidence:
    return cluster_evidence(dead(2), starts=(start,), **changes)


def all_down(*starts: StartEvidence, **changes: Any) -> ClusterEvidence:
    members = (MemberEvidence(f"m{n}", entry(n).client_urls[0], status=REFUSED) for n in (1, 2, 3))
    return with_signs(ClusterEvidence("c1", NOW, tuple(members), REFUSED, starts=starts, **changes))


EMPTY = {"has_wal": False, "member_id": "", "cluster_id": "", "voters": 0, "applied": 0}
OF_ROOT = ListedFile("/var/lib/etcd/member/snap/db", 1, 0, "root", 0o100600, 0.0)
MISMATCH = (
    '{"level":"warn","msg":"request sent was ignored by remote peer due to cluster ID mismatch"}'
)
LINES = {
    "CLU-031": '{"level":"warn","msg":"server error","error":"the member has been permanently removed from the cluster"}',
    "CLU-032": fatal("error validating peerURLs {ClusterID:1ac4}: member count is unequal"),
    "CLU-034": fatal("listen tcp 10.0.0.12:2380: bind: address already in use"),
    "CLU-035": "flag provided but not defined: -enable-v2",
    "CLU-036": fatal("tls: failed to find any PEM data in certificate input", "listener failed"),
    "CLU-037": "etcd.service: Failed at step EXEC spawning /usr/bin/etcd: No such file or directory",
    "CLU-038": "panic: something that no release has said yet",
    "DATA-001": "panic: tocommit(28) is out of range [lastIndex(0)]. Was the raft log corrupted, truncated, or lost?",
    "DATA-016": "panic: assertion failed: Page expected to be: 5, but self identifies as 0",
    "DATA-017": "2026-12-26 07:51:05.497219 C | etcdmain: walpb: crc mismatch",
    "DATA-019": fatal(
        "", "invalid downgrade; server version is lower than determined cluster version"
    ),
    "DATA-021": fatal("write /var/lib/etcd/member/snap/db: no space left on device"),
}
FAILED_STARTS = {
    **{
        f"a member ends with the line of {code}": (one_down(seen(2, line)), code, "m2")
        for code, line in LINES.items()
    },
    "a member has a file of root": (one_down(seen(2, files=(OF_ROOT,))), "DATA-020", "m2"),
    "a member has the data of another": (
        one_down(seen(2, data={"member_id": "3"})),
        "DATA-018",
        "m2",
    ),
    "a stopped member has no data": (one_down(seen(2, data=EMPTY)), "DATA-001", "m2"),
    "a member is refused by its peers": (all_down(seen(2, MISMATCH, runs=True)), "CLU-033", "m2"),
}
