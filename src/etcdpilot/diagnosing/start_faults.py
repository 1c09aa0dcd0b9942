"""Decides why a member does not start, from its log, its files and what the other members say.

A log tells of the past. So the files count more, and a line is dropped if they show that its cause
is gone.
"""

import re
import stat
from collections.abc import Iterator
from dataclasses import replace

from etcdpilot.diagnosing.cluster_state import metrics_of, quorum_of, standing, statuses_of
from etcdpilot.diagnosing.option_edits import installed_as
from etcdpilot.diagnosing.thresholds import LAST_HOUR, MANY_RESTARTS
from etcdpilot.diagnosing.unit_faults import (
    changed_since,
    files_at_fault,
    last_failure,
    with_culprits,
)
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.starts import (
    LATER,
    Crash,
    DataReport,
    ListedFile,
    LogReport,
    StartEvidence,
    StartFault,
    StartQuestion,
)
from etcdpilot.model.sentences import listed as in_words
from etcdpilot.model.spec.embedded_etcd import Embedded, K0s
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.units import size

WAL_FILE = 64 * 10**6  # etcd needs room for one at every start
BEFORE_SERVING = (StartFault.PORT, StartFault.OPTION, StartFault.CERTIFICATE, StartFault.RELEASE)
NOT_READ = DataReport()
OPENED = ("/db", ".snap", ".snap.db", ".wal", ".tmp")  # by etcd; people leave copies beside them


@dataclass(frozen=True, slots=True)
class FailedMember:
    """`faults`: what must be repaired, in this order. `is_supported`: the other members are known
    to have a quorum. That does not prove that they have its writes."""

    name: str
    seen: StartEvidence
    entry: MemberEntry | None
    is_supported: bool
    works: bool
    faults: tuple[Crash, ...] = ()
    loop: Crash | None = None  # how its runs end, if it is crash-looping

    @property
    def asked(self) -> StartQuestion:
        return self.seen.asked

    @property
    def data(self) -> DataReport:
        return self.seen.data.value if isinstance(self.seen.data, Known) else NOT_READ

    @property
    def log(self) -> LogReport:
        return self.seen.log.value if isinstance(self.seen.log, Known) else LogReport()

    @property
    def failure(self) -> Crash | None:
        return (self.log.repeated if self.works else last_failure(self.seen, self.log)) or self.loop

    @property
    def changed_file(self) -> str:
        """Name a file whose change may have cured its last failure."""
        crash = self.failure
        if crash is None or files_at_fault(crash, self.seen):
            return ""
        return changed_since(crash, self.seen, self.log)

    @property
    def is_empty(self) -> bool:
        """Known to have no data."""
        return isinstance(self.seen.data, Known) and not (self.data.has_wal or self.data.damage)

    @property
    def has_no_write(self) -> bool:
        return isinstance(self.seen.data, Known) and self.data.has_no_write

    @property
    def must_keep_running(self) -> bool:
        """Only its process has its data. A quorum can do without an idle member's deleted data."""
        is_spare = self.is_supported and not (self.works or self.seen.displaced)
        return self.seen.is_detached and not is_spare

    @property
    def is_spoiled(self) -> bool:
        return any(each.fault.spoils_data for each in self.faults)

    @property
    def stored_urls(self) -> tuple[str, ...]:
        """Return its own peer URLs in the member list of its data."""
        own = (x.peer_urls for x in self.data.stored if as_hex(x.id) == self.data.member_id)
        return next(own, ())

    @property
    def first_peers(self) -> list[str]:
        return re.findall(r"=(\w+://[^,\s]+)", self.asked.options.get("initial-cluster", ""))

    @property
    def foreign_files(self) -> tuple[ListedFile, ...]:
        """Those of its data that its user probably cannot use."""
        own = (x for x in self.seen.files if stat.S_ISDIR(x.mode) or x.path.endswith(OPENED))
        own = (each for each in own if not each.path.endswith("/lost+found"))
        return tuple(each for each in own if not is_usable(each, self.seen.uid))


def is_usable(file: ListedFile, uid: int) -> bool:
    """Its groups are not known, so they get the benefit of the doubt."""
    needed = 0o7 if stat.S_ISDIR(file.mode) else 0o6
    modes = (file.mode >> 6,) if file.uid == uid else (file.mode >> 3, file.mode)
    return not uid or any(each & needed == needed for each in modes)


