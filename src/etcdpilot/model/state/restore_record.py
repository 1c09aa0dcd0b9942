"""Describes the restore of a whole cluster: its source, and the new identity of the cluster.

The restored cluster has a new token, and so new IDs. An old member that starts again can neither
join it nor be mistaken for one of its members.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping
from copy import replace
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct

from etcdpilot.libs.identifiers import as_hex, cluster_id, member_id
from etcdpilot.libs.snapshot.snapshot_values import KeysHash
from etcdpilot.model.advice import Advice, Command, Remedy, mention
from etcdpilot.model.etcd.space import DEFAULT_QUOTA as DEFAULT_QUOTA
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.json_values import AwareTime
from etcdpilot.model.member_refs import MemberName
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.spec.users import AuthObservation, AuthSpec, RoleSpec
from etcdpilot.model.state.auth_differences import AuthDifferences, auth_differences

if TYPE_CHECKING:
    from etcdpilot.model.spec.consumers import ConsumerSpec

NO_PASSWORD_HASH = ""

V2_IS_MISSING = "A snapshot contains only v3 keys, not those of etcd's v2 API."
V2_ELSEWHERE = f"Only the backups of {mention('backup save')} and of upkeep have the v2 keys."
V2_IS_NOT_SAVED = f"{V2_IS_MISSING} This cluster serves that API. {V2_ELSEWHERE}"

REGISTRY_PREFIX = b"/registry/"  # begins the keys of an API server
MiB = 1 << 20


# Describes the users and roles with which a restored cluster starts: those of its cluster file.
#
# They are written into the snapshot before it is unpacked. So no member ever serves with the
# authentication of the backup, and no watch can begin that the cluster file would deny.


@dataclass(frozen=True, slots=True)
class RestoredAuth:
    """Is settled once, so that all members get the same tables, also after an interruption."""

    enabled: bool
    roles: tuple[RoleSpec, ...]
    users: tuple[tuple[str, tuple[str, ...]], ...]  # each name with its roles, also root
    # By user, the bcrypt hash that takes the place of the snapshot's. Dropped at the start.
    hashes: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    changes: tuple[str, ...] = ()  # how the snapshot differs, in sentences; empty if it does not
    unset: tuple[str, ...] = ()  # users whose applied password this machine does not have

    @property
    def about_unset(self) -> Remedy:
        """Say whose password cannot be set, and how to do that. It is empty if all can."""
        if not self.unset:
            return Remedy()
        return Remedy(
            f"The password file of {listed(tuple(map(quoted, self.unset)))} is missing, unreadable, or has an edit "
            "that is not applied. Such a user has its password from the restored data, or none if it is not in there.",
            "To set the password, correct the file, and run:",
            Command("apply"),
        )


class LogPosition(Protocol):
    @property
    def term(self) -> int: ...

    @property
    def index(self) -> int: ...


class LogEnd(Struct, frozen=True):
    """The last entry in a member's log. Not `is_certain` if the end of the log cannot be read."""

    term: int = 0
    index: int = 0
    is_certain: bool = False

    def goes_beyond(self, data: LogPosition) -> bool:
        """Whether the log has entries that may be acknowledged, and that this data lacks."""
        if self.term and data.term:
            return (self.term, self.index) > (data.term, data.index)
        return self.index > data.index


UNTIL_STOP = LogEnd()  # an option gives up whatever a member accepts until this run stops it


