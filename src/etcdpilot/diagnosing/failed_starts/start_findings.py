"""Reports members that do not start, or crash-loop. That needs access to their hosts."""

from collections.abc import Iterator, Sequence
from copy import replace

from etcdpilot.diagnosing.cluster_state import (
    BY_REPAIR,
    CLUSTER,
    OUTAGES,
    is_forming,
    is_on,
    quorum_of,
    statuses_of,
)
from etcdpilot.diagnosing.failed_starts.data_remedies import (
    LOOK_AT_ALL,
    can_be_rebuilt,
    data_remedy,
    joining,
)
from etcdpilot.diagnosing.failed_starts.start_remedies import (
    after_failed_join,
    remedy_for,
    rescuing,
    rescuing_without_login,
)
from etcdpilot.diagnosing.failed_starts.unit_remedies import service_edits
from etcdpilot.diagnosing.faults.manager_steps import on_host, reloading, start, start_steps
from etcdpilot.diagnosing.faults.start_faults import (
    failed_members,
    is_failed_join,
    is_unfounded,
    now_present,
)
from etcdpilot.diagnosing.wording.option_edits import change_options, target_of
from etcdpilot.libs.systemd_failures import failures
from etcdpilot.model.advice import Act, Advice, Command
from etcdpilot.model.code_names import (
    CRASH_LOOP,
    DISK_NEARLY_FULL,
    MEMBER_DOWN,
    NEVER_STARTED,
    NO_LEADER,
    NO_MEMBER_ANSWERS,
    NO_QUORUM,
    STUCK_LEARNER,
)
from etcdpilot.model.edits import ServiceEdit
from etcdpilot.model.etcd.versions import PATTERN, Version
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_view import MemberView
from etcdpilot.model.reports.starts import Crash, StartFault
from etcdpilot.model.sentences import clean, listed
from etcdpilot.model.spec.embedded_etcd import K0s
from etcdpilot.model.spec.managers import Kubeadm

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
NOT_RUNNING = "etcd does not run on its host"
AFTER_NETWORK = (
    "So that it starts after the next boot, give its unit `Wants=network-online.target`, "
    "`After=network-online.target`, `Restart=always` and `RestartSec=5`."
)
# These would advise to start a member that cannot start.
OF_MEMBER = (MEMBER_DOWN, NEVER_STARTED, STUCK_LEARNER, NO_LEADER, CRASH_LOOP)