def member_for(
    asked: StartQuestion, evidence: ClusterEvidence, own_id: str = ""
) -> MemberEvidence | None:
    """Another etcd may have taken its ports, so a member that answers must have its name too."""
    if evidence.managed:
        return next((each for each in evidence.members if each.name == asked.name), None)
    listed = [(each, each.entry) for each in evidence.members if each.entry is not None]
    installed = installed_as(asked, evidence)
    name = running_name(installed, evidence) if installed else asked.name
    named = [(each, entry) for each, entry in listed if entry.name == name]
    at_urls = [(x, entry) for x, entry in listed if set(entry.peer_urls) & set(asked.peer_urls)]
    of_data = [(each, entry) for each, entry in listed if as_hex(entry.id) == own_id]
    silent = [(x, entry) for x, entry in (*at_urls, *of_data) if not standing(x, evidence).works]
    if asked.host and "initial-advertise-peer-urls" not in asked.options:  # its file may be gone
        on_host = [(x, entry) for x, entry in listed if f"//{asked.host}:" in str(entry.peer_urls)]
        silent += [(x, entry) for x, entry in on_host if not standing(x, evidence).works]
    both = [each for each in named if each in at_urls]
    return next((each for each, _ in (*both, *silent, *named)), None)


def running_name(member: InstalledMember, evidence: ClusterEvidence) -> str:
    """Return the name of its process, which its files may have lost since that started."""
    if not member.has_untried_files:
        return member.name
    if member.seen.running is not None:
        return member.seen.running.get("name") or "default"
    # The process has read a configuration file, so only the member list still has the name.
    on_host = [
        entry.name
        for entry in entries_of(evidence)
        if any(url.host in member.seen.addresses for url in urls_in(*entry.peer_urls))
    ]
    is_only_one = len(on_host) == 1 and len(member.data_on_host) <= 1
    return on_host[0] if is_only_one and on_host[0] else member.name


def failed_members(evidence: ClusterEvidence) -> tuple[FailedMember, ...]:
    found = (failed_member(each, evidence) for each in evidence.starts)
    return tuple(replace(each, faults=tuple(faults_of(each, evidence))) for each in found)


def failed_member(seen: StartEvidence, evidence: ClusterEvidence) -> FailedMember:
    own_id = seen.data.value.member_id if isinstance(seen.data, Known) else ""
    member = member_for(seen.asked, evidence, own_id)
    works = member is not None and bool(standing(member, evidence).works)
    if seen.runs is False and member is not None and standing(member, evidence).runs_in_vain:
        seen = replace(seen, runs=None)  # its process was not recognised
    name, entry = seen.asked.name, member.entry if member else None
    found = FailedMember(
        member.name if member and entry and entry.name else name, seen, entry, False, works
    )
    known = {*found.first_peers, *(url for _, _, urls in found.data.members for url in urls)}
    others = (url for each in entries_of(evidence) for url in each.peer_urls)
    is_ours = entry is not None or bool((known - set(seen.asked.peer_urls)).intersection(others))
    is_ours |= found.is_empty and is_outsider(found, evidence)  # a founder names only itself
    # The kubelet starts a stopped member again. Another one may have been stopped on purpose.
    comes_back = bool(evidence.manager.stopped_by) and not seen.asked.obstacle
    is_recent = has_run_less(LAST_HOUR, member, evidence) if works else comes_back
    loop = found.log.cut_short if is_recent and seen.restarts >= MANY_RESTARTS else None
    return replace(found, is_supported=is_ours and quorum_of(evidence).holds, loop=loop)


def has_run_less(seconds: float, member: MemberEvidence | None, evidence: ClusterEvidence) -> bool:
    metrics = metrics_of(evidence).get(member.name) if member else None
    return metrics is not None and evidence.now.timestamp() - metrics.started < seconds


def is_outsider(member: FailedMember, evidence: ClusterEvidence) -> bool:
    """Tell whether the member list lacks it, unless that is of an etcd that has taken its ports."""
    return bool(entries_of(evidence)) and member.entry is None and not member.seen.listeners


def is_unfounded(evidence: ClusterEvidence) -> bool:
    """Tell whether all founders were seen, and none has data or has logged a run."""
    members = failed_members(evidence)
    blank = (each for each in members if each.is_empty or each.data.never_had_leader)
    unused = (x for x in blank if not (x.log.has_served or x.seen.unmounted))
    urls = {url for each in unused for url in each.asked.peer_urls}
    return all(each.first_peers and urls.issuperset(each.first_peers) for each in members)


