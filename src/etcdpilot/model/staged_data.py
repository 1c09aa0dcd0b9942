"""Describes the new data of a member, and how far it has replaced the old data."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Self

from msgspec import Struct

from etcdpilot.libs.snapshot.snapshot_values import KeysHash
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.reports.starts import ListedFile
from etcdpilot.model.spec.cluster_spec import Automatic, Source
from etcdpilot.model.state.rebuild_record import WrittenCluster
from etcdpilot.model.state.restore_record import RestoreSource, identity_of


class DataOrigin(Struct, frozen=True):
    """Says what a rebuild in place has staged. It stands in the mark, for any machine to read."""

    name: str  # of the backup or the member; with `sha256`, a local file has its absolute path
    sha256: str = ""  # of the backup, if the data is exactly that
    keys_hash: KeysHash | None = None  # that the members must show, after `restore` and `undo`
    is_unchecked: bool = False  # neither a checksum nor a second copy vouches for all its values

    def as_mark(self, first_word: str) -> str:
        name = self.name.encode(errors="surrogateescape")
        words = [first_word, self.sha256, name.hex()]
        if keys := self.keys_hash:
            words += map(str, (keys.hash, keys.revision, keys.compact_revision))
        if self.is_unchecked:
            words.append("unchecked")
        return " ".join(words)

    @classmethod
    def in_mark(cls, mark: str) -> Self | None:
        """Return None if the mark is only a stamp, as those of earlier releases are."""
        match = re.fullmatch(r"\S+ (\w*) ((?:[0-9a-f]{2})*)((?: \d+){3})?( unchecked)?", mark)
        if match is None:
            return None
        keys_hash = KeysHash(*map(int, match[3].split())) if match[3] else None
        name = bytes.fromhex(match[2]).decode(errors="surrogateescape")
        return cls(name, match[1], keys_hash, bool(match[4]))


class NewMemberData(Struct, frozen=True):
    """Says what one founder of a new cluster gets. The IDs follow from the URLs and the token."""

    name: str
    peer_urls: Mapping[str, tuple[str, ...]]  # of all founders
    token: str
    source: RestoreSource  # with an empty `sha256`, the file is not checked again
    bump: int  # added to the revision; 0 to keep it
    mark: str  # identifies this replacement, on all members
    stamp: str  # ends the name under which `swap` keeps the old data
    record: bytes = b""  # a RebuildRecord, for members whose configuration is not ours
    release: Version | None = None  # that will run it, if that is known
    programs: Source = Automatic()  # of that release, in case its files have another format

    @property
    def identity(self) -> tuple[str, str]:
        """Return the IDs of the cluster and of this member, in hex."""
        cluster_id, member_ids = identity_of(self.peer_urls, self.token)
        return cluster_id, dict(member_ids)[self.name]

    @property
    def flags(self) -> tuple[str, ...]:
        """Return the options of `snapshot restore`, except the file and the data directory."""
        entries: list[str] = []
        for name, urls in self.peer_urls.items():
            entries += (f"{name}={url}" for url in urls)
        flags = [
            f"--name={self.name}",
            f"--initial-cluster={','.join(entries)}",
            f"--initial-cluster-token={self.token}",
            f"--initial-advertise-peer-urls={','.join(self.peer_urls[self.name])}",
        ]
        if self.bump:
            flags += [f"--bump-revision={self.bump}", "--mark-compacted=true"]
        if not self.source.has_checksum:
            flags.append("--skip-hash-check=true")
        return tuple(flags)


@dataclass(frozen=True, slots=True)
class SwapState:
    """Tells which data files a member has, and how far a replacement has got with them."""

    files: tuple[str, ...] = ()  # size, time and path of each
    stamp: str = ""  # of the replacement whose new files are complete
    has_begun: bool = False
    is_done: bool = False
    written: WrittenCluster | None = None
    has_moved_files: bool = False  # at least some of the old ones
    has_blocker: bool = False
    listed: tuple[ListedFile, ...] = field(default=(), compare=False)  # with their stamps
    mark: str = ""  # of that replacement
