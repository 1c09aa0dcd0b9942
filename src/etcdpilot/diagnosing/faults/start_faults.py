"""Decides why a member does not start, from its log, its files and what the other members say.

A log tells of the past. So the files count more, and a line is dropped if they show that its cause
is gone.
"""

import re
import stat
from collections.abc import Iterator
from copy import replace

from etcdpilot.diagnosing.cluster_state import (
    metrics_of,
    quorum_of,
    serving_apart,
    standing,
    statuses_of,
)
from etcdpilot.diagnosing.faults.unit_faults import (
    changed_since,
    directives,
    files_at_fault,
    last_failure,
    with_culprits,
)
from etcdpilot.diagnosing.thresholds import LAST_HOUR, MANY_RESTARTS
from etcdpilot.diagnosing.wording.option_edits import installed_as
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.knowledge import Known
from etcdpilot.model.repair_picture import Seat
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.member_view import HostAccess, MemberView
from etcdpilot.model.reports.starts import (
    DAMAGES,
    LATER,
    Crash,
    DataReport,
    MemberLocation,
    Probe,
    StartEvidence,
    StartFault,
)
from etcdpilot.model.sentences import listed as in_words
from etcdpilot.model.spec.embedded_etcd import Embedded, K0s
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.member_state import Standing
from etcdpilot.model.units import size

BEFORE_SERVING = (StartFault.PORT, StartFault.OPTION, StartFault.CERTIFICATE, StartFault.RELEASE)


def member_for(
    location: MemberLocation, evidence: ClusterEvidence, own_id: str = ""
) -> MemberEvidence | None:
    """Find the member that belongs to this etcd on a host. With a cluster file, the name decides.

    Otherwise the order is: same name and peer URL; a member that does not work, by peer URL,
    `own_id` (the ID in its data) or host; the name alone. Another etcd may have taken its ports.
    """
    if evidence.managed:
        return evidence.member(location.name)
    installed = installed_as(location, evidence)
    name = running_name(installed, evidence) if installed else location.name
    # Without its own peer URL, as when its file is gone, its host must identify it.
    is_known_by_host = location.host and "initial-advertise-peer-urls" not in location.options
    named, at_urls, with_id, on_host = [], [], [], []
    for member in evidence.members:
        if member.entry is None:
            continue
        if member.entry.name == name:
            named.append(member)
        if set(member.entry.peer_urls) & set(location.peer_urls):
            at_urls.append(member)
        if as_hex(member.entry.id) == own_id:
            with_id.append(member)
        if is_known_by_host and f"//{location.host}:" in str(member.entry.peer_urls):
            on_host.append(member)
    certain = [member for member in named if member in at_urls]
    silent = [each for each in (*at_urls, *with_id, *on_host) if not standing(each, evidence).works]
    return next(iter((*certain, *silent, *named)), None)


def running_name(member: InstalledMember, evidence: ClusterEvidence) -> str:
    """Return the name of the member's process, which its edited files may no longer have."""
    if not member.has_untried_files:
        return member.name
    if member.seen.running is not None:
        return member.seen.running.get("name") or "default"
    # The process has read a configuration file, so only the member list still has the name.
    on_host = []
    for entry in evidence.member_list:
        if any(url.host in member.seen.addresses for url in urls_in(*entry.peer_urls)):
            on_host.append(entry.name)
    is_only_one = len(on_host) == 1 and len(member.data_on_host) <= 1
    return on_host[0] if is_only_one and on_host[0] else member.name


def view_of(
    name: str,
    member: MemberEvidence | None,
    installed: InstalledMember | None,
    evidence: ClusterEvidence,
) -> MemberView:
    """Join the answers of a member with its files. One that nobody has asked counts as down."""
    entry = member.entry if member else None
    return MemberView(
        name,
        Seat.LEARNER if entry and entry.is_learner else Seat.VOTER,
        standing(member, evidence) if member else Standing.DOWN,
        member,
        entry.peer_urls if entry else (),
        host=HostAccess.READ if installed else HostAccess.UNREAD,
        installed=installed,
    )


