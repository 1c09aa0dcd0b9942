"""What fills a database, and what it takes to make room in it."""

from __future__ import annotations

import math
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.etcd.space import MIB, NEARLY_FULL, QUOTA_OPTION, is_nearly_full
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.sentences import printable
from etcdpilot.model.units import plural, size

if TYPE_CHECKING:
    from etcdpilot.libs.prefixes import PrefixSize
    from etcdpilot.model.reports.scanned_keys import Contents
    from etcdpilot.model.spec.cluster_spec import ClusterSpec

NAMED_PREFIXES, NAMED_SHARE = 5, 0.02
MUCH_HISTORY = 0.15  # of the bytes in use; less may be an error of the estimate
EVENTS = b"/registry/events/"
COMPACT_ALL = Command("recover nospace --keep-history 0")
DELETE_HISTORY = Remedy(
    "Delete the whole history. A backup is taken first, and watchers that are behind must start again:",
    COMPACT_ALL,
)


def usage_text(contents: Contents, in_use: int) -> str:
    live = min(contents.live_bytes, in_use)
    text = f"Present keys take about {size(live)}"
    if has_much_history(contents, in_use):
        text += f", old revisions and deleted keys about {size(in_use - live)}"
    largest = [
        prefix_text(each)
        for each in contents.prefixes[:NAMED_PREFIXES]
        if each.record_bytes >= NAMED_SHARE * in_use
    ]
    return f"{text}. The largest: {'; '.join(largest)}." if largest else f"{text}."


def prefix_name(found: PrefixSize) -> str:
    name = printable(found.prefix)
    return f"other keys below {name}" if found.is_rest and name else name or "other keys"


def prefix_text(found: PrefixSize) -> str:
    keys = "this key" if found.is_key else plural(found.keys, "key")
    old = found.records - found.keys
    history = f" and {plural(old, 'old revision')}" if old else ""
    return f"{prefix_name(found)} {size(found.record_bytes)} in {keys}{history}"


def has_much_history(contents: Contents, in_use: int) -> bool:
    return in_use - contents.live_bytes >= MUCH_HISTORY * in_use


def room_remedy(
    contents: Known[Contents] | Unknown, in_use: int, quota: int, wanted: ClusterSpec | None
) -> Remedy:
    """Say what it takes until the database is no longer nearly full, safest way first."""
    if isinstance(contents, Unknown):
        return Remedy(
            DELETE_HISTORY,
            "If that is not enough, delete keys. To see which take the space, as a user who may read all keys:",
            Command("kv ls --sizes"),
        )
    has_history = has_much_history(contents.value, in_use)
    needed = contents.value.live_bytes if has_history else in_use
    if not is_nearly_full(needed, quota):
        return Remedy(
            DELETE_HISTORY,
            "To keep the history short, write less often, or compact sooner: `auto-compaction-retention` of etcd, or "
            "`--etcd-compaction-interval` of kube-apiserver.",
        )
    return Remedy(quota_remedy(in_use, wanted), way_to_fewer_keys(contents.value, needed, quota))


def way_to_fewer_keys(contents: Contents, needed: int, quota: int) -> Remedy:
    return Remedy(
        f"Or delete at least {size(needed - NEARLY_FULL * quota)} of keys; etcd accepts deletes even if it is full.",
        what_to_delete(contents),
        "Then free their space:",
        COMPACT_ALL,
    )


def roomy_quota(in_use: int) -> int:
    """Return a quota with room to grow, in MiB."""
    return math.ceil(1.5 * in_use / MIB)


def quota_edits(in_use: int, wanted: ClusterSpec | None) -> tuple[SpecEdit, ...]:
    """Raise the quota if the cluster file sets it. That is a guess: it takes disk and memory."""
    if wanted is None or not wanted.has_hosts or wanted.abilities.follows_manager:
        return ()
    edit = SpecEdit(f"etcd.options.{QUOTA_OPTION}", f"{roomy_quota(in_use)}MiB", is_guess=True)
    if len({member.quota for member in wanted.members}) <= 1:
        return (edit,)
    own = replace(edit, key=f"options.{QUOTA_OPTION}")
    return tuple(replace(own, member=member.name) for member in wanted.members)


def quota_remedy(in_use: int, wanted: ClusterSpec | None) -> Remedy:
    if edits := quota_edits(in_use, wanted):
        return Remedy("To keep all keys, raise the quota.", *edits, Command("apply"))
    option = f"{QUOTA_OPTION}={roomy_quota(in_use) * MIB}"
    return Remedy(instruct(f"To keep all keys, restart each member with `{option}`.", Act.RESTART))


def what_to_delete(contents: Contents) -> Remedy:
    """Only for the events of Kubernetes is it known that nothing depends on them."""
    largest = max(contents.prefixes, key=lambda each: each.live_bytes, default=None)
    prefix = largest.prefix if largest else b""
    if prefix.startswith(EVENTS):
        events = sum(
            each.live_bytes for each in contents.prefixes if each.prefix.startswith(EVENTS)
        )
        return Remedy(
            f"Kubernetes works without its events, which take about {size(events)}:",
            Command("kv del {} --prefix", EVENTS.decode()),
        )
    return Remedy(
        "Look at the largest prefix, and delete what is not needed:",
        Command("kv ls {} --depth 1", [prefix] if prefix else []),
        Command("kv del PREFIX --prefix"),
    )
