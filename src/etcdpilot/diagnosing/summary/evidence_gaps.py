"""What the evidence does not show, in a few lines: silence is not a sign of health."""

from collections import defaultdict
from collections.abc import Iterator

from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.diagnosing.members.peer_url_rules import unconfirmed_peer_urls
from etcdpilot.diagnosing.pods.pod_rules import with_pod_gaps
from etcdpilot.model.advice import Advice, Command
from etcdpilot.model.etcd.capabilities import Capability
from etcdpilot.model.etcd.comparison import TOO_LARGE
from etcdpilot.model.etcd.releases import CHECKED_ON, FRESH_FOR
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.reports.evidence import NOT_ASKED, ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.known_backups import HashResult
from etcdpilot.model.reports.member_snapshots import Checksum
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.backup_settings import LastBackup
from etcdpilot.model.spec.cluster_spec import ClusterSpec


def gaps(evidence: ClusterEvidence) -> Iterator[Advice]:
    answering = [member for member in evidence.members if member.answers]
    if evidence.outdated and evidence.outdated.misleads:
        yield "the members, their hosts and their certificates: this machine is outdated"
        return
    yield from (f"the host {name}: {why}" for name, why in evidence.unread_hosts.items())
    if isinstance(evidence.entries, Unknown) and answering:
        yield f"the member list: {evidence.entries.why}"
    if isinstance(evidence.alarms, Unknown) and answering:
        yield f"alarms: {evidence.alarms.why}"
    yield from missing("speed of disks and network", answering, "metrics")
    yield from missing("options of etcd", answering, "arguments")
    yield from missing("the HTTP gateway", answering, "gateway")
    yield from missing("the v2 API", answering, "v2")
    yield from unconfirmed_peer_urls(evidence)
    yield from route_gaps(evidence)
    if lack := lacks(evidence, Capability.REPORT_PROGRESS):
        yield f"free space in the databases, and whether members lag: {lack}"
    if len(answering) > 1 and (lack := lacks(evidence, Capability.HASH_KEYS)):
        yield f"whether all members hold the same old revisions: {lack}"
    for host in evidence.hosts:
        if isinstance(host.observed, Unknown):
            yield f"the host of {host.name}: {host.observed.why}"
    if evidence.starts:
        from etcdpilot.diagnosing.failed_starts.start_findings import start_gaps

        yield from start_gaps(evidence)
    for gap in dict.fromkeys(each.gap for each in evidence.logs if each.gap):
        names = listed(each.member for each in evidence.logs if each.gap == gap)
        yield f"the last hour in the log of {names}: " + gap
    yield from event_gaps(evidence)
    yield from evidence.unseen_certificates
    yield from backup_gaps(evidence)
    yield from snapshot_gaps(evidence)
    yield from with_pod_gaps(host_gaps(evidence), evidence)
    if len(answering) > 1:
        yield from missing("whether all members hold the same data", answering, "hash")
    if answering:
        yield from deep_gaps(evidence)
        yield from release_gaps(evidence)


def release_gaps(evidence: ClusterEvidence) -> Iterator[str]:
    if evidence.now.date() > CHECKED_ON + FRESH_FOR:
        yield f"bugs of etcd that were fixed after {CHECKED_ON}: a newer etcdpilot may know them"


def backup_gaps(evidence: ClusterEvidence) -> Iterator[Advice]:
    """Name the command that reads the newest backup, if its file was not hashed."""
    backups = evidence.backups
    if not (backups and backups.newest and backups.newest_hash):
        return
    if backups.newest_hash.result is HashResult.UNREAD:
        command = reading_command(backups.newest, evidence.wanted)
        yield f"the file of the newest backup: {backups.newest_hash.why}; " + command


