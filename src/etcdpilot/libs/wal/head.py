"""Reads from a WAL to which member and cluster it belongs, and whether it has entries: a member
that is killed during its first start leaves a log without any.

The data of the metadata record are the IDs of the member (1) and the cluster (2).
"""

from etcdpilot.libs.wal.frames import CHECKSUM, METADATA, SNAPSHOT, numbers_and_texts, records

HEAD = 256  # enough bytes of a file: those before the first entry are about 80
BEFORE_ENTRIES = (METADATA, CHECKSUM, SNAPSHOT)


def owner(head: bytes) -> tuple[str, str]:
    """The IDs of the member and the cluster in hex, from the beginning of a WAL file; or empty
    texts."""
    for _, record in records(head):
        found = numbers_and_texts(record)
        if found.get(1) == METADATA and isinstance(data := found.get(3), bytes):
            ids = numbers_and_texts(data)
            in_hex = {key: f"{each:x}" for key, each in ids.items() if isinstance(each, int)}
            return in_hex.get(1, ""), in_hex.get(2, "")
    return "", ""


def is_blank(head: bytes) -> bool:
    """Whether the first WAL file contains only the IDs: no entry, no vote and no term."""
    found = list(records(head))
    kinds = [numbers_and_texts(record).get(1) for _, record in found]
    end = found[-1][0] if found else 0
    return (
        METADATA in kinds
        and all(kind in BEFORE_ENTRIES for kind in kinds)
        and not any(head[end : end + 8])
    )
