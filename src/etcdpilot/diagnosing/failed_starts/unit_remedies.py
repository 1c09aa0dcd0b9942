"""Advises on the unit of a member that does not start, and on the files and disks that it names."""

import posixpath
import re
from collections.abc import Sequence

from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.diagnosing.failed_starts.data_remedies import stopping
from etcdpilot.diagnosing.faults.manager_steps import on_host
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.diagnosing.faults.unit_faults import (
    Directive,
    directives,
    failure_of,
    set_directive,
    suspects,
)
from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.model.advice import Act, Advice, Command, Placeholder, Remedy
from etcdpilot.model.edits import (
    AccessEdit,
    BinaryEdit,
    ServiceEdit,
)
from etcdpilot.model.facts import Fix
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_view import MemberView
from etcdpilot.model.reports.starts import BadFile, Crash
from etcdpilot.model.sentences import listed
from etcdpilot.rendering.unit_quoting import optional_path

TASKS = {
    "oom-kill": "free memory, or add some",
    "bad-setting": "correct the unit. In a drop-in, an empty `ExecStart=` must precede a new one",
    **dict.fromkeys(("EXEC", "core-dump"), "install the same release of etcd again"),
}
SHARED_FILES = ("ExecStart", "trusted-ca-file", "peer-trusted-ca-file")

ELSEWHERE = "/run/etcd-disk"
IS_EMPTY = Command.shell("mountpoint {} && ! find {} -type f | grep -m 1 .", ELSEWHERE, ELSEWHERE)
HAS_DATA = Command.shell("find {} -name {} -o -path {} | grep .", ELSEWHERE, "*.wal", "*/snap/db")
IF_GONE = "If the disk is gone for good, remove its line in /etc/fstab or its mount unit instead."
STOP_SECONDS = 120  # the kubelet takes up to a minute


def service_edits(member: MemberView, *, unmasks: bool = False) -> list[ServiceEdit]:
    """Starting is a guess if its data was not seen: an empty member must not vote again.

    So is unmasking, because somebody wanted the member to stay down.
    """
    unit = member.location.where
    edit = ServiceEdit(
        target_of(member.location), unit, unmasks, unmasks or not member.data.has_wal
    )
    return [edit] if unit.endswith(".service") or member.location.log.container else []


def unit_repair(crash: Crash, member: MemberView, evidence: ClusterEvidence) -> Advice | Fix:
    seen, failure, unit = member.examination, failure_of(crash), member.location.log.unit
    culprit = next(iter(suspects(crash, seen)), None)
    name = culprit.line["name"] if culprit else ""
    value = failure.directives.get(name, "")
    is_certain = failure.is_certain and all(x.line["name"] == name for x in suspects(crash, seen))
    match crash.failure:
        case "masked":
            unmask = Command.shell("systemctl unmask {}", unit)
            intro = f"{on_host(member)}, unless it is meant to stay down:"
            return Fix(intro, unmask, edits=service_edits(member, unmasks=True))
        case "start-limit-hit":
            return Fix("Find out what has restarted it.", edits=service_edits(member))
        case "dependency":
            return dependency_repair(culprit, member, evidence)
        case "bad-setting" if len(lines := directives(seen, ["ExecStart"])) == 2:
            later, earlier = (set(each.line["value"].split()) for each in lines)
            if later <= earlier and lines[0].path.startswith("/etc/"):  # it adds nothing
                return set_directive(seen, "ExecStart", "", lines[0])
        case "USER":
            create = Command.shell("useradd --system {}", member.location.user)
            return Fix(f"{on_host(member)}, correct `User`, or create the user:", create)
        case "NAMESPACE" if culprit and name == "ReadWritePaths":  # a dash allows a missing path
            value, is_certain = re.sub(r"(?<!\S)/", "-/", culprit.line["value"]), True
        case "timeout":
            name, value = "TimeoutStartSec", "infinity"
        case "read-only" if not name.startswith("Inaccessible"):  # the rest of the sandbox stays
            name, culprit, is_certain = "ReadWritePaths", None, True
            value = " ".join(map(optional_path, data_folders(member)))
    if not name:
        task = TASKS.get(crash.failure, "correct what its log names")
        return Fix(f"{on_host(member)}, {task}. Its log:", member.location.log.command)
    if evidence.managed and not (culprit and culprit.path.endswith(".conf")):
        change_of_file = f"set `{name}: {value}`" if value else f"remove `{name}`"
        return f"If the cluster file has it in `hosts.service.settings`, {change_of_file} there."
    edit = set_directive(seen, name, value, culprit, is_guess=not is_certain)
    return Fix("" if is_certain else "Provide what this directive needs, or do without it.", edit)