def entries_of(evidence: ClusterEvidence) -> tuple[MemberEntry, ...]:
    return evidence.entries.value if isinstance(evidence.entries, Known) else ()


def faults_of(member: FailedMember, evidence: ClusterEvidence) -> Iterator[Crash]:
    """At most one of its surroundings, and then one of its data."""
    if place := member.seen.unmounted:  # whatever lies there now is not its data
        yield Crash("", StartFault.DISK_FAILS, f"the disk of its data is not mounted at {place}")
        return
    if member.works:
        if member.failure and not member.changed_file:
            yield with_culprits(member.failure, member.seen)
        elif crash := fault_while_running(member) or apart(member, evidence):
            yield crash
        return
    if member.must_keep_running and (crash := fault_while_running(member)):
        yield crash
        return
    logged = logged_fault(member, evidence)
    of_data = data_fault(member, evidence)
    if member.seen.is_detached and (member.seen.resume or member.is_empty) and not evidence.managed:
        of_data = Crash("", StartFault.LOST_DATA, "its database or WAL was deleted")
    if logged and logged.fault.spoils_data:
        of_data, logged = replace(of_data or logged, line=logged.line), None
    elif logged and of_data and logged.fault in (StartFault.UNKNOWN, StartFault.MEMBER_LIST):
        of_data, logged = replace(of_data, line=logged.line), None
    around = explained_fault(logged, member) if logged else unlogged_fault(member)
    if not (around or of_data):
        around = apart(member, evidence)
    yield from filter(None, (around, of_data))


def logged_fault(member: FailedMember, evidence: ClusterEvidence) -> Crash | None:
    """Return what is left of its last failure beside what was observed since.

    This is the one place where an observation outranks the line with which a member has failed.
    """
    log, seen = member.log, member.seen
    crash = member.failure
    if crash is None or member.changed_file:
        is_locked = log.waiting and log.waiting.fault is StartFault.LOCKED and seen.runs
        return log.waiting if is_locked else None
    if crash.fault.spoils_data and crash.fault is not StartFault.LOST_DATA:
        place = f"{member.asked.data}/member"
        is_new = any(x.path == place and x.changed > log.written + LATER for x in seen.files)
        may_be_whole = member.data.has_wal or not isinstance(seen.data, Known)
        if member.is_empty or (is_new and may_be_whole and not member.data.unchecked):
            return None
    if crash.fault is StartFault.LOST_DATA and member.entry and not member.entry.client_urls:
        return None if member.is_empty else crash  # it was added again
    if crash.fault is StartFault.PORT and seen.listeners == ():
        return None
    if crash.line and crash.fault in BEFORE_SERVING and has_got_further(member, evidence):
        return None
    return failed_join(crash, evidence) if crash.entry.endswith("nobody-to-join") else crash


def has_got_further(member: FailedMember, evidence: ClusterEvidence) -> bool:
    """Tell whether the process that runs now has given us its status, and has logged no failure."""
    asked, started = member_for(member.asked, evidence), member.seen.started
    if asked is None or asked.signs.answer is None or started is None or not evidence.asked_at:
        return False
    is_same = started < evidence.asked_at.timestamp() - LATER
    return is_same and max(member.log.written, member.log.failed_at) < started


def failed_join(crash: Crash, evidence: ClusterEvidence) -> Crash:
    """Its log says that nobody answers. Members that answer us in any way need no start."""
    serving = tuple(each.name for each in evidence.members if isinstance(each.read, Known))
    running = tuple(
        each.name
        for each in evidence.members
        if each.answers or each.signs.refuses_tls or standing(each, evidence).runs_in_vain
    )
    if not (serving or running):
        return crash
    others = (
        f"the serving cluster of {in_words(serving)}"
        if serving
        else f"the running etcd of {in_words(running)}"
    )
    return replace(
        crash,
        sentence=f"it tries to join, but cannot connect to {others}",
        general_todo="Check their URLs in its `initial-cluster`, its peer certificate and CA, and that its host "
        "reaches their peer ports.",
    )


def is_failed_join(member: FailedMember, evidence: ClusterEvidence) -> bool:
    """Tell whether k3s or the like has added it as a member, and it has never taken part."""
    is_awaited = member.entry is not None and not member.entry.client_urls
    cannot_join = any(each.entry.endswith("nobody-to-join") for each in member.faults)
    return isinstance(evidence.manager, Embedded) and (is_awaited or cannot_join)