def with_failed_starts(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """The causes come first. Their consequences follow, and point to them."""
    failed = failed_members(evidence)
    unexplained = (x for x in failed if x.name not in evidence.lost or x.examination.unmounted)
    faults = [(x, each) for x in unexplained for each in x.faults]
    faults.sort(
        key=lambda each: each[1].fault.spoils_data and not can_be_rebuilt(each[0], evidence)
    )
    causes = [finding(member, crash, failed, evidence) for member, crash in faults]
    stopped = [
        only_stopped(x, evidence)
        for x in failed
        if x.examination.runs is False and not (x.faults or x.works)
        if not evidence.managed or (x.changed_file and x.data.has_wal)
        if isinstance(x.examination.log, Known) or isinstance(x.examination.data, Known)
    ]
    hung = (x for x in failed if x.examination.resume and not (x.must_keep_running or x.is_spoiled))
    causes += (suspended(x, evidence) for x in hung if not (x.works or evidence.managed))
    if not causes and not stopped:
        return found
    own = {each.where: each for each in reversed((*causes, *stopped))}
    own |= {f"{x.entry.id:x}": own[x.name] for x in failed if x.entry and x.name in own}
    # That a member is stopped explains no more than the finding that it does not answer.
    at = next(
        (i for i, each in enumerate(found) if each.rule in (MEMBER_DOWN, NO_MEMBER_ANSWERS)),
        len(found),
    )
    # Mending a failed join may be impossible, so the way back to a quorum stays.
    has_fault = bool(causes) and not (
        faults and all(is_failed_join(x, evidence) for x, _ in faults)
    )
    rest = [following(each, own, has_fault=has_fault) for each in found]
    if any(each.rule == CODE_OF[StartFault.UNKNOWN] for each in causes):
        causes[:0] = skipped_releases(failed, evidence)
    return [each for each in (*causes, *rest[:at], *stopped, *rest[at:]) if each is not None]


def following(found: Finding, own: dict[str, Finding], *, has_fault: bool) -> Finding | None:
    cause = own.get(found.where)
    if cause and (found.rule, cause.rule) in (
        (MEMBER_DOWN, MEMBER_DOWN),
        (DISK_NEARLY_FULL, CODE_OF[StartFault.DISK_FULL]),
    ):
        return None
    if cause and found.rule in OF_MEMBER and cause.rule != MEMBER_DOWN:
        return found.because_of(cause, f"Follow the finding {cause.rule} of {cause.where}.")
    if found.rule in OUTAGES and (has_fault or found.rule == NO_MEMBER_ANSWERS):
        names = listed(sorted({each.where for each in own.values()}))
        keep = " Do not restart members that run." if found.rule == NO_QUORUM else ""
        return found.because_of([*own.values()][-1], f"Follow the findings of {names}.{keep}")
    return found


def severity_of(member: MemberView, evidence: ClusterEvidence) -> Severity:
    has_margin = quorum_of(evidence).tolerance > 0 or member.entry is None or member.works
    return Severity.ERROR if member.is_supported and has_margin else Severity.CRITICAL


def is_out_of_sight(member: MemberView, evidence: ClusterEvidence) -> bool:
    """Tell whether it has served, and only our own handshakes are known to fail."""
    return member.log.has_served and {x.signs.refuses_tls for x in evidence.members} == {True}


def finding(
    member: MemberView, crash: Crash, failed: tuple[MemberView, ...], evidence: ClusterEvidence
) -> Finding:
    state = (
        "does not work"
        if member.examination.runs is not False and not member.log.crash
        else "does not start"
    )
    if crash.was_serving:
        state = "crashed"
    runs = member.examination.runs and not member.log.crash
    if member.hides_only_copy or (runs and is_out_of_sight(member, evidence)):
        state = "runs, and may still serve, but has a fault"
    if member.works:
        state = "works alone" if crash.fault is StartFault.OTHER_CLUSTER else "runs with a fault"
    if member.failure and (member.loop or member.works) and not member.examination.unmounted:
        state = "is crash-looping"
    sentence = crash.sentence or "it exits with a line that etcdpilot does not know"
    remedy = advice_for(member, crash, failed, evidence)
    source = "systemd" if crash.failure in failures() else "Its log"
    why = f"{source} says: {crash.line}" if crash.line else "Its host shows this."
    if crash.line and not member.works and is_unconfirmed(crash, member):
        why += "\nIts host could not confirm that this still holds."
    if member.examination.unit.restarts:
        why = f"Restarts by systemd: {member.examination.unit.restarts}. {why}"
    elif member.loop:
        why = f"Restarts: {member.examination.restarts}. {why}"
    if drift := drift_behind(crash, member, evidence):
        return Finding("CLU-070", severity_of(member, evidence), member.name, drift, why).with_fix(
            BY_REPAIR
        )
    is_lost = crash.fault is StartFault.LOST_DATA or (member.works and member.examination.unmounted)
    return Finding(
        CODE_OF[crash.fault],
        Severity.CRITICAL if is_lost else severity_of(member, evidence),
        member.name,
        f"The member {state}: {sentence}.",
        why,
    ).with_fix(remedy)


def advice_for(
    member: MemberView, crash: Crash, failed: tuple[MemberView, ...], evidence: ClusterEvidence
) -> Advice | Fix:
    """Advise how to correct a fault, or first how to save data that only the process has."""
    if crash.fault.spoils_data:
        return data_remedy(member, failed, evidence)
    if member.must_keep_running and not member.examination.unmounted:
        if member.hides_only_copy:
            return rescuing_without_login(member, evidence)
        if not member.works:
            return Fix(
                "Do not restart it: only its process has its data.", rescuing(member, evidence)
            )
    if isinstance(evidence.manager, K0s) and is_failed_join(member, evidence) and crash.line:
        return after_failed_join(crash, member, evidence, evidence.manager)
    return remedy_for(crash, member, evidence)


def is_unconfirmed(crash: Crash, member: MemberView) -> bool:
    """Tell whether the probe has failed that could show this cause to be gone."""
    if crash.fault is StartFault.PORT:
        return member.examination.listeners is None and not member.location.log.container
    return crash.fault.spoils_data and isinstance(member.examination.data, Unknown)


def drift_behind(crash: Crash, member: MemberView, evidence: ClusterEvidence) -> str:
    """Name a value that differs from the cluster file, if etcd has failed with that very value."""
    for name, option, present, wanted in evidence.desired.drift if evidence.desired else ():
        places = {x.rpartition("//")[2] for x in set(present.split(",")) - set(wanted.split(","))}
        if name == member.name and any(each in crash.line for each in places):
            return clean(f"{option} is {present} on its host, but the cluster file says {wanted}.")
    return ""


def why_stopped(member: MemberView, evidence: ClusterEvidence) -> str:
    """Say why a member without a fault does not run."""
    if manager := member.examination.idle_manager:
        return f"{manager.name} is {manager.state}"
    if member.failure and (late := now_present(member.failure, member, evidence)):
        return f"its last start failed for lack of {late}, which its host has now"
    if member.changed_file:
        return f"its last start failed, but {member.changed_file} has changed since"
    if member.failure:
        return "its last start failed, but the cause is gone"
    if member.log.awaits_quorum and member.examination.unit.ending:
        return "it waited for a quorum until systemd stopped it"
    if member.log.killed:
        return member.log.killed.sentence
    if is_unfounded(evidence):
        return "the cluster has not been started yet, as far as its logs and data show"
    return "it was stopped" if member.log.was_stopped else NOT_RUNNING


def plain_start(member: MemberView, evidence: ClusterEvidence) -> Fix:
    """Advise to start a member as it is, and first its manager if that does not run."""
    steps, manager = start_steps(member, evidence), member.examination.idle_manager
    remedy = Fix(f"{on_host(member)}, start it:", steps, edits=service_edits(member))
    if manager and manager.error:
        return Fix(f"First correct the error of {manager.name} that the evidence quotes.", remedy)
    if member.failure and now_present(member.failure, member, evidence):
        return Fix(remedy, AFTER_NETWORK)
    return remedy


def only_stopped(member: MemberView, evidence: ClusterEvidence) -> Finding:
    """Nothing shows that a start would fail."""
    how, remedy = why_stopped(member, evidence), plain_start(member, evidence)
    data = "No damage was found in its data."
    is_new = member.entry is not None and not member.entry.client_urls
    is_new &= not is_forming(evidence)  # the first members do not join
    if isinstance(member.examination.data, Unknown):
        data = f"Its data was not checked: {member.examination.data.why}."
    elif member.is_empty:
        data = f"It has no data in {member.location.data}."
        careful = Fix(
            "If it has run before, do not start it empty: mount its disk, or look at all hosts: "
            + LOOK_AT_ALL,
            "If it is new:",
            start_steps(member, evidence),
            edits=service_edits(member),
        )
        remedy = joining(member, evidence, None) if is_new else careful
    if is_on(member.location.options, "force-new-cluster"):
        warning = "First remove `force-new-cluster`. With it, the member leaves the others."
        removal = change_options(member.installed, {"force-new-cluster": None})
        remedy = Fix(warning, removal, reloading(member), remedy)
    reason = member.location.obstacle or how
    what, severity = f"The member is down: {reason}.", severity_of(member, evidence)
    finding = Finding(MEMBER_DOWN, severity, member.name, what, data, reason=reason)
    return replace(finding.with_fix(remedy), lacks_cause=reason is NOT_RUNNING)


def suspended(member: MemberView, evidence: ClusterEvidence) -> Finding:
    resume = Command.shell("{}", member.examination.resume)
    edits = service_edits(member)
    how = "container is paused" if "unpause" in resume.words else "process is suspended"
    installed = member.installed
    engine = installed.engine if installed else None
    if engine and engine.allows_repair:
        kill = Command.shell("{} kill {}", engine.program, engine.container).doing(Act.STOP)
        resume = kill.then(engine.telling("restart").doing(Act.START))
    elif member.examination.unit.properties and not engine:
        resume = resume.then(start(member, evidence))
    elif isinstance(evidence.manager, Kubeadm) and member.data.has_wal:
        edits = [ServiceEdit(target_of(member.location), "")]
    todo = "resume it" if "unpause" in resume.words else "kill it and start it again"
    caution = "A former leader that is resumed may delete keys that have a lease."
    task = f"{on_host(member)}, {todo}, unless its data is being copied:"
    remedy = Fix(caution, task, resume, edits=edits)
    what, why = f"The member hangs: its {how}.", "It neither votes nor answers."
    return Finding(MEMBER_DOWN, severity_of(member, evidence), member.name, what, why).with_fix(
        remedy
    )


def start_gaps(evidence: ClusterEvidence) -> Iterator[str]:
    for member in failed_members(evidence):
        if member.works:
            if isinstance(member.examination.log, Unknown) and not member.examination.is_examined:
                yield f"the files and restarts of {member.name}: {member.examination.log.why}"
            continue
        if isinstance(member.examination.log, Unknown):
            yield f"the log of {member.name}: {member.examination.log.why}"
        if isinstance(member.examination.data, Unknown):
            yield f"the data of {member.name}: {member.examination.data.why}"
        if member.failure and not (member.faults or member.examination.is_examined):
            logged = member.failure.sentence or member.failure.line
            yield f"whether this still stops {member.name}, as its log last says: {logged}"
        if member.data.unchecked:
            yield f"{member.name}: {member.data.unchecked}"


def skipped_releases(failed: Sequence[MemberView], evidence: ClusterEvidence) -> Iterator[Finding]:
    """Compare the members that run or crash. The log of a stopped one may be outdated."""
    versions = {x.name: x.log.version for x in failed if x.examination.runs or x.faults}
    versions |= {name: each.version for name, each in statuses_of(evidence).items()}
    versions = {name: each for name, each in versions.items() if PATTERN.fullmatch(each)}
    minors = [Version.parse(each).minor for each in versions.values()]
    if not minors or max(minors) - min(minors) < 2:
        return
    releases = listed(f"{name} has {each}" for name, each in sorted(versions.items()))
    yield Finding.critical(
        "VER-002",
        CLUSTER,
        f"The members have incompatible releases of etcd: {releases}.",
        "They may differ by one minor release at most. Otherwise they can panic at each other's log entries.",
        "Keep all data. Put the former binary back on the member whose release has changed. "
        "If members still panic, such an entry is in their log, and the cluster must be rebuilt.",
    )
