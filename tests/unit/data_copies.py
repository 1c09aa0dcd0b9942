"""Makes copies of the data from flat arguments, with what comparing them is to have shown."""

from copy import replace

from etcdpilot.libs.wal.summary import EntryMark
from etcdpilot.model.reports.copies import (
    Copies,
    CopyContent,
    CopyProcess,
    CopyStorage,
    DataCopy,
    Relations,
    Salvaged,
)
from etcdpilot.model.reports.raft_logs import RaftLog

PARTS = {"content": CopyContent, "process": CopyProcess, "storage": CopyStorage}


class StagedCopy(DataCopy, frozen=True):
    """Carries its relations, until `copies_of` puts them in their place."""

    related: Relations = Relations()


def changed(copy, **changes):
    """Return the copy with other values in any of its parts, its snapshot or its relations."""
    parts = PARTS | {"related": Relations} | ({"snapshot": Salvaged} if copy.snapshot else {})
    for part, kind in parts.items():
        if own := {name: changes.pop(name) for name in kind.__struct_fields__ if name in changes}:
            copy = replace(copy, **{part: replace(getattr(copy, part), **own)})
    return replace(copy, **changes)


def data_copy(name, cluster_id, *more, **facts):
    return changed(StagedCopy(name, cluster_id, *more), **facts)


def at(name, last, *, runs=True, term=2, **facts):
    """Return the copy of a member whose log is committed up to its `last` index."""
    marks = {index: EntryMark(term, index) for index in range(1, last + 1)}
    return data_copy(name, "c1", name, log=RaftLog(term, last, last, marks), runs=runs, **facts)


def salvaged(name, term, index, source, cluster_id="", **facts):
    copy = StagedCopy(name, cluster_id, snapshot=Salvaged(source, term, index))
    return changed(copy, **{"revision": source and source.revision, **facts})


def copies_of(*copies):
    staged = (copy for copy in copies if isinstance(copy, StagedCopy))
    return Copies(copies, {copy.key: copy.related for copy in staged})