def failed_members(evidence: ClusterEvidence) -> tuple[MemberView, ...]:
    """Return each member whose log and data were examined, with the faults that they show.

    One that no member list has is a voter, unless it is known to be out.
    """
    members = []
    for examination in evidence.starts:
        member = failed_member(examination, evidence)
        member = replace(member, faults=tuple(faults_of(member, evidence)))
        is_out = member.is_supported or is_outsider(member, evidence) or not member.may_vote
        if member.entry is None and (is_out or runs_empty_beside_list(member, evidence)):
            member = replace(member, seat=Seat.OUT)
        members.append(member)
    return tuple(members)


def failed_member(examination: StartEvidence, evidence: ClusterEvidence) -> MemberView:
    """Match an examined etcd with the member list, and decide how it fails or crash-loops.

    It also notes whether the others have a quorum. The faults are not filled in yet.
    """
    location = examination.location
    member = member_for(location, evidence, examination.data_report.member_id)
    name = member.name if member and member.entry and member.entry.name else location.name
    view = view_of(name, member, installed_as(location, evidence), evidence)
    if examination.runs is False and view.standing.runs_in_vain:
        examination = replace(examination, runs=None)  # its process was not recognised
    view = replace(view, examination=examination)
    is_ours = view.entry is not None or names_listed_peer(view, evidence)
    is_ours |= view.is_empty and is_outsider(view, evidence)  # a founder names only itself
    # The kubelet starts a stopped member again. Another one may have been stopped on purpose.
    comes_back = bool(evidence.manager.stopped_by) and not location.obstacle
    is_recent = has_run_less(LAST_HOUR, member, evidence) if view.works else comes_back
    loop = view.log.cut_short if is_recent and examination.restarts >= MANY_RESTARTS else None
    failure = (view.log.repeated if view.works else last_failure(examination, view.log)) or loop
    return replace(
        view,
        failure=failure,
        changed_file=file_changed_after(failure, view),
        loop=loop,
        is_supported=is_ours and quorum_of(evidence).holds,
        hides_only_copy=examination.is_detached and member in serving_apart(evidence),
    )


def file_changed_after(crash: Crash | None, member: MemberView) -> str:
    """Name a file whose change since this failure may have cured it, or return ""."""
    if crash is None or files_at_fault(crash, member.examination):
        return ""
    if member.examination.has_pending_edit and not (member.works or crash.fault.spoils_data):
        return "its file of supervisord"
    return changed_since(crash, member.examination, member.log)


def names_listed_peer(member: MemberView, evidence: ClusterEvidence) -> bool:
    """Tell whether its options or its data name another member that the member list has too."""
    peer_urls = set(member.first_peers)
    for _, _, urls in member.data.members:
        peer_urls.update(urls)
    peer_urls -= set(member.location.peer_urls)
    return any(peer_urls.intersection(entry.peer_urls) for entry in evidence.member_list)


def has_run_less(seconds: float, member: MemberEvidence | None, evidence: ClusterEvidence) -> bool:
    """Tell whether the member's metrics show that it has started less than so many seconds ago."""
    metrics = metrics_of(evidence).get(member.name) if member else None
    return metrics is not None and evidence.now.timestamp() - metrics.started < seconds


def is_outsider(member: MemberView, evidence: ClusterEvidence) -> bool:
    """Tell whether there is a member list, and it lacks this member.

    The list does not count if another etcd has taken the member's ports: it may be that one's.
    """
    return bool(evidence.member_list) and member.entry is None and not member.examination.listeners


def runs_empty_beside_list(member: MemberView, evidence: ClusterEvidence) -> bool:
    """Tell whether it runs without any write, and the member list is that of other members.

    So does a host that a rebuild has left out, and that returns without its data. Its ports are
    taken, but by itself.
    """
    return bool(evidence.member_list and member.examination.runs) and member.has_no_write


