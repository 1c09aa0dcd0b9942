"""Whether `backup stream` records, by what it has noted in the state directory."""

from collections.abc import Iterator
from datetime import timedelta

from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.stream import SILENT_AFTER, Recording
from etcdpilot.model.units import plural, time_text

GAP_IS_NEWS = timedelta(days=1)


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
            "Repair that store. The recorder then copies what is missing.",
        )


RULES = (not_recording, not_copying, gaps_in_recording)
