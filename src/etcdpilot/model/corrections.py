"""All edits of one member that somebody else has installed, as `repair` carries them out."""

import posixpath
import re
from collections.abc import Iterable
from copy import replace

from msgspec import Struct

from etcdpilot.model.edits import (
    BinaryEdit,
    CertificateEdit,
    EditTarget,
    FileEdit,
    Hunk,
    KubeadmEdit,
    MemberEdit,
    Rejoin,
    ServiceEdit,
    SetAside,
    SwapEdit,
    hunks_between,
)

WORD = re.compile(r"\s|\S+")


class MemberCorrection(Struct, frozen=True):
    """Is recorded on the member's host from the first step until the member runs with it."""

    target: EditTarget
    edits: tuple[MemberEdit, ...]  # at most one for each file
    stamp: str  # ends the names of the old files
    data: str  # its data directory after the edits
    wal: str
    name: str = ""  # in plans
    url: str = ""  # where it answers afterwards
    member_id: str = ""  # in hex, from before a `Rejoin`
    was_working: bool = False
    had_data: bool = False
    format: int = 1
    peer_urls: tuple[str, ...] = ()  # for a `Rejoin`, if `member update` has outdated its option

    @property
    def files(self) -> tuple[FileEdit, ...]:
        return tuple(each for each in self.edits if isinstance(each, FileEdit))

    @property
    def replaced(self) -> tuple[str, ...]:
        moved = (path for x in self.edits if isinstance(x, SwapEdit | SetAside) for path in x.paths)
        return (*moved, *(each.path for each in self.edits if isinstance(each, BinaryEdit)))

    @property
    def set_aside(self) -> tuple[str, ...]:
        return tuple(path for x in self.edits if isinstance(x, SetAside) for path in x.paths)

    @property
    def sets_wal_aside(self) -> bool:
        wal = posixpath.normpath(self.wal) + "/"
        return any(wal.startswith(posixpath.normpath(each) + "/") for each in self.set_aside)

    @property
    def rejoins(self) -> bool:
        return any(isinstance(each, Rejoin) for each in self.edits)

    @property
    def renews(self) -> bool:
        """Tell whether it renews certificates. Then only a `ServiceEdit` starts the member."""
        by_kubeadm = any(
            isinstance(x, KubeadmEdit) and (x.renews or x.restarts) for x in self.edits
        )
        return by_kubeadm or any(isinstance(each, CertificateEdit) for each in self.edits)

    @property
    def renewed_authorities(self) -> tuple[str, ...]:
        """Return the paths of the CAs that it signs again."""
        return tuple(
            x.path for x in self.edits if isinstance(x, CertificateEdit) and x.is_authority
        )

    @property
    def asks_for_start(self) -> bool:
        return any(isinstance(each, ServiceEdit) for each in self.edits)

    @property
    def must_work(self) -> bool:
        """Tell whether it is rolled back if the member fails.

        Certain edits of a member that was down stay, because it may have a second fault.
        """
        return self.was_working or any(each.is_guess for each in self.files)

    def copy_of(self, path: str) -> str:
        """Return a hidden name, which neither systemd nor the kubelet reads."""
        folder, name = posixpath.split(path)
        return f"{folder}/.{name}.{self.stamp}"

    @property
    def old_files(self) -> tuple[str, ...]:
        return tuple(self.copy_of(each.path) for each in self.files if each.before is not None)


class CorrectionFacts(Struct, frozen=True):
    """Describes a member for the planner. `options` and `has_data` hold after the edits."""

    correction: MemberCorrection
    options: dict[str, str]
    peer_urls: tuple[str, ...]
    has_data: bool
    has_served: bool
    free_bytes: int | None
    may_vote: bool  # its process runs, and it is not known to lack a leader
    unmounted: str = ""
    switches_data: bool = False  # to another directory
    is_static_pod: bool = False
    renews_peer_ca: bool = False
    obstacles: tuple[str, ...] = ()  # to its next start, although it works now


def merged_edits(edits: Iterable[MemberEdit]) -> tuple[MemberEdit, ...]:
    """Make one edit of those that change the same file."""
    files: dict[str, FileEdit] = {}
    others: list[MemberEdit] = []
    for edit in dict.fromkeys(edits):
        if not isinstance(edit, FileEdit):
            others.append(edit)
        elif edit.path in files:
            files[edit.path] = merged_file_edit(files[edit.path], edit)
        else:
            files[edit.path] = edit
    return (*files.values(), *others)


def merged_file_edit(first: FileEdit, second: FileEdit) -> FileEdit:
    """If both change the same word, the first one counts. The next look shows what is left."""
    is_guess = first.is_guess or second.is_guess
    if second.before == first.after:
        return replace(first, after=second.after, is_guess=is_guess)
    if second.before != first.before:
        return first
    words = WORD.findall(first.before or "")
    own = list(hunks_between(words, WORD.findall(first.after)))
    added = [x for x in hunks_between(words, WORD.findall(second.after)) if x not in own]
    if any(touch(one, other) for one in own for other in added):
        return first
    for hunk in sorted(own + added, key=lambda each: each.start, reverse=True):
        words[hunk.start : hunk.end] = hunk.new
    return replace(first, after="".join(words), is_guess=is_guess)


def touch(one: Hunk, other: Hunk) -> bool:
    return one.start <= other.end and other.start <= one.end