def is_unfounded(evidence: ClusterEvidence) -> bool:
    """Tell whether the cluster has never formed: no founder has data, or has ever served clients.

    All members of `initial-cluster` must have been examined. It is also true if none at all was.
    """
    members = failed_members(evidence)
    urls: set[str] = set()
    for member in members:
        is_blank = member.is_empty or member.data.never_had_leader
        if is_blank and not (member.log.has_served or member.examination.unmounted):
            urls.update(member.location.peer_urls)
    return all(member.first_peers and urls.issuperset(member.first_peers) for member in members)


def faults_of(member: MemberView, evidence: ClusterEvidence) -> Iterator[Crash]:
    """Yield a member's faults: at most one of its surroundings, then at most one of its data.

    A member that works, or whose disk is not mounted, has at most one in all.
    """
    if place := member.examination.unmounted:  # whatever lies there now is not its data
        yield Crash("", StartFault.DISK_FAILS, f"the disk of its data is not mounted at {place}")
        return
    if member.works:
        if member.failure and not member.changed_file:
            yield with_culprits(member.failure, member.examination)
        elif crash := fault_while_running(member) or cluster_id_mismatch(member, evidence):
            yield crash
        return
    if member.must_keep_running and (crash := fault_while_running(member)):
        yield crash
        return
    logged = logged_fault(member, evidence)
    of_data = data_fault(member, evidence)
    if (
        member.examination.is_detached
        and (member.examination.resume or member.is_empty)
        and not evidence.managed
    ):
        of_data = Crash("", StartFault.LOST_DATA, "its database or WAL was deleted")
    if logged and logged.fault.spoils_data:
        of_data, logged = replace(of_data or logged, line=logged.line), None
    elif logged and of_data and logged.fault in (StartFault.UNKNOWN, StartFault.MEMBER_LIST):
        of_data, logged = replace(of_data, line=logged.line), None
    of_surroundings = explained_fault(logged, member) if logged else unlogged_fault(member)
    if not (of_surroundings or of_data):
        of_surroundings = cluster_id_mismatch(member, evidence)
    yield from filter(None, (of_surroundings, of_data))


def logged_fault(member: MemberView, evidence: ClusterEvidence) -> Crash | None:
    """Return the member's last logged failure, unless observations show that its cause is gone.

    This is the one place where an observation outranks the line with which a member has failed.
    """
    log, examination = member.log, member.examination
    crash = member.failure
    if crash is None or member.changed_file:
        is_locked = log.waiting and log.waiting.fault is StartFault.LOCKED and examination.runs
        return log.waiting if is_locked else None
    if crash.fault.spoils_data and crash.fault is not StartFault.LOST_DATA:
        place = f"{member.location.data}/member"
        changes = (file.changed for file in examination.files if file.path == place)
        is_new = any(changed > log.written + LATER for changed in changes)
        may_be_whole = member.data.has_wal or not isinstance(examination.data, Known)
        if member.is_empty or (is_new and may_be_whole and not member.data.unchecked):
            return None
    if Probe.HOST in examination.failed_probes and crash.fault not in DAMAGES:
        return None  # its host may show that this is over, or that only a disk is not mounted
    if crash.fault is StartFault.LOST_DATA and member.entry and not member.entry.client_urls:
        return None if member.is_empty else crash  # it was added again
    if crash.fault is StartFault.REMOVED and is_emptied_voter(member, evidence):
        return None  # that was its first ID
    if crash.fault is StartFault.PORT and examination.listeners == ():
        return None
    if now_present(crash, member, evidence):
        return None
    if crash.line and crash.fault in BEFORE_SERVING and has_got_further(member, evidence):
        return None
    return (
        explained_join_failure(crash, evidence) if crash.entry.endswith("nobody-to-join") else crash
    )


def now_present(crash: Crash, member: MemberView, evidence: ClusterEvidence) -> str:
    """Name the address or host name that the log misses, if its host has that now.

    At a boot, the network can come after etcd. A unit with a network of its own never gets it.
    """
    examination, installed = member.examination, member.installed
    subject = "".join(crash.values[:1])
    if directives(examination, ["PrivateNetwork", "NetworkNamespacePath"]):
        return ""
    if crash.entry == "foreign-address":
        address = subject.rpartition(":")[0].strip("[]")
        return f"the address {address}" if address in examination.addresses else ""
    if crash.entry == "unknown-name" and installed and installed.seen.resolved.get(subject):
        return f"the name {subject}"
    return ""


