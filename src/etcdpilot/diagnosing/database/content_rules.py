"""What `doctor --deep` shows: what fills the database, objects that Kubernetes cannot decode, and
whether a write works."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import CLUSTER, statuses_of
from etcdpilot.diagnosing.database.data_rules import quota_of
from etcdpilot.diagnosing.thresholds import QUOTA_NOTE
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.space import is_nearly_full
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.database_room import room_remedy, usage_text
from etcdpilot.model.reports.evidence import ClusterEvidence, active_alarms
from etcdpilot.model.sentences import printable
from etcdpilot.model.units import plural

if TYPE_CHECKING:
    from etcdpilot.model.reports.scanned_keys import Undecodable

WITH_COMMANDS = 10  # damaged keys; the others are only listed


def filling_prefixes(evidence: ClusterEvidence) -> Iterator[Finding]:
    if not isinstance(evidence.contents, Known):
        return
    sizes = [
        (status.db_size_in_use, quota)
        for name, status in statuses_of(evidence).items()
        if (quota := quota_of(name, status, evidence)) and quota > 0
    ]
    in_use, quota = max(sizes, key=lambda each: each[0] / each[1], default=(0, 1))
    if in_use < QUOTA_NOTE * quota:
        return
    contents, is_urgent = evidence.contents.value, is_nearly_full(in_use, quota)
    yield Finding(
        "DATA-013",
        Severity.WARNING if is_urgent else Severity.INFO,
        CLUSTER,
        f"Keys and their history take {in_use / quota:.0%} of the quota. {usage_text(contents, in_use)}",
        "At the quota, the cluster refuses writes. A defragmentation does not free this space.",
        room_remedy(evidence.contents, in_use, quota, evidence.wanted)
        if is_urgent
        else Remedy(
            "To see how fast it grows, and which prefixes are written most:", Command("top")
        ),
    )


def undecodable_objects(evidence: ClusterEvidence) -> Iterator[Finding]:
    if not isinstance(evidence.contents, Known):
        return
    contents = evidence.contents.value
    why = "kube-apiserver cannot read, change or delete such an object, and lists of its resource fail."
    for each in contents.undecodable[:WITH_COMMANDS]:
        key = printable(each.key)
        what = (
            f"Kubernetes cannot decode this value, written at revision {each.revision}: {each.why}."
        )
        yield Finding.error("DATA-014", key, what, why, repair_of(each))
    if others := contents.undecodable[WITH_COMMANDS:]:
        keys = ", ".join(printable(each.key) for each in others)
        unlisted = contents.undecodable_count - len(contents.undecodable)
        yield Finding.error(
            "DATA-014",
            CLUSTER,
            f"Kubernetes cannot decode {plural(len(others) + unlisted, 'more value')}: {keys}"
            + (f", and {unlisted} others." if unlisted else "."),
            why,
            Remedy(
                "Repair the keys above. Then get the commands for the next ones:",
                Command("doctor --deep"),
            ),
        )


def repair_of(damaged: Undecodable) -> Remedy:
    key = damaged.key
    name = re.sub(r"[^\w.-]+", "_", printable(key), flags=re.ASCII)[-100:].lstrip("_.-")
    if damaged.good_revision:
        lease = ["--lease", f"{damaged.lease % 2**64:x}"] if damaged.lease else []
        file = f"{name}.older"
        return Remedy(
            "etcd still has an older value that can be decoded. Write it back, before the next compaction:",
            Command("kv get {} --revision {} --raw > {}", key, damaged.good_revision, file),
            Command("kv put {} --if-revision {} {} < {}", key, damaged.revision, lease, file),
        )
    return Remedy(
        "etcd has no older value that can be decoded. Keep a copy of the damaged one, and delete the key:",
        Command("kv get {} --raw > {}", key, f"{name}.damaged"),
        Command("kv del {}", key),
        "Then create the object again, or take it from a backup. This also brings back missing keys that begin "
        "with its name:",
        Command("kv export {} --backup BACKUP > keys.jsonl", key),
        Command("kv import keys.jsonl --only-missing"),
    )


def failed_write(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report a failed test write, unless an alarm explains it."""
    write = evidence.write
    if write is not None and write.checked and not write.holds and not active_alarms(evidence):
        yield Finding.error(
            "DATA-015",
            CLUSTER,
            f"A test write failed: {str(write.why).rstrip('.')}.",
            "Members answer reads, but the writes of clients probably fail too.",
            Remedy(
                "If no other finding explains it, read the log of the leader. To repeat the test:",
                Command("doctor --deep"),
            ),
        )


RULES = (undecodable_objects, filling_prefixes, failed_write)
