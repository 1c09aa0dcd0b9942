"""Members that do not start, or end again and again. Known only with access to their hosts."""

import posixpath
import re
from collections.abc import Iterator
from dataclasses import replace

from etcdpilot.diagnosing.cluster_state import is_forming, quorum_of, statuses_of
from etcdpilot.diagnosing.data_remedies import (
    LOOK_AT_ALL,
    adding,
    can_be_rebuilt,
    data_remedy,
    joining,
    on_host,
    reloading,
    start,
    stopping,
)
from etcdpilot.diagnosing.option_edits import change_options, installed_as, target_of
from etcdpilot.diagnosing.options import is_on
from etcdpilot.diagnosing.start_faults import FailedMember, denied_path, failed_members, is_full
from etcdpilot.diagnosing.unit_edits import (
    Directive,
    directives,
    failure_of,
    set_directive,
    suspects,
)
from etcdpilot.diagnosing.unit_faults import files_at_fault
from etcdpilot.libs.systemd_failures import failures
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.edits import (
    AccessEdit,
    BinaryEdit,
    FileEdit,
    ServiceEdit,
    SetAside,
    member_edits,
)
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.starts import BadFile, Crash, StartFault
from etcdpilot.model.sentences import clean, listed
from etcdpilot.rendering.unit_quoting import optional_path

DOWN, NO_ANSWER = "CLU-004", "CLU-022"
CODE_OF = {
    StartFault.LOST_DATA: "DATA-001",
    StartFault.DATABASE: "DATA-016",
    StartFault.WAL: "DATA-017",
    StartFault.SNAPSHOT: "DATA-017",
    StartFault.FOREIGN_DATA: "DATA-018",
    StartFault.RELEASE: "DATA-019",
    StartFault.PERMISSION: "DATA-020",
    StartFault.DISK_FULL: "DATA-021",
    StartFault.DISK_FAILS: "DATA-021",
    StartFault.REMOVED: "CLU-031",
    StartFault.NOT_ADDED: "CLU-032",
    StartFault.MEMBER_LIST: "CLU-032",
    StartFault.OTHER_CLUSTER: "CLU-033",
    StartFault.PORT: "CLU-034",
    StartFault.LOCKED: "CLU-034",
    StartFault.OPTION: "CLU-035",
    StartFault.CERTIFICATE: "CLU-036",
    StartFault.SERVICE: "CLU-037",
    StartFault.KILLED: "CLU-037",
    StartFault.OTHER: "CLU-037",
    StartFault.UNKNOWN: "CLU-038",
}
# These would advise to start a member that cannot start.
OF_MEMBER = (DOWN, "CLU-006", "CLU-007", "CLU-026", "HOST-003")
OF_CLUSTER = ("CLU-003", NO_ANSWER)
OF_HOST = "Find what ends it, such as a watchdog. This finding ends when it has run for an hour."
SAVE = "First save the keys that it has now: " + Command("backup save before-repair.db")