class OldLogs(Struct, frozen=True):
    """The data of a recovery is up to date while no log goes beyond all of `seen`."""

    cluster_id: str  # hex, of the old cluster
    member: str  # whose data is used
    used: LogEnd  # the end of that data
    seen: tuple[tuple[str, LogEnd], ...]  # by member, all logs that could be read
    ahead: tuple[tuple[str, LogEnd], ...] = ()  # those that went further at a later look
    history: tuple[str, ...] = ()  # of separate clusters: the members of the one that was chosen
    given_up: tuple[tuple[str, LogEnd], ...] = ()  # the others: consent ends with these logs

    @property
    def newer_writes_text(self) -> str:
        """Say whose logs are ahead. An election also adds an entry, so that proves no write."""
        names = listed(tuple(dict(self.ahead)))
        return f"There may be newer writes on {names}: the WAL there goes beyond the chosen data."

    def ends_with_quorum_of(self, cluster_id: str) -> bool:
        """Tell whether the recovery is needless once this cluster has a quorum."""
        return self.cluster_id == cluster_id and not self.history

    def is_overtaken_by(self, log: LogEnd) -> bool:
        return all(log.goes_beyond(each) for each in (self.used, *dict(self.seen).values()))


class Programs(Struct, frozen=True):
    """Names the programs that keep their state in a snapshot, and must stop before its restore."""

    patroni: tuple[str, ...] = ()  # where each Patroni cluster has its keys: /service/NAME
    kubernetes: bool = False
    patroni_leaders: tuple[tuple[str, str], ...] = ()  # such a prefix, and its leader key's value

    def unlisted(
        self, consumers: Collection[ConsumerSpec], prefixes: Collection[tuple[str, str]]
    ) -> Programs:
        """Leave out the programs that the cluster file lists, because steps look after these.

        `prefixes` has the name of each listed Patroni whose settings were read, and its prefix. A
        Patroni that was not read is taken for one of the others.
        """
        from etcdpilot.model.spec.consumers import Program  # too slow for `status`

        unread = {x.name for x in consumers if x.is_patroni_on_host} - dict(prefixes).keys()
        listed = {prefix for _, prefix in prefixes}
        others = tuple(prefix for prefix in self.patroni if prefix not in listed)
        has_api_server = any(each.program is Program.KUBE_APISERVER for each in consumers)
        return Programs(
            patroni=others if len(others) > len(unread) else (),
            kubernetes=self.kubernetes and not has_api_server,
        )

    @property
    def before_restore(self) -> tuple[Advice, ...]:
        """Return the lines that say how to stop Kubernetes and Patroni before a restore."""
        lines: list[Advice] = []
        if self.kubernetes:
            lines.append(
                "Kubernetes: stop every kube-apiserver. Start them again after the restore."
            )
        if self.patroni:
            lines += [
                f"Patroni ({', '.join(self.patroni)}): the restored leader key may name a former primary.",
                "To keep the present primary:",
                "    1. patronictl pause --wait, unless etcd has no quorum",
                "    2. stop Patroni on every host; in a pause, PostgreSQL continues to run",
                "    3. restore",
                *("    4. " + Command("ctl -- del {}/leader", prefix) for prefix in self.patroni),
                "    5. start Patroni on the host of the primary, then on the others, then: "
                + Command.shell("patronictl resume"),
            ]
        return tuple(lines)

    @property
    def after_restore(self) -> tuple[Advice, ...]:
        """Return the lines that say how to start Kubernetes and Patroni after a restore."""
        lines: list[Advice] = []
        if self.kubernetes:
            lines.append(
                "Kubernetes: start every kube-apiserver, then restart controllers, schedulers and kubelets."
            )
        if self.patroni:
            lines += [
                "Patroni, if you stopped it:",
                *(Remedy(Command("ctl -- del {}/leader", prefix)) for prefix in self.patroni),
                "    Start it on the host of the primary, then on the others, then: "
                + Command.shell("patronictl resume"),
            ]
        return tuple(lines)


