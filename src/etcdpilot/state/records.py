"""Every record of a state directory: its name, its type, and what happens if it is damaged.

A `Record` or a `Family` is written with the lock, and exported. A `Note` is neither. The notes of
`upkeep run` are in `upkeep_notes.py`, so that `status` does not import their types.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct

from etcdpilot.libs.identifiers import plain_hex
from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.errors import SpecError
from etcdpilot.model.json_values import AwareTime
from etcdpilot.model.member_refs import MemberName
from etcdpilot.model.reports.recording_notes import Recording
from etcdpilot.model.spec.backup_settings import BackupMark, FullerBackup, LastBackup, LastCopy
from etcdpilot.model.spec.discovered_members import ResolvedBootstrap
from etcdpilot.model.spec.revocations import RevocationList
from etcdpilot.model.state.generations import Generation
from etcdpilot.model.state.locks import Controller
from etcdpilot.model.state.owed_restarts import ConsumerRestarts
from etcdpilot.model.state.recorded_state import IssuedClient, LastRun, LostHost, OpenWatches
from etcdpilot.model.state.restore_record import Former, GivenUpCopy, Restore, Unpacked
from etcdpilot.model.state.rollout import Rollout
from etcdpilot.model.state.rotation import Rotation
from etcdpilot.model.state.serials import Serials
from etcdpilot.model.state.unfinished_operations import OpenOperation
from etcdpilot.state.record_types import Family, Note, PairRecords, Record, file_record
from etcdpilot.state.store import RecordPlaces


class Identity(Struct, frozen=True):
    """The token, and the IDs that etcd computes from it. Recorded before they are used."""

    cluster: str
    token: str
    cluster_id: str
    member_ids: tuple[tuple[MemberName, str], ...]
    formed: bool
    tried: tuple[str, ...] = ()  # SHA-256 of the tokens of failed first starts

    def name_of(self, member: str) -> str:
        """The name of the member if `member` is its ID. Otherwise `member` itself."""
        names = {plain_hex(number): name for name, number in self.member_ids}
        return names.get(plain_hex(member), member)


class StateFormat(Struct, frozen=True):
    """Says in which form the other records are stored: see `format_versions.py`."""

    format: int


class HighestRevision(Struct, frozen=True):
    """That the cluster had reached at its last restore, or has begun with."""

    highest: int


class KnownLogins(Struct, frozen=True):
    """By user: the digest of the password that was last set, and the consumers that used it after
    the last complete change. `checks["due"]`: their access was not checked yet with auth."""

    digests: dict[str, str] = msgspec.field(default_factory=dict)
    programs: dict[str, tuple[str, ...]] = msgspec.field(default_factory=dict)
    checks: dict[str, bool] = msgspec.field(default_factory=dict)


class KeptData(Struct, frozen=True):
    """Data that `destroy` has renamed. `before` is the data directory, `path` where it is now."""

    member: str
    host: str
    before: str
    path: str


class NotedSchedules(Struct, frozen=True):
    """Schedules that cannot be seen on this machine, so their installation is recorded."""

    members: bool = False
    cron_line: str = ""  # as it was printed; whether it is in a crontab is not known
    cron_runs: bool = False  # it has started a run


class TimerRuns(Struct, frozen=True):
    """Which timer is expected to run, and when it last did."""

    only_backups: bool = False  # it runs `backup save`, and not `upkeep run`
    schedule: str = ""  # empty: a scheduler that we do not know starts the runs
    machine: str = ""
    state: str = ""  # the directory that its units name; it may have been moved since
    release: str = ""  # of etcdpilot
    installed_at: AwareTime | None = None
    last_run: AwareTime | None = None  # when it ended
    test_failure: str = ""  # why the test message was not sent
    heartbeat_failure: str = ""


class SeenCertificate(Struct, frozen=True):
    path: str
    purpose: str
    not_before: AwareTime
    not_after: AwareTime


@dataclass(frozen=True, slots=True)
class SigningKey:
    """For the manifests of backups. Those from before `made_at` cannot be signed."""

    private: str = field(repr=False)
    public: str
    made_at: AwareTime


def damaged(path: Path | str, why: str) -> SpecError:
    """The error for a damaged file that can only be restored from a copy."""
    return SpecError(
        f"{path} is damaged.",
        why=why,
        remedy=Remedy(
            f"Import it from a file that {mention('state export')} wrote. This does not change the cluster:",
            Command("state import FILE"),
        ),
    )


def damaged_record(places: RecordPlaces, name: str, why: str) -> SpecError:
    return damaged(places.of(name), why)


def damaged_operation(places: RecordPlaces, name: str, why: str) -> SpecError:
    error = damaged_record(places, name, why)
    without = Remedy(
        "Without such a file, delete it. If the journal shows an interrupted command, run that again:",
        places.removal(name),
        Command("journal"),
    )
    return SpecError(error.what, why=why, remedy=Remedy(error.advice, without))


MachineDocuments = tuple[dict[str, Any], ...]  # members of a cluster file

FORMAT_NUMBER = Record("format.json", StateFormat, None, if_damaged=None)

# ---- the cluster ----

IDENTITY = Record("identity.json", Identity, None, if_damaged=damaged_record)
# Its identities before restores, the oldest first.
FORMER = Record("former.json", tuple[Former, ...], (), if_damaged=None)
REVISION = Record("revision.json", HighestRevision, None, if_damaged=None)
# Which machine manages it. Generation 0 until another one has taken over.
CONTROLLER = Record("controller.json", Controller, Controller(), if_damaged=None)
# Of the last change that this state knows.
GENERATION = Record("generation.json", Generation, None, if_damaged=None)
# The result of discovery or DNS for the first start.
BOOTSTRAP = Record("bootstrap.json", ResolvedBootstrap, None, if_damaged=None)
JOURNAL = file_record("journal.jsonl")

# ---- its members ----

# Those of the cluster file that was applied last.
MACHINES = Record("machines.json", MachineDocuments, (), if_damaged=None)
# Those that were removed while their hosts could not be reached, so that etcd is still there.
LEFT = Record("left-machines.json", MachineDocuments, (), if_damaged=None)
LAST_RUNS = Record[Mapping[str, LastRun]]("last-runs.json", dict[str, LastRun], {}, if_damaged=None)
# For members with an `interface:`: the interface and its address, as read on the host.
ADDRESSES = Record[Mapping[str, tuple[str, str]]](
    "addresses.json", dict[str, tuple[str, str]], {}, if_damaged=None
)
# When `member stop` has stopped them. By ID, so that a replacement or a restore ends that.
STOPPED = Record[Mapping[str, datetime]]("stopped.json", dict[str, AwareTime], {}, if_damaged=None)
# Of which a person has said that they are gone for good: see `workflows/change/lost_hosts.py`.
LOST_HOSTS = Record("lost-hosts.json", tuple[LostHost, ...], (), if_damaged=None)
KEPT_DATA = Record("kept-data.json", tuple[KeptData, ...], (), if_damaged=None)
# Until a change that succeeds has shown the way back to them.
GIVEN_UP = Record("given-up.json", tuple[GivenUpCopy, ...], (), if_damaged=None)
# From then on, for `undo`. Without it, `undo` knows only what the kept copies show by themselves.
REPLACED_DATA = Record("replaced-data.json", tuple[GivenUpCopy, ...], (), if_damaged=None)

# ---- certificates and passwords ----

AUTHORITIES = Family("authorities")  # NAME.crt and NAME.key; during a rotation, the old ones
NEXT_AUTHORITIES = Family("authorities/next")  # the new ones, until the rotation is complete
RETIRED_AUTHORITIES = Family("authorities/retired")  # former ones, as NAME-ID
CLIENT_CA = file_record("ca.crt")  # the CAs that clients must trust
OPERATOR_CERTIFICATE, OPERATOR_KEY = file_record("client.crt"), file_record("client.key")
OPERATOR = PairRecords(OPERATOR_CERTIFICATE, OPERATOR_KEY)
# Both in one record, while they are replaced.
NEW_OPERATOR = Record("client.new.json", tuple[str, str], None, if_damaged=None)
# Fingerprints of issued leaves and the SHA-256 of their key files. The keys are not kept.
ISSUED = Record("issued.json", tuple[tuple[str, str], ...], (), if_damaged=None)
CLIENTS = Record("clients.json", tuple[IssuedClient, ...], (), if_damaged=None)
# Without it, the certificates that are in use are read again, and older ones count as unknown.
SERIALS = Record("serials.json", Serials, None, if_damaged=None)
# None until the members get revocation lists. Without it, theirs are read again.
REVOKED = Record("revoked.json", RevocationList, None, if_damaged=None)
REQUESTS = Family("requests", r"[\w.-]+\.(crt|csr|key)")  # wait for a signature
IMPORTED = Family("imported", r"[\w.-]+\.(crt|csr|key)")  # signed, and in use
PASSWORDS = Family("passwords", r"[^/]+")
# Those that root has had, the last one that worked first. No file of a user has a dot in its name.
ROOT_PASSWORDS = Record("passwords/root.json", tuple[str, ...], (), if_damaged=None)
LOGINS = Record("logins.json", KnownLogins, KnownLogins(), if_damaged=None)
# The members that have not started since access was taken away.
OPEN_WATCHES = Record("open-watches.json", OpenWatches, None, if_damaged=None)

# ---- backups ----

BACKUP_SIGNING = Record("backup-signing.json", SigningKey, None, if_damaged=damaged_record)
# Tells clusters with an equal ID apart: see `backups/lineage.py`.
LINEAGE_SUFFIX = Record("lineage.json", str, "", if_damaged=None)
BACKUP_KEY = file_record("backup-key.txt")  # decrypts them; in the format of `age-keygen`
# The URLs of the stores from which `restore --rehearse` has built this cluster. It only reads them.
REHEARSAL = Record("rehearsal.json", tuple[str, ...], (), if_damaged=damaged_record)

# ---- operations ----

OPERATIONS = Record("operations.json", tuple[OpenOperation, ...], (), if_damaged=damaged_operation)
# A rolling change that is unfinished, or has failed.
ROLLOUT = Record("rollout.json", Rollout, None, if_damaged=None)
# The last ones that were finished.
RESTORE = Record("restore.json", Restore, None, if_damaged=damaged_operation)
ROTATION = Record("rotation.json", Rotation, None, if_damaged=damaged_operation)
# The consumers that a restore has stopped, or could not restart.
CONSUMER_RESTARTS = Record(
    "consumer-restarts.json", ConsumerRestarts, ConsumerRestarts(), if_damaged=None
)

# ---- notes ----

# The newest verified backup, so that `status` does not need to ask the store.
LAST_BACKUP = Note("last-backup.json", LastBackup, None, if_damaged=None)
# The backups with which the cluster is compared, and those whose writes it was seen to lack.
BACKUP_MARKS = Note("backup-marks.json", tuple[BackupMark, ...], (), if_damaged=None)
# Retention spares each until a person restores its keys, or accepts their deletion.
FULLER_BACKUPS = Note("fuller-backups.json", tuple[FullerBackup, ...], (), if_damaged=None)
# The applied retention, where no applied file is recorded: see `applied_retention.py`.
RETENTION = Note("retention.json", dict[str, str], None, if_damaged=None)
# The copies beside which the cluster has started empty: see `DataStart.key_of`.
OLDER_DATA = Note("older-data.json", tuple[str, ...], (), if_damaged=None)
# By member: a mount that a reboot would not bring back, and when the data on it began, or 0.
MANUAL_MOUNTS = Note[Mapping[str, tuple[str, int]]](
    "manual-mounts.json", dict[str, tuple[str, int]], {}, if_damaged=None
)
# The members that were last seen to serve from deleted files, or from below a mount point.
DETACHED = Note("detached-members.json", tuple[str, ...], (), if_damaged=None)
# The cluster ID of the last backup, for a state without an identity, as of an external cluster.
SAVED_CLUSTER = Note("saved-cluster.json", str, "", if_damaged=None)
# What is wrong with copies of backups and chains, by their URL.
DAMAGED_COPIES = Note[Mapping[str, str]]("damaged-copies.json", dict[str, str], {}, if_damaged=None)
# The SHA-256 and the stamp of the large backup that was last found intact.
HASHED_BACKUP = Note("hashed-backup.json", str, "", if_damaged=None)
# The URLs of lost backups without a manifest. They may be another cluster's, so they get no mark.
ACCEPTED_LOSSES = Note("accepted-losses.json", tuple[str, ...], (), if_damaged=None)
# The URLs of the files that identify the stores: see `backups/store_urls.py`.
KNOWN_STORES = Note("known-stores.json", tuple[str, ...], (), if_damaged=None)
# The recovery key for which a change has last copied the state into the stores.
COPIED_FOR = Note("copied-for.json", str, "", if_damaged=None)
LAST_COPY = Note("last-copy.json", LastCopy, None, if_damaged=None)
# Times in seconds since 1970 and the bytes in use, oldest first.
SIZES = Note("sizes.json", tuple[tuple[float, int], ...], (), if_damaged=None)
# An import replaces OPERATIONS, so it is noted here. So is the take-over that follows it.
IMPORTING = Note("importing.json", OpenOperation, None, if_damaged=None)
# The digest of an export that was imported into an empty state: see `is_unused_import`.
FRESH_IMPORT = Note("fresh-import.json", str, "", if_damaged=None)
# Where members have been, the oldest first. Their data was set aside there.
FORMER_MACHINES = Note("former-machines.json", MachineDocuments, (), if_damaged=None)
# Until a restore begins to stop members, or its files are removed.
UNPACKED = Note("unpacked.json", Unpacked, Unpacked(), if_damaged=None)
# What a repair has given up, until its summary is printed.
UNSHOWN_COPIES = Note("unshown-copies.json", tuple[GivenUpCopy, ...], (), if_damaged=None)
# The members whose volumes it has emptied, and where their data is, likewise.
UNSHOWN_FILES = Note("unshown-files.json", tuple[tuple[str, str], ...], (), if_damaged=None)
# The ID of the cluster that a repair has restored, until its summary is printed.
UNSHOWN_RESTORE = Note("unshown-restore.json", str, "", if_damaged=None)
# For each member and consumer, the first certificate to expire, as `upkeep run` last saw it.
SEEN_CERTIFICATES = Note[Mapping[str, SeenCertificate]](
    "seen-certificates.json", dict[str, SeenCertificate], {}, if_damaged=None
)
# The newest segment of `backup stream`.
RECORDING = Note("recording.json", Recording, Recording(), if_damaged=None)
SCHEDULES = Note("schedules.json", NotedSchedules, NotedSchedules(), if_damaged=None)
TIMER_RUNS = Note("timer-runs.json", TimerRuns, TimerRuns(), if_damaged=None)

# A shared state keeps them when it goes back to an earlier version. Hosts compare them with theirs.
NEVER_REVERTED = (JOURNAL, CONTROLLER, SERIALS, REVOKED)
ABOUT_HOSTS = {each.name for each in (MACHINES, LEFT, LAST_RUNS, ADDRESSES, ROLLOUT, OPERATIONS)}
NOTES = tuple(each for each in globals().values() if isinstance(each, Note))
EXPORTED = tuple(each for each in globals().values() if isinstance(each, Record | Family))
