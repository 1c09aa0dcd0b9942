"""Advises on a member whose disk is declared in fstab or a mount unit, but is not mounted.

Nobody has seen what is on that disk. It may have the real data, or may never have been used. A
mount hides what lies below it, so the reader first mounts the disk elsewhere. Each command that
mounts it over data begins with a test of what the disk holds.
"""

from collections.abc import Sequence

from etcdpilot.diagnosing.failed_starts.data_remedies import stopping
from etcdpilot.diagnosing.faults.manager_steps import on_host
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.model.advice import Act, Command, Placeholder, Remedy
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_view import MemberView
from etcdpilot.model.sentences import listed

ELSEWHERE = "/run/etcd-disk"
IS_EMPTY = Command.shell("mountpoint {} && ! find {} -type f | grep -m 1 .", ELSEWHERE, ELSEWHERE)
HAS_DATA = Command.shell("find {} -name {} -o -path {} | grep .", ELSEWHERE, "*.wal", "*/snap/db")
IF_GONE = "If the disk is gone for good, remove its line in /etc/fstab or its mount unit instead."
STOP_SECONDS = 120  # the kubelet takes up to a minute


def mount_remedy(member: MemberView, evidence: ClusterEvidence) -> Remedy:
    """Advise a plain mount only if it hides the data of no member."""
    place = member.examination.unmounted
    covered = [
        each
        for each in failed_members(evidence)
        if (each.location.host, each.examination.unmounted) == (member.location.host, place)
        if each.works or not each.is_empty
    ]
    if not covered:
        task = f"{on_host(member)}, mount it. {IF_GONE}"
        return Remedy(task, mount_in_place(member), "Then run: " + Command("doctor"))
    save = Command("backup save before-mount-{}.db", member.name)
    names = listed(tuple(each.name for each in covered))
    return Remedy(
        f"Do not mount it there yet: that would hide the present data of {names}. A reboot or a restart may mount it too.",
        IF_GONE,
        "Before any member stops, save the present keys: " + save if member.works else None,
        f"{on_host(member)}, mount the disk elsewhere, and list its files:",
        mount_elsewhere(member).plus("&& find {} -type f -ls", ELSEWHERE),
        move_to_disk(covered, evidence),
        switch_to_disk(covered, evidence),
    )


def mount_elsewhere(member: MemberView) -> Command:
    disk = member.examination.declared_disk
    mount = Command.shell("mkdir -p {} && mount", ELSEWHERE)
    mount = mount.option("-t", disk.kind).option("-o", disk.options)
    return mount.plus("{} {}", disk.source or Placeholder("DEVICE"), ELSEWHERE)


def mount_in_place(member: MemberView) -> Command:
    """`mount` knows only fstab. systemctl finds a mount unit by its path."""
    if member.examination.declared_disk.is_unit:
        return Command.shell("systemctl start {}", member.examination.unmounted)
    return Command.shell("mount {}", member.examination.unmounted)


def with_stops(test: Command, members: Sequence[MemberView], evidence: ClusterEvidence) -> Command:
    """Stop the members if the test passes. With a cluster file, our own command has done that."""
    if evidence.managed:
        return test
    for member in members:
        for stop in stopping(member, evidence).commands:
            if not stop.placeholders:  # otherwise it has neither a manager nor a process
                test = test.then(stop)
    return test


def move_to_disk(members: Sequence[MemberView], evidence: ClusterEvidence) -> Remedy:
    """Copy all that the mount will hide, such as certificates too, once etcd has freed its lock."""
    first, is_alone = members[0], len(members) == 1
    place = first.examination.unmounted
    move = with_stops(IS_EMPTY, members, evidence)
    for member in members:
        move = move.plus("&& flock -w {} 0 < {}", STOP_SECONDS, member.location.database)
    move = move.plus("&& cp -a {}/. {} && sync && umount {}", place, ELSEWHERE, ELSEWHERE)
    move = move.then(mount_in_place(first))
    stop = None
    starts = [evidence.manager_of(each.location.name).resume for each in members if each.works]
    if evidence.managed:
        stop = Command("member stop {}", first.name) if is_alone else Command("down")
        starts = [Command("member start {}", first.name) if is_alone else Command("up")]
    pace = "one member at a time" if is_alone else "which stops all members that share it"
    return Remedy(
        f"If the disk is empty, move the data onto it, {pace}. Stop whatever else writes to {place}. Then:",
        stop,
        move.doing(Act.RESTART, on=[first.name]) if is_alone else move.doing(Act.STOP_ALL),
        Remedy("If that succeeds:", *starts) if starts else None,
        "Go on to the next member only when this one works: " + Command("doctor"),
        "If the disk has other files, outdated data, or a copy that failed, first move those off it.",
    )


def switch_to_disk(members: Sequence[MemberView], evidence: ClusterEvidence) -> Remedy:
    """Start no member: the history on the disks must not meet the one that is served now."""
    switch = with_stops(HAS_DATA, members, evidence).plus("&& umount {}", ELSEWHERE)
    return Remedy(
        "Only if the disk has the data that you need, switch to it. Writes that were made without the disk stay "
        "hidden below it. Do this for all members with this finding, before you start any:",
        Command("down") if evidence.managed else None,
        switch.then(mount_in_place(members[0])).doing(Act.STOP_ALL),
        "Then run: " + Command("doctor"),
    )