def snapshot_gaps(evidence: ClusterEvidence) -> Iterator[Advice]:
    """Name the snapshots that were not listed or not hashed. A silent host has its own line."""
    found = evidence.snapshots
    if found is None:
        return
    silent = {host.name for host in evidence.hosts if isinstance(host.observed, Unknown)}
    for folder in found.unread:
        if folder.member not in silent:
            yield f"the snapshots in {folder.place}: {folder.unread}"
    if found.best and found.best.checksum is Checksum.NOT_CHECKED:
        yield "the SHA-256 of the members' snapshots, which are large; " + Command("doctor --deep")
    if evidence.desired is None:
        yield "whether any copy of the data is off the members' hosts: only the state knows that"


def reading_command(backup: LastBackup, wanted: ClusterSpec | None) -> Command:
    """Return the command that hashes this backup: in a store, or saved as a file of its own."""
    store, is_in_store, _ = backup.where.partition(f"/{backup.name}")
    if not is_in_store:
        return Command("doctor --deep")
    listed_stores = wanted.backup.stores if wanted and wanted.backup else ()
    is_listed = any(each.url == store for each in listed_stores)
    return Command("backup verify latest").option("--store", None if is_listed else store)


def event_gaps(evidence: ClusterEvidence) -> Iterator[str]:
    """Name restarted containers whose health check may have pushed a kill out of the events."""
    restarted = {each.location.name for each in evidence.starts if each.restarts}
    restarted -= {each.target.name for each in evidence.memory_kills}
    engines = ((x.name, x.engine) for x in evidence.installed if x.name in restarted)
    if names := tuple(name for name, x in engines if x and x.check and x.program == "docker"):
        yield (
            f"earlier kills of {listed(names)} for lack of memory: Docker keeps only 256 events, "
            "and the kernel's log of the last hour shows none, or cannot be read"
        )


def host_gaps(evidence: ClusterEvidence) -> Iterator[Advice]:
    if evidence.installed:
        yield from other_hosts(evidence)
    elif not evidence.hosts:
        yield "the hosts: this cluster is reached only through its endpoints"


def lacks(evidence: ClusterEvidence, capability: Capability) -> str:
    """The reason if a member runs a release without it; otherwise empty."""
    releases = (each.version for each in statuses_of(evidence).values())
    return capability.lack if any(map(capability.is_missing_in, releases)) else ""


def other_hosts(evidence: ClusterEvidence) -> Iterator[Advice]:
    seen = {each.name for each in evidence.installed}
    others = tuple(x.name for x in evidence.members if x.entry and x.entry.name not in seen)
    if others:
        yield f"files and logs of {listed(others)}: they are read only on hosts that --host names and reaches"


def deep_gaps(evidence: ClusterEvidence) -> Iterator[Advice]:
    contents, write = evidence.contents, evidence.write
    if contents == NOT_ASKED:
        yield "a write, and the keys themselves: " + Command("doctor --deep")
    elif isinstance(contents, Unknown):
        yield f"the keys{'' if write else ', and a write'}: {contents.why}"
    elif contents.value.leases is None:
        lack = lacks(evidence, Capability.LIST_LEASES)
        yield f"the leases: {lack or 'this user may not list them'}"
    if write is not None and not write.checked:
        yield "a write: " + write.why
    for call in evidence.leader_calls:
        if not call.checked:
            yield f"the leases of {call.where}: " + call.why


def missing(what: str, members: list[MemberEvidence], field: str) -> Iterator[Advice]:
    """One line for each reason."""
    reasons: dict[Advice, list[str]] = defaultdict(list)
    for member in members:
        found = getattr(member, field)
        if isinstance(found, Unknown):
            reasons[f"{found.why}; " + found.remedy if found == TOO_LARGE else found.why].append(
                member.name
            )
    for why, names in reasons.items():
        where = "" if len(names) == len(members) else f" of {listed(names)}"
        yield f"{what}{where}: " + why


def route_gaps(evidence: ClusterEvidence) -> Iterator[str]:
    tried = {each.member for each in evidence.client_ports}
    if names := tuple(
        x.member for x in evidence.tunnels if not x.is_refused and x.member not in tried
    ):
        yield f"the clients' way to {listed(names)}: etcdpilot used SSH tunnels"