def has_got_further(member: MemberView, evidence: ClusterEvidence) -> bool:
    """Tell whether the member's present process has given us its status, and logged no failure."""
    answering, started = member_for(member.location, evidence), member.examination.started
    if (
        answering is None
        or answering.signs.answer is None
        or started is None
        or not evidence.asked_at
    ):
        return False
    is_same = started < evidence.asked_at.timestamp() - LATER
    return is_same and max(member.log.written, member.log.failed_at) < started


def explained_join_failure(crash: Crash, evidence: ClusterEvidence) -> Crash:
    """Reword the failure "nobody to join" if other members do run: then it cannot connect to them.

    Members that answer us in any way need no start.
    """
    serving = tuple(member.name for member in evidence.members if isinstance(member.read, Known))
    running = tuple(
        member.name
        for member in evidence.members
        if member.answers or member.signs.refuses_tls or standing(member, evidence).runs_in_vain
    )
    if not (serving or running):
        return crash
    if serving:
        others = f"the serving cluster of {in_words(serving)}"
    else:
        others = f"the running etcd of {in_words(running)}"
    return replace(
        crash,
        sentence=f"it tries to join, but cannot connect to {others}",
        general_todo="Check their URLs in its `initial-cluster`, its peer certificate and CA, and that its host "
        "reaches their peer ports.",
    )


def is_failed_join(member: MemberView, evidence: ClusterEvidence) -> bool:
    """Tell whether k3s or the like has added it as a member, and it has never taken part."""
    is_awaited = member.entry is not None and not member.entry.client_urls
    cannot_join = any(fault.entry.endswith("nobody-to-join") for fault in member.faults)
    return isinstance(evidence.manager, Embedded) and (is_awaited or cannot_join)


def explained_fault(crash: Crash, member: MemberView) -> Crash:
    """Make a crash more exact with what the host shows now, such as the file or port at fault."""
    examination, sentence = member.examination, crash.sentence
    if (named := with_culprits(crash, examination)) != crash:
        return named
    # A new cluster has the version 3.0 until its members have agreed on one.
    minors = re.findall(r"\b3\.([1-9]\d*)", f"{member.data.version} {member.log.version}")
    if crash.fault is StartFault.UNKNOWN and minors and int(minors[-1]) > int(minors[0]) + 1:
        crash, sentence = replace(crash, fault=StartFault.RELEASE), "its binary is too new"
    if crash.fault is StartFault.PERMISSION:
        sentence = wrong_owner(member) or permission_denied_text(crash, member.location)
    elif crash.fault is StartFault.DISK_FULL and examination.free_bytes is not None:
        left = "no inodes" if examination.free_inodes == 0 else size(examination.free_bytes)
        sentence = f"the disk of {member.location.data} {'is' if examination.is_disk_full else 'was'} full, and has {left} left"
    elif crash.fault is StartFault.PORT and (taken := port_holder(crash, examination)):
        sentence = f"its port is in use: {taken[1] or 'another program'} listens on {taken[0]}"
    elif crash.fault is StartFault.DISK_FAILS and examination.is_read_only:
        sentence = f"the file system of {member.location.data} is mounted read-only"
    elif crash.fault is StartFault.CERTIFICATE and not crash.values:
        # etcd loads the pair for peers before it starts, and that for clients in a listener.
        ports = {"discovery failed": ["peer-"], "listener failed": [""]}
        for port in ports.get(crash.line.partition(":")[0], ["peer-", ""]):
            if key := member.location.options.get(f"{port}key-file"):
                sentence += f"; see {key} and {member.location.options.get(f'{port}cert-file')}"
    elif crash.fault is StartFault.RELEASE and member.data.version and member.log.version:
        sentence += (
            f" (the data is of etcd {member.data.version}, the binary is {member.log.version})"
        )
    elif crash.fault is StartFault.MEMBER_LIST and member.is_supported and not member.entry:
        return replace(crash, fault=StartFault.NOT_ADDED, sentence=not_added(member))
    return replace(crash, sentence=sentence)


