"""The backups and the recording of changes, by what the records of this machine say of them and of
their stores."""

from collections.abc import Iterator
from datetime import timedelta

from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.known_backups import FORK_ADVICE, MISSING_STORE_ADVICE, repair_advice
from etcdpilot.model.reports.recording_notes import SILENT_AFTER, Recording
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.units import plural, roughly, time_text

GAP_IS_NEWS = timedelta(days=1)

LONGEST_COPY = timedelta(hours=6)  # after that, systemd has ended the timer's run


def recording_of(evidence: ClusterEvidence) -> Recording | None:
    backups = evidence.backups
    return backups.recording if backups else None


def not_recording(evidence: ClusterEvidence) -> Iterator[Finding]:
    noted = recording_of(evidence)
    if noted is None or not noted.is_silent(evidence.now):
        return
    starting = Remedy(
        "Install the recorder as a service, or start it again:", Command("upkeep install")
    )
    if evidence.backups and evidence.backups.by_operator:
        starting = Remedy(
            "The operator runs the recorder, and logs what fails. To find its pod:",
            Command.shell("kubectl get pods -A -l app.kubernetes.io/name=etcdpilot-operator"),
        )
    remedy = Remedy(starting, "Or run it here, and see what it reports:", Command("backup stream"))
    why = f"The recorder has last reported: {noted.trouble}" if noted.trouble else ""
    if noted.until is None:
        what = "The cluster file asks for `backup.stream`, but nothing was recorded from here."
        yield Finding.warning("BAK-005", CLUSTER, what, why, remedy)
    else:
        what = f"No changes were recorded since {time_text(noted.until)}, at revision {noted.revision}."
        why = why or "Later moments cannot be restored. After the next compaction, there is a gap."
        yield Finding.error("BAK-005", CLUSTER, what, why, remedy)


def gaps_in_recording(evidence: ClusterEvidence) -> Iterator[Finding]:
    noted = recording_of(evidence)
    gaps = [
        each for each in (noted.gaps if noted else ()) if evidence.now - each.until < GAP_IS_NEWS
    ]
    if not gaps:
        return
    gap = gaps[-1]
    more = f" There were {plural(len(gaps), 'gap')} in the last day." if gaps[1:] else ""
    yield Finding.warning(
        "BAK-006",
        CLUSTER,
        f"The recorded changes have a gap from {time_text(gap.since)} to {time_text(gap.until)}.{more}",
        f"The cause: {gap.why}. The moments between revisions {gap.last} and {gap.resumed} cannot be restored. "
        "A snapshot has closed it, so later ones can.",
        "See what can be restored: " + Command("backup list"),
    )


def not_copying(evidence: ClusterEvidence) -> Iterator[Finding]:
    noted = recording_of(evidence)
    since = noted.uncopied_since if noted else None
    if noted is not None and since is not None and evidence.now - since > SILENT_AFTER:
        yield Finding.warning(
            "BAK-005",
            CLUSTER,
            f"One of the two stores has received no recorded changes since {time_text(since)}.",
            noted.copy_trouble,
            "Repair that backup store. The recorder then copies what is missing.",
        )


RECORDING_RULES = (not_recording, not_copying, gaps_in_recording)


def backups(evidence: ClusterEvidence) -> Iterator[Finding]:
    found = evidence.backups
    if found is None:
        return
    save = "Take one now: " + Command("backup save")
    if found.overdue and found.age is None:
        why = "Unless another machine has saved one, the data cannot be restored."
        if evidence.snapshots and evidence.snapshots.best:
            why = "Unless another machine has saved one, no copy is off the members' hosts."
        yield Finding.warning("BAK-001", CLUSTER, "No verified backup is known yet.", why, save)
    elif found.overdue and found.age is not None:
        age = roughly(found.age)
        every = exactly(found.wanted_every or found.age).removeprefix("1 ")
        what = (
            f"The newest verified backup is {age} old. The cluster file asks for one every {every}."
        )
        why = "What was written after it cannot be restored."
        if evidence.snapshots and evidence.snapshots.best:
            why = "No copy of what was written after it is off the members' hosts."
        collect = "Fetch and verify the backups that the members took: " + Command("backup collect")
        yield Finding.error("BAK-001", CLUSTER, what, why, collect if found.on_members else save)
    elif found.predates_restore and found.wanted_every is not None:
        what = "There is no backup since the cluster was restored."
        why = "The newest one may have changes that the restore has undone."
        yield Finding.warning("BAK-001", CLUSTER, what, why, save)
    for missing in found.missing_schedules:
        remedy = "Install it: " + missing.command
        yield Finding.warning("BAK-003", CLUSTER, missing.what, "", remedy)