def with_failed_starts(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """The causes come first. Their consequences follow, and point to them."""
    failed = failed_members(evidence)
    lost = dict(evidence.desired.lost) if evidence.desired else {}
    unexplained = (x for x in failed if x.name not in lost or x.seen.unmounted)
    faults = [(x, each) for x in unexplained for each in x.faults]
    faults.sort(
        key=lambda each: each[1].fault.spoils_data and not can_be_rebuilt(each[0], evidence)
    )
    causes = [finding(member, crash, failed, evidence) for member, crash in faults]
    stopped = [
        only_stopped(x, evidence)
        for x in failed
        if x.seen.runs is False and not (x.faults or x.works)
        if not evidence.managed or (x.changed_file and x.data.has_wal)
        if isinstance(x.seen.log, Known) or isinstance(x.seen.data, Known)
    ]
    causes += (suspended(x, evidence) for x in failed if x.seen.resume and not evidence.managed)
    if not causes and not stopped:
        return found
    own = {each.where: each for each in reversed((*causes, *stopped))}
    own |= {f"{x.entry.id:x}": own[x.name] for x in failed if x.entry and x.name in own}
    # That a member is stopped explains no more than the finding that it does not answer.
    at = next((i for i, each in enumerate(found) if each.rule in (DOWN, NO_ANSWER)), len(found))
    rest = [following(each, own, has_fault=bool(causes)) for each in found]
    return [each for each in (*causes, *rest[:at], *stopped, *rest[at:]) if each is not None]


def following(found: Finding, own: dict[str, Finding], *, has_fault: bool) -> Finding | None:
    cause = own.get(found.where)
    if cause and (found.rule, cause.rule) in (
        (DOWN, DOWN),
        ("DATA-012", CODE_OF[StartFault.DISK_FULL]),
    ):
        return None
    if cause and found.rule in OF_MEMBER and cause.rule != DOWN:
        return found.because_of(cause, f"Follow the finding {cause.rule} of {cause.where}.")
    if found.rule in OF_CLUSTER and (has_fault or found.rule == NO_ANSWER):
        names = listed(tuple(sorted({each.where for each in own.values()})))
        keep = " Do not restart members that run." if found.rule == "CLU-003" else ""
        return found.because_of([*own.values()][-1], f"Follow the findings of {names}.{keep}")
    return found


def severity_of(member: FailedMember, evidence: ClusterEvidence) -> Severity:
    has_margin = quorum_of(evidence).tolerance > 0 or member.entry is None or member.works
    return Severity.ERROR if member.is_supported and has_margin else Severity.CRITICAL


def finding(
    member: FailedMember, crash: Crash, failed: tuple[FailedMember, ...], evidence: ClusterEvidence
) -> Finding:
    state = (
        "does not work"
        if member.seen.runs is not False and not member.log.crash
        else "does not start"
    )
    if member.works:
        state = "works alone" if crash.fault is StartFault.OTHER_CLUSTER else "runs with a fault"
    if member.failure and (member.loop or member.works) and not member.seen.unmounted:
        state = "ends again and again"
    sentence = crash.sentence or "it ends with a line that etcdpilot does not know"
    if crash.fault.spoils_data:
        remedy: Advice = data_remedy(member, failed, evidence)
    else:
        remedy = remedy_for(crash, member, evidence)
    source = "systemd" if crash.failure in failures() else "Its log"
    why = f"{source} says: {crash.line}" if crash.line else "Its host shows this."
    if member.seen.unit.restarts:
        why = f"Restarts by systemd: {member.seen.unit.restarts}. {why}"
    elif member.loop:
        why = f"Restarts: {member.seen.restarts}. {why}"
    if drift := drift_behind(crash, member, evidence):
        return Finding(
            "CLU-070", severity_of(member, evidence), member.name, drift, why, USE_REPAIR
        )
    is_lost = crash.fault is StartFault.LOST_DATA or (member.works and member.seen.unmounted)
    return Finding(
        CODE_OF[crash.fault],
        Severity.CRITICAL if is_lost else severity_of(member, evidence),
        member.name,
        f"The member {state}: {sentence}.",
        why,
        remedy,
    )


def drift_behind(crash: Crash, member: FailedMember, evidence: ClusterEvidence) -> str:
    """Name a value that differs from the cluster file, if etcd has failed with that very value."""
    for name, option, present, wanted in evidence.desired.drift if evidence.desired else ():
        places = {x.rpartition("//")[2] for x in set(present.split(",")) - set(wanted.split(","))}
        if name == member.name and any(each in crash.line for each in places):
            return clean(f"{option} is {present} on its host, but the cluster file says {wanted}.")
    return ""


def only_stopped(member: FailedMember, evidence: ClusterEvidence) -> Finding:
    """Nothing shows that a start would fail."""
    how = "it was stopped" if member.log.was_stopped else "etcd does not run on its host"
    if member.changed_file:
        how = f"its last start failed, but {member.changed_file} has changed since"
    elif member.failure:
        how = "its last start failed, but the cause is gone"
    elif member.log.awaits_quorum and member.seen.unit.ending:
        how = "it waited for a quorum until systemd ended it"
    elif member.log.killed:
        how = member.log.killed.sentence
    elif is_unfounded(evidence):
        how = "the cluster has not been started yet, as far as its logs and data show"
    data = "No damage was found in its data."
    remedy = Remedy(
        f"{on_host(member)}, start it:",
        start_commands(member, evidence),
        edits=service_edits(member),
    )
    is_new = member.entry is not None and not member.entry.client_urls
    is_new &= not is_forming(evidence)  # the first members do not join
    if isinstance(member.seen.data, Unknown):
        data = f"Its data was not checked: {member.seen.data.why}."
    elif member.is_empty:
        data = f"It has no data in {member.asked.data}."
        careful = Remedy(
            "If it has run before, do not start it empty: mount its disk, or look at all hosts: "
            + LOOK_AT_ALL,
            "If it is new:",
            start_commands(member, evidence),
            edits=service_edits(member),
        )
        remedy = joining(member, evidence, None) if is_new else careful
    if is_on(member.asked.options, "force-new-cluster"):
        warning = "First remove `force-new-cluster`. With it, the member leaves the others."
        removal = change_options(installed_as(member.asked, evidence), {"force-new-cluster": None})
        remedy = Remedy(warning, removal, reloading(member), remedy)
    what = f"The member is down: {member.asked.obstacle or how}."
    return Finding(DOWN, severity_of(member, evidence), member.name, what, data, remedy)


def suspended(member: FailedMember, evidence: ClusterEvidence) -> Finding:
    resume = Command.shell("{}", member.seen.resume)
    remedy = Remedy(f"{on_host(member)}, resume it:", resume, edits=service_edits(member))
    what, why = "The member hangs: its process is suspended.", "It neither votes nor answers."
    return Finding(DOWN, severity_of(member, evidence), member.name, what, why, remedy)


def is_unfounded(evidence: ClusterEvidence) -> bool:
    """Tell whether all founders were seen, and none has data or has logged a run."""
    members = failed_members(evidence)
    blank = (each for each in members if each.is_empty or each.data.never_had_leader)
    unused = (x for x in blank if not (x.log.has_served or x.seen.unmounted))
    urls = {url for each in unused for url in each.asked.peer_urls}
    return all(each.first_peers and urls.issuperset(each.first_peers) for each in members)


def service_edits(member: FailedMember, *, unmasks: bool = False) -> list[ServiceEdit]:
    """Starting is a guess if its data was not seen: an empty member must not vote again.

    So is unmasking, because somebody wanted the member to stay down.
    """
    unit = member.asked.where
    edit = ServiceEdit(target_of(member.asked), unit, unmasks, unmasks or not member.data.has_wal)
    return [edit] if unit.endswith(".service") or member.asked.log.container else []


def start_commands(
    member: FailedMember, evidence: ClusterEvidence, *, is_edited: bool = False
) -> Remedy:
    """systemd may have given up on the unit, or still have its old files."""
    unit, name = member.seen.unit, member.asked.log.unit
    has_given_up = unit.restarts > 1 or unit.properties.get("Result") == "start-limit-hit"
    if member.asked.log.container and (
        is_edited or is_on(member.asked.options, "force-new-cluster")
    ):
        return evidence.manager_of(member.asked.name).with_changes
    command = start(member, evidence)
    reload = Command.shell("systemctl daemon-reload") if unit.properties else reloading(member)
    return Remedy(
        reload if is_edited or unit.needs_reload else None,
        Command.shell("systemctl reset-failed {}", name)
        if has_given_up and not evidence.managed
        else None,
        command,
    )


def remedy_for(crash: Crash, member: FailedMember, evidence: ClusterEvidence) -> Advice:
    """For a fault that is not in its data."""
    if member.seen.unmounted:
        stop = (
            Command("member stop {}", member.name)
            if evidence.managed
            else stopping(member, evidence)
        )
        return Remedy(
            Remedy(SAVE, "Stop all members with this finding:", stop) if member.works else None,
            f"{on_host(member)}, mount it. If the disk is gone for good, remove its line in "
            "/etc/fstab or its mount unit instead.",
            Command.shell("mount {}", member.seen.unmounted),
            "Then run: " + Command("doctor"),
        )
    if crash == member.loop and not crash.line:
        return Remedy(evidence.manager.stopped_by or OF_HOST, "Its log:", member.asked.log.command)
    tokens = {each.options.get("initial-cluster-token") for each in evidence.installed}
    if crash.fault is StartFault.OTHER_CLUSTER and len(tokens) == 1 and is_unfounded(evidence):
        edit = SetAside(
            target_of(member.asked), (f"{member.asked.data}/member", *data_folders(member)[1:])
        )
        intro = "No member has ever had a leader, so their data holds nothing but the wrong IDs."
        return Remedy(intro, edit, *service_edits(member))
    if crash.fault is StartFault.OTHER_CLUSTER:
        return Remedy(
            "Change nothing yet. See which member has the data of another cluster:", LOOK_AT_ALL
        )
    if crash.fault is StartFault.NOT_ADDED and not evidence.managed:
        return joining(member, evidence, adding(member))
    if crash.fault is StartFault.MEMBER_LIST and member.entry and not evidence.managed:
        return joining(member, evidence, None)
    if evidence.managed and crash.todo and crash.fault not in ON_HOST and not member.is_spoiled:
        return crash.todo
    repair = repair_of(crash, member, evidence)
    if member.is_spoiled:
        if not member.is_supported and member.is_empty:  # every edit implies a start
            repair = Remedy(Remedy(repair).parts)
        return Remedy(repair, "Do not start it yet: its data has a finding too.")
    if member.seen.unit.needs_reload and not member.works and not member_edits(repair):
        outdated = "systemd still uses an older version of its unit. First try the present one:"
        retry = Remedy(outdated, start_commands(member, evidence), edits=service_edits(member))
        return Remedy(retry, "If that fails too:", repair)
    if (member.works and not member_edits(repair)) or crash.fault is StartFault.UNKNOWN:
        return repair
    is_edited = crash.fault in (StartFault.OPTION, StartFault.OTHER) or bool(crash.failure)
    is_edited |= any(isinstance(each, FileEdit) for each in member_edits(repair))
    is_edited |= bool(member.asked.log.container) and crash.fault is StartFault.RELEASE
    return Remedy(repair, "Then start it:", start_commands(member, evidence, is_edited=is_edited))


TASKS = {
    "oom-kill": "free memory, or add some",
    "bad-setting": "correct the unit. In a drop-in, an empty `ExecStart=` must precede a new one",
    **dict.fromkeys(("EXEC", "core-dump"), "install the same release of etcd again"),
}
SHARED_FILES = ("ExecStart", "trusted-ca-file", "peer-trusted-ca-file")
ON_HOST = (StartFault.PERMISSION, StartFault.DISK_FULL, StartFault.DISK_FAILS)


def repair_of(crash: Crash, member: FailedMember, evidence: ClusterEvidence) -> Advice:
    is_of_user = crash.fault is StartFault.PERMISSION or crash.failure in ("USER", "CHDIR")
    if is_of_user and (change := former_user(member, evidence)):
        return change
    if files := files_at_fault(crash, member.seen):
        return Remedy(*dict.fromkeys(file_repair(each, member, evidence) for each in files))
    is_of_binary = crash.failure in ("EXEC", "core-dump") and not suspects(crash, member.seen)
    if is_of_binary and (binary := new_binary(member, evidence)):
        return binary
    return (unit_repair if crash.failure else host_repair)(crash, member, evidence)


def host_repair(crash: Crash, member: FailedMember, evidence: ClusterEvidence) -> Advice:
    asked, there = member.asked, on_host(member)
    match crash.fault:
        case StartFault.PERMISSION:
            return asked.way_to_permit or permitting(crash, member)
        case StartFault.DISK_FULL if is_full(member.seen):
            return Remedy(
                f"{there}, free space on this disk, or enlarge it. Delete nothing in {asked.data}.",
                Command.shell("df -h {}", asked.data),
            )
        case StartFault.DISK_FULL:
            return "There is room again. If the disk has a quota, check that."
        case StartFault.DISK_FAILS if member.seen.is_detached:
            return Remedy("Do not restart it.", SAVE, "Then replace it, or restore that backup.")
        case StartFault.DISK_FAILS:
            return Remedy(
                f"{there}, read the kernel's log. Copy {asked.data} to another disk before you repair the file system.",
                Command.shell("dmesg --level err,crit"),
                "If it shows no error, mount it read-write." if member.seen.is_read_only else "",
            )
        case StartFault.PORT:
            return f"{there}, stop the program that has the port, or give it another one. It may be a second etcd."
        case StartFault.LOCKED:
            return Remedy(
                f"{there}, stop the other process that uses this data:",
                Command.shell("fuser -v {}", asked.database),
            )
        case StartFault.OPTION if crash.entry == "foreign-address" and crash.values:
            change = readdressing(crash.values[0].rpartition(":")[0], member, evidence)
            return Remedy(change, "With TLS, its certificates need the new address too.")
        case StartFault.CERTIFICATE:
            renewal = evidence.manager_of(asked.name).renewal
            return Remedy(
                f"{there}, put the file back from a copy, or issue the certificate and its key again with the same CA. "
                f"If a path is wrong, correct it in {asked.where}.",
                renewal if crash.values == () else "",
            )
        case StartFault.RELEASE:
            needed = (
                f"etcd {member.data.version}"
                if member.data.version
                else "the release of the other members"
            )
            return f"{there}, install {needed} again. Leave the data as it is: etcd changes one minor release at a time."
        case StartFault.UNKNOWN:
            sound = "No damage was found in its data. " if member.data.has_wal else ""
            check = Remedy(
                "Its database is too large to be checked here. This reads every page:",
                Command("backup verify {}", asked.database, selects=False),
            )
            return Remedy(
                f"{sound}Keep its data as it is. {there}, read the lines before this one:",
                asked.log.command,
                check if member.data.unchecked else "",
            )
        case _:
            return crash.general_todo or f"{there}, correct what this line names in {asked.where}."


def unit_repair(crash: Crash, member: FailedMember, evidence: ClusterEvidence) -> Advice:
    seen, failure, unit = member.seen, failure_of(crash), member.asked.log.unit
    culprit = next(iter(suspects(crash, seen)), None)
    name = culprit.line["name"] if culprit else ""
    value = failure.directives.get(name, "")
    is_certain = failure.is_certain and all(x.line["name"] == name for x in suspects(crash, seen))
    match crash.failure:
        case "masked":
            unmask = Command.shell("systemctl unmask {}", unit)
            intro = f"{on_host(member)}, unless it is meant to stay down:"
            return Remedy(intro, unmask, edits=service_edits(member, unmasks=True))
        case "start-limit-hit":
            return Remedy("Find out what has restarted it.", edits=service_edits(member))
        case "dependency":
            return dependency_repair(culprit, member, evidence)
        case "bad-setting" if len(lines := directives(seen, ["ExecStart"])) == 2:
            later, earlier = (set(each.line["value"].split()) for each in lines)
            if later <= earlier and lines[0].path.startswith("/etc/"):  # it adds nothing
                return set_directive(seen, "ExecStart", "", lines[0])
        case "USER":
            create = Command.shell("useradd --system {}", member.asked.user)
            return Remedy(f"{on_host(member)}, correct `User`, or create the user:", create)
        case "NAMESPACE" if culprit and name == "ReadWritePaths":  # a dash allows a missing path
            value, is_certain = re.sub(r"(?<!\S)/", "-/", culprit.line["value"]), True
        case "timeout":
            name, value = "TimeoutStartSec", "infinity"
        case "read-only" if not name.startswith("Inaccessible"):  # the rest of the sandbox stays
            name, culprit, is_certain = "ReadWritePaths", None, True
            value = " ".join(map(optional_path, data_folders(member)))
    if not name:
        task = TASKS.get(crash.failure, "correct what its log names")
        return Remedy(f"{on_host(member)}, {task}. Its log:", member.asked.log.command)
    if evidence.managed and not (culprit and culprit.path.endswith(".conf")):
        change_of_file = f"set `{name}: {value}`" if value else f"remove `{name}`"
        return f"If the cluster file has it in `hosts.service.settings`, {change_of_file} there."
    edit = set_directive(seen, name, value, culprit, is_guess=not is_certain)
    return Remedy(
        "" if is_certain else "Provide what this directive needs, or do without it.", edit
    )


def dependency_repair(
    culprit: Directive | None, member: FailedMember, evidence: ClusterEvidence
) -> Remedy:
    """Offer to do without units that do not exist. No drop-in can remove a dependency."""
    intro = f"{on_host(member)}, repair what it requires. Do not start it without its disk."
    repair = Remedy(intro, Command.shell("systemctl list-dependencies {}", member.asked.log.unit))
    if not culprit or not culprit.path.startswith("/etc/") or member.is_spoiled or evidence.managed:
        return repair
    units = culprit.line["value"].split()
    rest = [each for each in units if f"{each} (not-found)" not in member.seen.unit.unmet]
    edit = set_directive(member.seen, culprit.line["name"], " ".join(rest), culprit, is_guess=True)
    return repair if rest == units else Remedy(repair, "If it does not need that unit:", edit)


def new_binary(member: FailedMember, evidence: ClusterEvidence) -> Remedy | None:
    """Advise the release that it has last run. A missing directory may be a disk, or a typo."""
    installed = installed_as(member.asked, evidence)
    folder, name = posixpath.split(installed.program if installed else "")
    if name != "etcd" or all(each.path != folder for each in member.seen.used_files):
        return None
    of_peers = {each.version for each in statuses_of(evidence).values()}
    release = member.log.version or (of_peers.pop() if len(of_peers) == 1 else member.data.version)
    return Remedy(BinaryEdit(target_of(member.asked), f"{folder}/{name}", release))


def former_user(member: FailedMember, evidence: ClusterEvidence) -> Remedy | None:
    """Advise the owner of its data as `User`, if the unit has changed later than the data."""
    seen = member.seen
    owners = {each.owner for each in seen.files}
    line = next(iter(directives(seen, ["User"])), None)
    if evidence.managed or line is None or len(owners) != 1 or member.asked.user in owners:
        return None
    last_use = max(each.changed for each in seen.files)
    is_newer = any(each.path == line.path and each.changed > last_use for each in seen.used_files)
    owner = owners.pop()
    if not is_newer or owner.isdecimal() or (owner == "root" and seen.uid):
        return None
    return set_directive(seen, "User", owner, line)


def file_repair(file: BadFile, member: FailedMember, evidence: ClusterEvidence) -> Advice:
    target, user = target_of(member.asked), member.asked.user
    if file.barrier and file.barrier.path != file.path:
        is_far = file.barrier.path != posixpath.dirname(file.path)
        if is_far and file.barrier.path.endswith("/etcd"):  # its own, and opened to nobody else
            return Remedy(AccessEdit(target, file.barrier.path, user, "u+x"))
        return Remedy(AccessEdit(target, file.barrier.path, mode="a+x", is_guess=is_far))
    if file.barrier and file.role == "ExecStart":
        return Remedy(AccessEdit(target, file.path, mode="a+rx"))
    is_of_data = f"{member.asked.data}/".startswith(posixpath.join(file.path, ""))
    if file.barrier:
        is_foreign = file.role == "WorkingDirectory" and not is_of_data
        return Remedy(AccessEdit(target, file.path, user, "u+rX", is_guess=is_foreign))
    if evidence.managed:
        return ""  # `apply` writes it
    if file.role == "ExecStart" and (binary := new_binary(member, evidence)):
        return binary
    if file.role == "WorkingDirectory":  # its data may be on a disk that is not mounted
        is_guess = is_of_data and not member.data.has_wal
        return Remedy(AccessEdit(target, file.path, user, creates=True, is_guess=is_guess))
    lines = [
        x for x in directives(member.seen, ["EnvironmentFile"]) if x.line["value"] == file.path
    ]
    options, served = member.asked.options, member.log.served_with
    if lines and "listen-client-urls" in options:  # a dash allows a missing file
        is_guess = not (served and served.items() <= options.items())
        return set_directive(member.seen, file.role, f"-{file.path}", lines[0], is_guess=is_guess)
    task = "copy it from another member" if file.role in SHARED_FILES else "put it back"
    return f"{on_host(member)}, {file.path}: {task}, or correct its path."


def data_folders(member: FailedMember) -> list[str]:
    return [member.asked.data, *filter(None, [member.asked.options.get("wal-dir")])]


def permitting(crash: Crash, member: FailedMember) -> Advice:
    asked, there = member.asked, on_host(member)
    target, user, path = target_of(asked), asked.user or "etcd", denied_path(crash)
    if asked.log.container:  # its log has the paths inside
        user, path = asked.user or "of its container", asked.data
    if member.foreign_files:
        mode = "u+rwX" if any(x.uid == member.seen.uid for x in member.foreign_files) else ""
        # Other programs may have files in the data directory. The slash follows a symlink.
        is_new = (
            member.is_empty
            and not member.log.has_served
            and ("etcd" in asked.data or asked.log.container)
        )
        is_guess = not (member.data.has_wal or is_new)
        owner = user if user.isdecimal() else f"{user}:"
        edit = AccessEdit(target, f"{asked.data}/", owner, mode, is_guess=is_guess)
        folders = (each.path for each in member.seen.files if each.path in asked.folders)
        return Remedy(
            edit if any(each.path == asked.data for each in member.foreign_files) else None,
            *(replace(edit, path=f"{each}/", is_recursive=True) for each in folders),
        )
    is_of_data = asked.data in crash.line or (asked.log.container and "mkdir" in crash.line)
    if asked.user and not member.seen.files and is_of_data:
        return Remedy(AccessEdit(target, asked.data, user, "700", creates=True))
    return Remedy(
        f"{there}, let the user {user} use this path. If its owners and modes are right, SELinux or AppArmor denies it.",
        Command.shell("namei -l {}", path or asked.data),
    )


def readdressing(old: str, member: FailedMember, evidence: ClusterEvidence) -> Advice:
    """Replace an address that its machine lacks. The one at which it was reached is a guess."""
    options, new = member.asked.options, member.asked.host
    names = [name for name, urls in options.items() if f"//{old}:" in urls]
    if names and re.fullmatch(r"[\d.]+", new) and new != old:
        changes = {name: options[name].replace(f"//{old}:", f"//{new}:") for name in names}
        return change_options(installed_as(member.asked, evidence), changes, is_guess=True)
    places = listed(tuple(f"`{name}`" for name in names)) if names else "its options"
    return f"{on_host(member)}, replace {old} with an address of the machine in {places}."


def start_gaps(evidence: ClusterEvidence) -> Iterator[str]:
    for member in (each for each in failed_members(evidence) if not each.works):
        if isinstance(member.seen.log, Unknown):
            yield f"the log of {member.name}: {member.seen.log.why}"
        if isinstance(member.seen.data, Unknown):
            yield f"the data of {member.name}: {member.seen.data.why}"
        if member.data.unchecked:
            yield f"{member.name}: {member.data.unchecked}"
