"""Members that do not start, or end again and again. Known only with access to their hosts."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from etcdpilot.diagnosing.cluster_state import quorum_of
from etcdpilot.diagnosing.data_remedies import (
    LOOK_AT_ALL,
    adding,
    can_be_rebuilt,
    data_remedy,
    joining,
    on_host,
    reloading,
    start,
)
from etcdpilot.diagnosing.start_faults import FailedMember, denied_path, failed_members, is_full
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.etcd.etcd_options import nearest, option
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.starts import Crash, StartFault
from etcdpilot.model.sentences import listed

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


def with_failed_starts(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """The causes come first. Their consequences follow, and point to them."""
    failed = failed_members(evidence)
    lost = dict(evidence.desired.lost) if evidence.desired else {}
    faults = [(x, each) for x in failed if x.name not in lost for each in x.faults]
    faults.sort(
        key=lambda each: each[1].fault.spoils_data and not can_be_rebuilt(each[0], evidence)
    )
    causes = [finding(member, crash, failed, evidence) for member, crash in faults]
    stopped = [
        only_stopped(x, evidence)
        for x in failed
        if x.seen.runs is False and not (x.faults or x.works or evidence.managed)
        if isinstance(x.seen.log, Known) or isinstance(x.seen.data, Known)
    ]
    if not causes and not stopped:
        return found
    own = {each.where: each for each in reversed((*causes, *stopped))}
    own |= {f"{x.entry.id:x}": own[x.name] for x in failed if x.entry and x.name in own}
    # That a member is stopped explains no more than the finding that it does not answer.
    at = next((i for i, each in enumerate(found) if each.rule in (DOWN, NO_ANSWER)), len(found))
    rest = [following(each, own, has_fault=bool(faults)) for each in found]
    return [each for each in (*causes, *rest[:at], *stopped, *rest[at:]) if each is not None]


def following(found: Finding, own: dict[str, Finding], *, has_fault: bool) -> Finding | None:
    cause = own.get(found.where)
    if cause and (found.rule, cause.rule) in (
        (DOWN, DOWN),
        ("DATA-012", CODE_OF[StartFault.DISK_FULL]),
    ):
        return None
    if cause and found.rule in OF_MEMBER and cause.rule != DOWN:
        return replace(found, remedy=f"Follow the finding {cause.rule} of {cause.where}.")
    if found.rule in OF_CLUSTER and (has_fault or found.rule == NO_ANSWER):
        names = listed(tuple(sorted({each.where for each in own.values()})))
        keep = " Do not restart members that run." if found.rule == "CLU-003" else ""
        return replace(found, remedy=f"Follow the findings of {names}.{keep}")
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
        state = "ends again and again" if member.log.repeated else "works alone"
    sentence = crash.sentence or "it ends with a line that etcdpilot does not know"
    if crash.fault.spoils_data:
        remedy: Advice = data_remedy(member, failed, evidence)
    else:
        remedy = remedy_for(crash, member, evidence)
    return Finding(
        CODE_OF[crash.fault],
        Severity.CRITICAL if crash.fault is StartFault.LOST_DATA else severity_of(member, evidence),
        member.name,
        f"The member {state}: {sentence}.",
        f"Its log says: {crash.line}" if crash.line else "Its files show this.",
        remedy,
    )


def only_stopped(member: FailedMember, evidence: ClusterEvidence) -> Finding:
    """Nothing shows that a start would fail."""
    how = "it was stopped" if member.log.was_stopped else "etcd does not run on its host"
    data = "No damage was found in its data."
    remedy = Remedy(f"{on_host(member)}, start it:", start(member, evidence))
    is_new = member.entry is not None and not member.entry.client_urls
    if isinstance(member.seen.data, Unknown):
        data = f"Its data was not checked: {member.seen.data.why}."
    elif member.is_empty:
        data = f"It has no data in {member.asked.data}."
        careful = Remedy(
            "If it has run before, do not start it empty: mount its disk, or look at all hosts: "
            + LOOK_AT_ALL,
            "If it is new:",
            start(member, evidence),
        )
        remedy = joining(member, evidence, None) if is_new else careful
    if member.asked.options.get("force-new-cluster") == "true":
        warning = f"First remove `force-new-cluster` from {member.asked.where}. With it, the member leaves the others."
        remedy = Remedy(warning, reloading(member), remedy)
    what = f"The member is down: {member.asked.obstacle or how}."
    return Finding(DOWN, severity_of(member, evidence), member.name, what, data, remedy)


def remedy_for(crash: Crash, member: FailedMember, evidence: ClusterEvidence) -> Advice:
    """For a fault that is not in its data."""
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
        return Remedy(repair, "Do not start it yet: its data has a finding too.")
    if member.works or crash.fault is StartFault.UNKNOWN:
        return repair
    is_edited = crash.fault in (StartFault.OPTION, StartFault.SERVICE, StartFault.OTHER)
    return Remedy(
        repair, "Then start it:", reloading(member) if is_edited else None, start(member, evidence)
    )


ON_HOST = (StartFault.PERMISSION, StartFault.DISK_FULL, StartFault.DISK_FAILS)


def repair_of(crash: Crash, member: FailedMember, evidence: ClusterEvidence) -> Advice:
    asked, there = member.asked, on_host(member)
    match crash.fault:
        case StartFault.PERMISSION:
            return permitting(crash, member)
        case StartFault.DISK_FULL if is_full(member.seen):
            return Remedy(
                f"{there}, free space on this disk, or enlarge it. Delete nothing in {asked.data}.",
                Command.shell("df -h {}", asked.data),
            )
        case StartFault.DISK_FULL:
            return "There is room again. If the disk has a quota, check that."
        case StartFault.DISK_FAILS:
            return Remedy(
                f"{there}, read the kernel's log. Copy {asked.data} to another disk before you repair the file system.",
                Command.shell("dmesg --level err,crit"),
            )
        case StartFault.PORT:
            return f"{there}, stop the program that has the port, or give it another one. It may be a second etcd."
        case StartFault.LOCKED:
            return Remedy(
                f"{there}, stop the other process that uses this data:",
                Command.shell("fuser -v {}", asked.database),
            )
        case StartFault.OPTION:
            return correcting(crash, member)
        case StartFault.CERTIFICATE:
            renewal = evidence.manager_of(asked.name).renewal
            return Remedy(
                f"{there}, put the file back from a copy, or issue the certificate and its key again with the same CA. "
                f"If a path is wrong, correct it in {asked.where}.",
                renewal if crash.values == () and not member.seen.bad_files else "",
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
            is_plain = not Remedy(crash.todo).commands and not crash.needs_cluster_file
            if is_plain:
                return crash.todo
            return f"{there}, {TASKS.get(crash.fault, 'correct what this line names')}. See {asked.where}."


TASKS = {
    StartFault.KILLED: "give etcd more memory, or raise the limit of its service",
    StartFault.SERVICE: "install what is missing, or correct the unit",
}


def permitting(crash: Crash, member: FailedMember) -> Advice:
    asked, there = member.asked, on_host(member)
    if member.foreign_files:
        folders = (asked.data, *([asked.wal] if "wal-dir" in asked.options else []))
        places = [f"{each}/" for each in folders]  # they may be symlinks
        return Remedy(
            f"{there}, give the data to its user:",
            Command.shell("chown -R {} {}", f"{asked.user}:", places),
            Command.shell("chmod -R u+rwX {}", places)
            if any(each.uid == member.seen.uid for each in member.foreign_files)
            else None,
        )
    if asked.user and not member.seen.files and asked.data in crash.line:
        create = Command.shell("install -d -m 700 -o {} {}", asked.user, asked.data)
        return Remedy(f"{there}, create its data directory, which {asked.user} may not do:", create)
    path = denied_path(crash)
    user = asked.user or "etcd"
    if path and asked.user and path in asked.options.values() and path != asked.data:
        return Remedy(
            f"{there}, let the user {user} read the file, and enter the directories above it:",
            Command.shell("chown {} {}", user, path),
        )
    return Remedy(
        f"{there}, let the user {user} use this path. If its owners and modes are right, SELinux or AppArmor denies it.",
        Command.shell("namei -l {}", path or asked.data),
    )


def readdressing(crash: Crash, member: FailedMember) -> str:
    """Empty unless its machine lacks an address."""
    if "cannot assign requested address" not in crash.line or not crash.values:
        return ""
    old = crash.values[0].rpartition(":")[0]
    names = tuple(f"`{name}`" for name, urls in member.asked.options.items() if f"//{old}:" in urls)
    return f"replace {old} with an address of the machine in {listed(names)}." if names else ""


def correcting(crash: Crash, member: FailedMember) -> str:
    where = f"{on_host(member)}, in {member.asked.where} or a file that it names,"
    if change := readdressing(crash, member):
        return f"{where} {change} With TLS, its certificates need the new address too."
    if "flag provided but not defined" not in crash.line or not crash.values:
        return f"{where} correct the option that this line names."
    name, known = crash.values[0], option(crash.values[0])
    if known is not None and known.until:
        instead = (
            f"replace `{name}` with `{known.renamed}`" if known.renamed else f"remove `{name}`"
        )
        if known.gate:
            instead = f"replace `{name}` with `feature-gates={known.gate}={member.asked.options.get(name, 'true')}`"
        v2 = " Clients of the v2 API need etcd 3.5." if "v2" in name else ""
        return f"{where} {instead}: etcd {known.until} has removed this option.{v2}"
    if known is not None:
        return f"{where} remove `{name}`, or install a newer release of etcd."
    meant = nearest(name, Version(3, 999, 0))
    return f"{where} remove `{name}`" + (f", or correct it to `{meant}`." if meant else ".")


def start_gaps(evidence: ClusterEvidence) -> Iterator[str]:
    for member in (each for each in failed_members(evidence) if not each.works):
        if isinstance(member.seen.log, Unknown):
            yield f"the log of {member.name}: {member.seen.log.why}"
        if isinstance(member.seen.data, Unknown):
            yield f"the data of {member.name}: {member.seen.data.why}"
        if member.data.unchecked:
            yield f"{member.name}: {member.data.unchecked}"