class RestoreSource(Struct, frozen=True):
    """Describes a verified snapshot. The restored members must have its `keys_hash`."""

    path: str  # on this machine, absolute
    name: str  # for the user
    size: int
    sha256: str
    revision: int
    keys_hash: KeysHash | None
    has_checksum: bool = True  # False: a copied member/snap/db
    alarms: tuple[str, ...] = ()
    auth_enabled: bool = False
    etcd: str = ""  # the newest version that may have written it, such as `3.6.0`, or empty
    programs: Programs = Programs()
    seen: int = 0  # the highest revision that the cluster is known to have reached
    bump: int = 0  # what takes the revision of its last record above that; 0 to keep it
    accepted_loss: tuple[str, ...] = ()  # what it lacks of the logs of survivors, in sentences
    auth: AuthObservation | None = None  # None if it is not known
    auth_was_enabled: bool = False  # in the cluster that it replaces, if that is known
    old_logs: OldLogs | None = None  # of a recovery, until it starts the new cluster
    v2_keys: int = 0  # that its backup has beside it
    moment: PastMoment | None = None  # it was rebuilt for this one, so `name` is that of no backup
    unchecked: str = ""  # a sentence about the data that no checksum and no other copy confirms
    compacted_size: int = 0  # estimated, if it has the alarm NOSPACE: a restore then compacts it

    @property
    def needed_quota(self) -> int:
        """Return the bytes that count against the quota when the restore is complete."""
        return min(self.size, self.compacted_size or self.size)

    def revision_after(self, bump: int) -> int:
        """Return the first revision of a cluster that is restored with this revision bump."""
        if not bump:
            return self.revision
        return self.keys_hash.revision if self.keys_hash else bump


class ReplacedCluster(Struct, frozen=True):
    """Holds the identity that a restore has replaced, to which it returns if it is cancelled."""

    token: str
    cluster_id: str  # hex
    member_ids: tuple[tuple[MemberName, str], ...]
    holders: tuple[MemberName, ...] = ()  # the members that had its data when they were stopped


class Restore(Struct, frozen=True):
    """Records a restore from just before its first stop, so that the next run can continue it."""

    verb: str  # what began it: `restore`, `recover quorum`
    source: RestoreSource
    token: str
    cluster_id: str  # hex
    member_ids: tuple[tuple[MemberName, str], ...]  # of the members it begins with
    bump: int  # added to the revision; 0 to keep it
    lost: tuple[MemberName, ...] = ()  # members whose machines were confirmed to be gone
    moves_data: bool = False  # from just before the first rename of old data
    started: bool = False  # from just before the first start: the new data may have served clients
    done: bool = False
    kept: tuple[tuple[MemberName, str], ...] = ()  # by member, where its data from before is now
    v2_before: str = ""  # path of an export of the v2 keys that the old cluster had at its end
    stored_revision: int = 0  # the highest of the old cluster that the stores have
    missed_store: bool = False  # one could not be read, and may have more
    is_elsewhere: bool = False  # its hosts are not known to be those of the old cluster
    last_terms: tuple[
        tuple[MemberName, int], ...
    ] = ()  # of the old members at their stop; 0 if unknown
    replaced: ReplacedCluster | None = None  # from the first stop until the start
    uncompared: tuple[str, ...] = ()  # members whose keys could not be compared with the snapshot
    auth: RestoredAuth | None = None  # None: the cluster file has none, so that of `source` stays

    @property
    def ends_with_auth(self) -> bool:
        """Tell whether the restored cluster has authentication enabled."""
        return self.source.auth_enabled if self.auth is None else self.auth.enabled

    def auth_differences(self, wanted: AuthSpec | None) -> AuthDifferences | None:
        """Return how the restored authentication differs from what is expected, or None.

        It does only if the restore has no `auth` of its own, as without one in the cluster file.
        """
        if self.auth is not None or self.source.auth is None:
            return None
        return auth_differences(wanted, self.source.auth, was_enabled=self.source.auth_was_enabled)

    @property
    def members(self) -> tuple[str, ...]:
        """Return the names of the members with which the restored cluster begins."""
        return tuple(name for name, _ in self.member_ids)

    @property
    def mark(self) -> str:
        """Return the label by which a host recognises data prepared for this very restore."""
        return f"{self.source.sha256} {self.cluster_id} {self.bump}"

    @property
    def first_revision(self) -> int:
        """Return the revision at which the restored cluster begins."""
        return self.source.revision_after(self.bump)

    def may_have_run_again(self, old_member: str, term: int) -> bool:
        """Tell whether an old member may have accepted writes after the restore stopped it.

        Its `term` shows that: after the stop, no write is possible without an election.
        """
        terms = dict(self.last_terms)
        return term > (terms.get(old_member) or max(terms.values(), default=0))

    def is_of(self, sha256: str) -> bool:
        """Tell whether this restores the snapshot with that SHA-256."""
        return self.source.sha256 == sha256

    def with_logs(self, logs: OldLogs | None) -> Restore:
        """Return this restore with another record of the old members' logs, or with none."""
        return replace(self, source=replace(self.source, old_logs=logs))

    def moved_on(self, *, done: bool = False) -> Restore:
        """Return this restore marked as started, and perhaps as done.

        It can then no longer be cancelled, and unpacks nothing again.
        """
        auth = None if self.auth is None else replace(self.auth, hashes=())
        return replace(self, started=True, done=done, replaced=None, auth=auth)