def snapshots_without_login(evidence: ClusterEvidence) -> Iterator[Finding]:
    if evidence.desired and (missing := evidence.desired.missing_snapshots):
        yield Finding.warning("BAK-003", CLUSTER, missing.what, "", Remedy(missing.command))


def encryption_advice(wanted: ClusterSpec | None) -> Remedy:
    """Advise `upkeep install`, unless the operator takes the backups or a key is chosen already."""
    backup = wanted.backup if wanted and not wanted.is_from_resource else None
    if backup and backup.store and not backup.recovery_key:
        return Remedy(
            "Encrypt them for a new key that this writes to FILE:",
            Command("upkeep install --recovery-key FILE"),
        )
    return Remedy(
        "Write a public key into `backup.encrypt-to` in the cluster file. To make one: "
        + Command("state new-key FILE")
    )


def backup_stores(evidence: ClusterEvidence) -> Iterator[Finding]:
    found = evidence.backups
    if found is None:
        return
    for url in found.missing_stores:
        what, why = f"The backup store {url} is missing.", "No backup is saved or read there."
        yield Finding.warning("BAK-019", CLUSTER, what, why, MISSING_STORE_ADVICE)
    if found.may_be_fork:
        what = "This cluster was restored without its old members, which may still run."
        why = "Backups from before the restore do not expire, and a restore without the state asks which cluster you mean."
        yield Finding("BAK-020", Severity.INFO, CLUSTER, what, why, FORK_ADVICE)
    if found.damage:
        what = "Backups or recorded changes are damaged or missing in a store."
        why = "\n".join(f"{where}: {fault}" for where, fault in found.damage[-5:])
        yield Finding.warning("BAK-011", CLUSTER, what, why, repair_advice())
    copy = found.copy
    if copy is not None and copy.behind_since is not None:
        lag = max(evidence.now - copy.behind_since, timedelta(0))
        if copy.problem or lag > LONGEST_COPY:
            yield Finding(
                "BAK-007",
                Severity.ERROR if lag > 2 * (found.wanted_every or lag) else Severity.WARNING,
                CLUSTER,
                f"The second store, {copy.store}, has lagged behind since {time_text(copy.behind_since)}.",
                copy.problem or "The last copy was interrupted.",
                "Take a backup, which also copies those that were missed: "
                + Command("backup save"),
            )
    for url in found.unencrypted:
        yield Finding.warning(
            "BAK-008",
            CLUSTER,
            f"The backups in {url} are not encrypted.",
            "Whoever can read them there has all keys and values, also the secrets of Kubernetes.",
            encryption_advice(evidence.wanted),
        )
    if found.signers:
        yield Finding.warning(
            "BAK-009",
            CLUSTER,
            "The key that signs the backups is not in the cluster file.",
            "If this machine is lost, no other can tell them from forged ones.",
            Remedy(
                f"Add this below `backup`: signed-by: [{', '.join(found.signers)}]",
                "If an earlier key was exposed, leave it out, and run:"
                if found.signers[1:]
                else "",
                *(Command("backup sign {}", each) for each in found.signers[:-1]),
            ),
        )


def exactly(time: timedelta) -> str:
    """`6 hours`, or `90 minutes`."""
    minutes = round(time.total_seconds()) // 60
    return plural(minutes, "minute") if minutes % 60 else plural(minutes // 60, "hour")


RULES = (backups, backup_stores, snapshots_without_login, *RECORDING_RULES)