def explained_fault(crash: Crash, member: FailedMember) -> Crash:
    """With what its host shows now."""
    seen, sentence = member.seen, crash.sentence
    if (named := with_culprits(crash, seen)) != crash:
        return named
    # A new cluster has the version 3.0 until its members have agreed on one.
    minors = re.findall(r"\b3\.([1-9]\d*)", f"{member.data.version} {member.log.version}")
    if crash.fault is StartFault.UNKNOWN and minors and int(minors[-1]) > int(minors[0]) + 1:
        crash, sentence = replace(crash, fault=StartFault.RELEASE), "its binary is too new"
    if crash.fault is StartFault.PERMISSION:
        sentence = wrong_owner(member) or denial(crash, member.asked)
    elif crash.fault is StartFault.DISK_FULL and seen.free_bytes is not None:
        left = "no inodes" if seen.free_inodes == 0 else size(seen.free_bytes)
        sentence = f"the disk of {member.asked.data} {'is' if is_full(seen) else 'was'} full, and has {left} left"
    elif crash.fault is StartFault.PORT and (taken := listener(crash, seen)):
        sentence = f"its port is in use: {taken[1] or 'another program'} listens on {taken[0]}"
    elif crash.fault is StartFault.DISK_FAILS and seen.is_read_only:
        sentence = f"the file system of {member.asked.data} is mounted read-only"
    elif crash.fault is StartFault.CERTIFICATE and not crash.values:
        # etcd loads the pair for peers before it starts, and that for clients in a listener.
        ports = {"discovery failed": ["peer-"], "listener failed": [""]}
        for port in ports.get(crash.line.partition(":")[0], ["peer-", ""]):
            if key := member.asked.options.get(f"{port}key-file"):
                sentence += f"; see {key} and {member.asked.options.get(f'{port}cert-file')}"
    elif crash.fault is StartFault.RELEASE and member.data.version and member.log.version:
        sentence += (
            f" (the data is of etcd {member.data.version}, the binary is {member.log.version})"
        )
    elif crash.fault is StartFault.MEMBER_LIST and member.is_supported and not member.entry:
        return replace(crash, fault=StartFault.NOT_ADDED, sentence=not_added(member))
    return replace(crash, sentence=sentence)


def denial(crash: Crash, asked: StartQuestion) -> str:
    sentence = (
        f"it may not read or write {denied_path(crash) or 'one of its files'} (permission denied)"
    )
    is_mounted = asked.log.container and not asked.is_data_guessed
    return f"{sentence}. On the host, its data is {asked.data}" if is_mounted else sentence


def denied_path(crash: Crash) -> str:
    found = re.search(r"(/[^\s:]+): permission denied", crash.line)
    return found[1] if found else ""


def not_added(member: FailedMember) -> str:
    return f"it was not added to the cluster: {member.asked.peer_urls[0]} is not in the member list"


def unlogged_fault(member: FailedMember) -> Crash | None:
    """What will keep it from starting."""
    if member.seen.runs is not False:
        return None
    if sentence := wrong_owner(member):
        return Crash("", StartFault.PERMISSION, sentence)
    if member.seen.is_read_only:
        return explained_fault(Crash("", StartFault.DISK_FAILS), member)
    if 0 in (member.seen.free_bytes, member.seen.free_inodes):
        return explained_fault(Crash("", StartFault.DISK_FULL), member)
    if member.seen.listeners:
        return explained_fault(Crash("", StartFault.PORT), member)
    if member.is_empty and member.is_supported and not member.entry:
        return Crash("", StartFault.NOT_ADDED, not_added(member))
    return None


def fault_while_running(member: FailedMember) -> Crash | None:
    """Owners count only under systemd, which shows the files of a dynamic user as nobody's."""
    seen = member.seen
    if seen.displaced:
        sentence = (
            f"its next start would use {member.asked.data}, which is not the data it has open"
        )
        return Crash("", StartFault.DISK_FAILS, sentence)
    if seen.is_detached:
        return Crash(
            "", StartFault.DISK_FAILS, "its database or WAL was deleted, or is hidden by a mount"
        )
    if seen.is_read_only and seen.files:
        return explained_fault(Crash("", StartFault.DISK_FAILS), member)
    has_owners = seen.unit.properties and all(each.owner != "nobody" for each in seen.files)
    sentence = wrong_owner(member) if has_owners else ""
    return Crash("", StartFault.PERMISSION, sentence) if sentence else None