class Unpacked(Struct, frozen=True):
    """Names the members beside whose data a restore that has stopped nothing may have left files.

    `restore` is that restore. No command continues it. But one that is asked for the same snapshot
    takes over its identity, so that the files need not be unpacked again.
    """

    members: tuple[str, ...] = ()
    restore: Restore | None = None


class Former(Struct, frozen=True):
    """Records the identity of this cluster before a restore, which some hosts may still have."""

    cluster_id: str  # hex
    token_hash: str
    until: str  # ISO 8601
    revision: int = 0  # up to which the stores had its data then
    may_run: bool = False  # it is not known to have ended
    partly_seen: bool = False  # the restore has not seen its hosts, or one of its stores
    restored: int = 0  # the revision with which the next cluster began, before it was raised


class GivenUpCopy(Struct, frozen=True):
    """Describes the data of a member that a restore, a rebuild or a choice of history replaces."""

    member: MemberName
    cluster_id: str = ""
    side: tuple[MemberName, ...] = ()  # the members that share its history
    rank: tuple[int, ...] = ()  # the best copy of a side has the highest
    is_of_kubernetes: bool = False
    name: str = ""  # of the kept copy; empty until it is set aside
    noted_at: AwareTime | None = None
    command: str = ""  # that has replaced it, if that is known
    event: str = ""  # its short name, once the change has ended
    successor: str | None = None  # the backup, kept copy or member whose data takes its place

    @property
    def revision(self) -> int:
        """Return the revision that the data is known to have, or 0."""
        return self.rank[-1] if len(self.rank) > 1 else 0

    @property
    def is_continued(self) -> bool:
        """Tell whether the cluster has gone on with the history of this copy."""
        return self.successor in (self.member, *self.side)

    def shares_side(self, other: GivenUpCopy) -> bool:
        """Tell whether both are the same kept copy, or copies of members that share one history."""
        are_mates = self.member in other.side or other.member in self.side
        return self.name == other.name or (are_mates and self.cluster_id == other.cluster_id)


def identity_of(
    peer_urls: Mapping[str, tuple[str, ...]], token: str
) -> tuple[str, tuple[tuple[str, str], ...]]:
    """Return the cluster ID and the member IDs, in hex, that etcd derives from URLs and a token."""
    ids = {name: member_id(urls, token) for name, urls in peer_urls.items()}
    member_ids = tuple((name, as_hex(value)) for name, value in sorted(ids.items()))
    return as_hex(cluster_id(ids.values())), member_ids


def can_bump(version: Version | None) -> bool:
    """Tell whether this etcd release can raise the revision when it restores a snapshot.

    3.4.27, 3.5.10 and 3.6 brought `--bump-revision` and `--mark-compacted`.
    """
    if version is None:
        return False
    first = {(3, 4): Version(3, 4, 27), (3, 5): Version(3, 5, 10)}
    return version >= first.get(version.line, Version(3, 6, 0))


def token_hash(token: str) -> str:
    """Return the SHA-256 of a cluster token, in hex."""
    return hashlib.sha256(token.encode()).hexdigest()