def permission_denied_text(crash: Crash, location: MemberLocation) -> str:
    """Say which file etcd was denied, and for a container, where its data is on the host."""
    sentence = (
        f"it may not read or write {denied_path(crash) or 'one of its files'} (permission denied)"
    )
    is_mounted = location.log.container and not location.is_data_guessed
    return f"{sentence}. On the host, its data is {location.data}" if is_mounted else sentence


def denied_path(crash: Crash) -> str:
    """Return the path before "permission denied" in the crash's log line, or an empty string."""
    match = re.search(r"(/[^\s:]+): permission denied", crash.line)
    return match[1] if match else ""


def not_added(member: MemberView) -> str:
    """Return the sentence that this member's peer URL is not in the member list."""
    return (
        f"it was not added to the cluster: {member.location.peer_urls[0]} is not in the member list"
    )


def unlogged_fault(member: MemberView) -> Crash | None:
    """Return what will keep a stopped member from starting, although its log shows no failure.

    That is a wrong owner, a read-only or full disk, a port in use, or a missing `member add`.
    """
    if member.examination.runs is not False:
        return None
    if sentence := wrong_owner(member):
        return Crash("", StartFault.PERMISSION, sentence)
    if member.examination.is_read_only:
        return explained_fault(Crash("", StartFault.DISK_FAILS), member)
    if 0 in (member.examination.free_bytes, member.examination.free_inodes):
        return explained_fault(Crash("", StartFault.DISK_FULL), member)
    if member.examination.listeners:
        return explained_fault(Crash("", StartFault.PORT), member)
    if member.is_empty and member.is_supported and not member.entry:
        return Crash("", StartFault.NOT_ADDED, not_added(member))
    return None


def fault_while_running(member: MemberView) -> Crash | None:
    """Return a fault of a running member's data: it is deleted, hidden, read-only, or not its own.

    Owners count only under systemd, which shows the files of a dynamic user as nobody's.
    """
    examination = member.examination
    if examination.displaced:
        sentence = (
            f"its next start would use {member.location.data}, which is not the data it has open"
        )
        return Crash("", StartFault.DISK_FAILS, sentence)
    if examination.is_detached:
        return Crash(
            "", StartFault.DISK_FAILS, "its database or WAL was deleted, or is hidden by a mount"
        )
    if examination.is_read_only and examination.files:
        return explained_fault(Crash("", StartFault.DISK_FAILS), member)
    has_owners = examination.unit.properties and all(
        file.owner != "nobody" for file in examination.files
    )
    sentence = wrong_owner(member) if has_owners else ""
    return Crash("", StartFault.PERMISSION, sentence) if sentence else None


def wrong_owner(member: MemberView) -> str:
    """Describe the first data file that the member's user may not write. Empty if there is none."""
    for file in member.foreign_files:
        if file.uid == member.examination.uid:
            return f"its user may not write {file.path}, whose mode is {stat.S_IMODE(file.mode):o}"
        return f"{file.path} belongs to {file.owner}, but etcd runs as {member.location.user}"
    return ""


def port_holder(crash: Crash, examination: StartEvidence) -> tuple[str, str] | None:
    """Return the address and the program that listen on the port which etcd could not bind.

    If the crash names no port, it is the first listener. None means that no listener matches.
    """
    port = re.search(r"(:\d+): bind", crash.line)
    for address, program in examination.listeners or ():
        if not port or address.endswith(port[1]):
            return address, program
    return None