def is_full(seen: StartEvidence) -> bool:
    """A file that was prepared for the WAL is used again."""
    prepared = sum(each.size for each in seen.files if each.path.endswith(".tmp"))
    is_small = seen.free_bytes is not None and seen.free_bytes + prepared < WAL_FILE
    return is_small or seen.free_inodes == 0 or seen.free_bytes == 0


def ways_to_free_disk(name: str, evidence: ClusterEvidence) -> Remedy:
    """Name the files of etcd that can go from the disk of this member."""
    fillers = dict(evidence.fillers).get(name)
    if fillers is None:
        return Remedy("Kept copies of old data may fill it. To list them:", Command("backup list"))
    return fillers.ways_to_free()


def wrong_owner(member: FailedMember) -> str:
    for file in member.foreign_files:
        if file.uid == member.seen.uid:
            return f"its user may not write {file.path}, whose mode is {stat.S_IMODE(file.mode):o}"
        return f"{file.path} belongs to {file.owner}, but etcd runs as {member.asked.user}"
    return ""


def listener(crash: Crash, seen: StartEvidence) -> tuple[str, str] | None:
    port = re.search(r"(:\d+): bind", crash.line)
    return next((x for x in seen.listeners or () if not port or x[0].endswith(port[1])), None)


def data_fault(member: FailedMember, evidence: ClusterEvidence) -> Crash | None:
    if sentence := foreign_data(member, evidence):
        return Crash("", StartFault.FOREIGN_DATA, sentence)
    data = member.data
    listed_ids = {as_hex(each.id) for each in entries_of(evidence)}
    if member.is_supported and data.member_id and data.member_id not in listed_ids:
        again = ", and was added again with a new ID" if member.entry else ""
        sentence = f"it still has the data of the member {data.member_id}, which was removed from the cluster{again}"
        if len({each.cluster_id for each in statuses_of(evidence).values()}) > 1:
            sentence = (
                f"it has the data of the member {data.member_id}, which the others do not list"
            )
        return Crash("", StartFault.REMOVED, sentence)
    if data.damage:
        return Crash("", data.damage[0].fault, ", and ".join(x.sentence for x in data.damage))
    has_run = bool(member.entry.client_urls) if member.entry else member.log.has_served
    is_out = member.is_supported and member.entry is None
    is_down = member.seen.runs is False or bool(member.log.crash)
    if member.entry and isinstance(evidence.manager, K0s):  # its unit runs while it tries to join
        is_down |= member.seen.listeners == ()
    if member.is_empty and has_run and is_down and not is_out:
        sentence = f"it has lost its data, and {member.asked.data} is empty or missing"
        return Crash("", StartFault.LOST_DATA, sentence)
    return None


def foreign_data(member: FailedMember, evidence: ClusterEvidence) -> str:
    """The WAL begins with the IDs of its member and of its cluster."""
    data, place = member.data, member.asked.data
    clusters = {
        as_hex(each.status.value.cluster_id)
        for each in evidence.members
        if isinstance(each.status, Known) and isinstance(each.read, Known)
    }
    if member.is_supported and data.cluster_id and clusters and data.cluster_id not in clusters:
        return (
            f"{place} has the data of another cluster (cluster ID mismatch: {data.cluster_id}, and the other members "
            f"have {min(clusters)})"
        )
    listed = (
        [(as_hex(x.id), x.name, x.peer_urls) for x in entries_of(evidence)]
        if member.is_supported
        else data.members
    )
    owners = [(name, urls) for each, name, urls in listed if each == data.member_id]
    own = {each for each, _, urls in listed if set(urls) & set(member.asked.peer_urls)}
    is_new = member.is_supported and member.entry is None
    if owners and (own or is_new) and data.member_id not in own:
        return f"{place} is a copy of the data of another member, {owners[0][1][0]} (ID {data.member_id})"
    return ""


def apart(member: FailedMember, evidence: ClusterEvidence) -> Crash | None:
    """Members log the calls of another cluster, whichever of the two is at fault."""
    waiting, answering = member.log.waiting, sum(each.answers for each in evidence.members)
    if waiting is None or waiting.fault is not StartFault.OTHER_CLUSTER:
        return None
    if evidence.managed or answering > 1 or not (member.works or member.seen.runs):
        return None
    own = f" Its own is {member.data.cluster_id}" if member.data.cluster_id else ""
    return replace(
        waiting,
        sentence=f"it and another member have different cluster IDs.{own}".removesuffix("."),
    )