def dependency_repair(
    culprit: Directive | None, member: MemberView, evidence: ClusterEvidence
) -> Fix:
    """Offer to do without units that do not exist. No drop-in can remove a dependency."""
    intro = f"{on_host(member)}, repair what it requires. Do not start it without its disk."
    repair = Fix(intro, Command.shell("systemctl list-dependencies {}", member.location.log.unit))
    if not culprit or not culprit.path.startswith("/etc/") or member.is_spoiled or evidence.managed:
        return repair
    units = culprit.line["value"].split()
    rest = [each for each in units if f"{each} (not-found)" not in member.examination.unit.unmet]
    edit = set_directive(
        member.examination, culprit.line["name"], " ".join(rest), culprit, is_guess=True
    )
    return repair if rest == units else Fix(repair, "If it does not need that unit:", edit)


def new_binary(member: MemberView, evidence: ClusterEvidence) -> Fix | None:
    """Advise the release that it has last run. A missing directory may be a disk, or a typo."""
    installed = member.installed
    folder, name = posixpath.split(installed.program if installed else "")
    if name != "etcd" or all(each.path != folder for each in member.examination.used_files):
        return None
    of_peers = {each.version for each in statuses_of(evidence).values()}
    release = member.log.version or (of_peers.pop() if len(of_peers) == 1 else member.data.version)
    return Fix(BinaryEdit(target_of(member.location), f"{folder}/{name}", release))


def former_user(member: MemberView, evidence: ClusterEvidence) -> Fix | None:
    """Advise the owner of its data as `User`, if the unit has changed later than the data."""
    seen = member.examination
    owners = {each.owner for each in seen.files}
    line = next(iter(directives(seen, ["User"])), None)
    if evidence.managed or line is None or len(owners) != 1 or member.location.user in owners:
        return None
    last_use = max(each.changed for each in seen.files)
    is_newer = any(each.path == line.path and each.changed > last_use for each in seen.used_files)
    owner = owners.pop()
    if not is_newer or owner.isdecimal() or (owner == "root" and seen.uid):
        return None
    return set_directive(seen, "User", owner, line)


def file_repair(file: BadFile, member: MemberView, evidence: ClusterEvidence) -> Advice | Fix:
    target, user = target_of(member.location), member.location.user
    if file.barrier and file.barrier.path != file.path:
        is_far = file.barrier.path != posixpath.dirname(file.path)
        if is_far and file.barrier.path.endswith("/etcd"):  # its own, and opened to nobody else
            return Fix(AccessEdit(target, file.barrier.path, user, "u+x"))
        return Fix(AccessEdit(target, file.barrier.path, mode="a+x", is_guess=is_far))
    if file.barrier and file.role == "ExecStart":
        return Fix(AccessEdit(target, file.path, mode="a+rx"))
    is_of_data = f"{member.location.data}/".startswith(posixpath.join(file.path, ""))
    if file.barrier:
        is_foreign = file.role == "WorkingDirectory" and not is_of_data
        return Fix(AccessEdit(target, file.path, user, "u+rX", is_guess=is_foreign))
    if evidence.managed:
        return ""  # `apply` writes it
    if file.role == "ExecStart" and (binary := new_binary(member, evidence)):
        return binary
    if file.role == "WorkingDirectory":  # its data may be on a disk that is not mounted
        is_guess = is_of_data and not member.data.has_wal
        return Fix(AccessEdit(target, file.path, user, creates=True, is_guess=is_guess))
    lines = [
        x
        for x in directives(member.examination, ["EnvironmentFile"])
        if x.line["value"] == file.path
    ]
    options, served = member.location.options, member.log.served_with
    if lines and "listen-client-urls" in options:  # a dash allows a missing file
        is_guess = not (served and served.items() <= options.items())
        return set_directive(
            member.examination, file.role, f"-{file.path}", lines[0], is_guess=is_guess
        )
    task = "copy it from another member" if file.role in SHARED_FILES else "put it back"
    if file.role == "ExecStart":
        task += " (in a script, change that member's name and addresses)"
    return f"{on_host(member)}, {file.path}: {task}, or correct its path."


def data_folders(member: MemberView) -> list[str]:
    return [member.location.data, *filter(None, [member.location.options.get("wal-dir")])]


# Advises on a member whose disk is declared in fstab or a mount unit, but is not mounted.
#
# Nobody has seen what is on that disk. It may have the real data, or may never have been used. A
# mount hides what lies below it, so the reader first mounts the disk elsewhere. Each command that
# mounts it over data begins with a test of what the disk holds.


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
    names = listed(each.name for each in covered)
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