def data_fault(member: MemberView, evidence: ClusterEvidence) -> Crash | None:
    """Return why the member's data is unusable: foreign, of a removed member, damaged, or lost."""
    if sentence := foreign_data(member, evidence):
        return Crash("", StartFault.FOREIGN_DATA, sentence)
    if is_emptied_voter(member, evidence):
        return lost_data(member)
    data = member.data
    listed_ids = {as_hex(entry.id) for entry in evidence.member_list}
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
    entry = stored_entry(member, evidence)
    has_run = bool(entry and entry.client_urls) or (member.log.has_served and not member.entry)
    is_out = member.is_supported and member.entry is None
    is_down = member.examination.runs is False or bool(member.log.crash)
    if member.entry and isinstance(evidence.manager, K0s):  # its unit runs while it tries to join
        is_down |= member.examination.listeners == ()
    if member.is_empty and has_run and is_down and not is_out:
        return lost_data(member)
    return None


def lost_data(member: MemberView) -> Crash:
    """Return the fault of a member whose data directory has never held a write."""
    sentence = f"it has lost its data, and {member.location.data} is empty or missing"
    return Crash("", StartFault.LOST_DATA, sentence)


def stored_entry(member: MemberView, evidence: ClusterEvidence) -> MemberEntry | None:
    """Return a member's entry by its peer URL: in the member list, or else in the newest data.

    Without a quorum, nobody can log in to get that list. Data without a write says nothing.
    """
    if evidence.member_list:
        return member.entry
    read = (each.data.value for each in evidence.starts if isinstance(each.data, Known))
    newest = max(
        (x for x in read if not x.has_no_write), key=lambda x: x.logged, default=DataReport()
    )
    return next((each for each in newest.stored if each.is_at(member.location.peer_urls)), None)


def is_emptied_voter(member: MemberView, evidence: ClusterEvidence) -> bool:
    """Tell whether a member that has run in the cluster has since started empty, under another ID.

    Its options lead to the ID of its first start, which a rejoin or a rebuild has replaced.
    """
    entry = stored_entry(member, evidence)
    if entry is None or not (entry.client_urls and member.has_no_write):
        return False
    return member.data.member_id not in ("", as_hex(entry.id))


def foreign_data(member: MemberView, evidence: ClusterEvidence) -> str:
    """Say whose data the member has, if that is another cluster's or member's. Otherwise "".

    The WAL begins with the IDs of its member and of its cluster.
    """
    data, place = member.data, member.location.data
    clusters = {
        as_hex(member.status.value.cluster_id)
        for member in evidence.members
        if isinstance(member.status, Known) and isinstance(member.read, Known)
    }
    if member.is_supported and data.cluster_id and clusters and data.cluster_id not in clusters:
        return (
            f"{place} has the data of another cluster (cluster ID mismatch: {data.cluster_id}, and the other members "
            f"have {min(clusters)})"
        )
    listed = data.members
    if member.is_supported:
        listed = tuple(
            (as_hex(entry.id), entry.name, entry.peer_urls) for entry in evidence.member_list
        )
    owner_urls = [urls for member_id, _, urls in listed if member_id == data.member_id]
    own_ids = {
        member_id for member_id, _, urls in listed if set(urls) & set(member.location.peer_urls)
    }
    is_new = member.is_supported and member.entry is None
    if owner_urls and (own_ids or is_new) and data.member_id not in own_ids:
        return (
            f"{place} has the data of the member at {owner_urls[0][0]} (ID {data.member_id}): "
            "it comes from another member, or the address has changed"
        )
    return ""


def cluster_id_mismatch(member: MemberView, evidence: ClusterEvidence) -> Crash | None:
    """Return the fault that a running member logs a cluster ID mismatch with a peer, or None.

    Both sides log that, whichever is at fault. So it counts only if nothing else can tell: without
    a cluster file, and if at most one member answers.
    """
    waiting, answering = member.log.waiting, sum(member.answers for member in evidence.members)
    if waiting is None or waiting.fault is not StartFault.OTHER_CLUSTER:
        return None
    if evidence.managed or answering > 1 or not (member.works or member.examination.runs):
        return None
    own = f" Its own is {member.data.cluster_id}" if member.data.cluster_id else ""
    return replace(
        waiting,
        sentence=f"it and another member have different cluster IDs.{own}".removesuffix("."),
    )
