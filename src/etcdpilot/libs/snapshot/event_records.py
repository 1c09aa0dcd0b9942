"""Turns the changes of keys into the records that etcd stores for them."""

from etcdpilot.libs.etcd_messages import MESSAGES
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.key_records import REVISION


def record_name(revision: int, place: int, *, is_deletion: bool = False) -> bytes:
    """`place` counts the changes of a revision from 0."""
    return REVISION.pack(revision, b"_", place) + (b"t" if is_deletion else b"")


def record_value(change: KeyValue) -> bytes:
    """A change with the version 0 is a deletion, as in a watch. Only its key is stored."""
    if not change.version:
        return bytes(MESSAGES["KeyValue"](key=change.key).SerializeToString())
    stored = MESSAGES["KeyValue"](
        key=change.key,
        create_revision=change.create_revision,
        mod_revision=change.mod_revision,
        version=change.version,
        value=change.value,
        lease=change.lease,
    )
    return bytes(stored.SerializeToString())
