"""Says what fills a database, for `kv ls --sizes` and the dashboard."""

from etcdpilot.console.text import printable
from etcdpilot.libs.prefixes import PrefixSize
from etcdpilot.model.reports.database_room import prefix_name
from etcdpilot.model.reports.scanned_keys import Contents
from etcdpilot.model.units import size

PREFIX_COLUMNS = ("Prefix", "Share", "Keys", "Old revisions", "On disk, with history")
MOST_PREFIXES = 30


def percent(share: float) -> str:
    return "<1 %" if 0 < share < 0.01 else f"{share * 100:.0f} %"


def prefix_rows(contents: Contents) -> list[tuple[str, ...]]:
    total = sum(each.record_bytes for each in contents.prefixes)
    return [
        (
            prefix_name(each),
            percent(each.record_bytes / total),
            f"{each.keys:,}",
            f"{each.records - each.keys:,}",
            f"≈ {size(each.record_bytes)}",
        )
        for each in contents.prefixes[:MOST_PREFIXES]
    ]


def prefix_document(prefix: PrefixSize) -> dict[str, object]:
    return {
        "prefix": printable(prefix.prefix),
        "keys": prefix.keys,
        "size": prefix.live_bytes,
        "size_with_history": prefix.record_bytes,
        "is_rest": prefix.is_rest,
    }
