"""Advises on the unit of a member that does not start, and on the files that it names."""

import posixpath
import re

from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.diagnosing.faults.manager_steps import on_host
from etcdpilot.diagnosing.faults.unit_edits import (
    Directive,
    directives,
    failure_of,
    set_directive,
    suspects,
)
from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.model.advice import Advice, Command
from etcdpilot.model.edits import (
    AccessEdit,
    BinaryEdit,
    ServiceEdit,
)
from etcdpilot.model.facts import Fix
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_view import MemberView
from etcdpilot.model.reports.starts import BadFile, Crash
from etcdpilot.rendering.unit_quoting import optional_path

TASKS = {
    "oom-kill": "free memory, or add some",
    "bad-setting": "correct the unit. In a drop-in, an empty `ExecStart=` must precede a new one",
    **dict.fromkeys(("EXEC", "core-dump"), "install the same release of etcd again"),
}
SHARED_FILES = ("ExecStart", "trusted-ca-file", "peer-trusted-ca-file")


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
