"""Finds what would go wrong at the next start of a member that works now."""

import posixpath
import re
from collections.abc import Iterator
from copy import replace

from etcdpilot.diagnosing.views.member_mistakes import LISTENING, MemberComparison, Mistake
from etcdpilot.diagnosing.views.whole_files import without_options
from etcdpilot.diagnosing.wording.option_edits import change_options, file_edits
from etcdpilot.model.addresses import is_address, is_own_machine
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.code_names import NEXT_START_FAILS, NEXT_START_LOSES_DATA
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.sentences import clean, listed
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.state.installed import InstalledMember, NextStart
from etcdpilot.rendering.static_pod_options import host_mounts, with_host_mount

SAVE = Remedy("Leave it running, and first save what it serves:", Command("backup save etcd.db"))


def restart_error(rule: str, member: str, what: str, why: str, remedy: Remedy | Fix) -> Finding:
    finding = Finding.error(rule, member, clean(what), clean(why), remedy)
    return replace(finding, denies=HealthQuestion.RESTART)


def fatal_changes(member: MemberComparison) -> Iterator[Mistake]:
    """Yield the mistakes in its files with which etcd would exit, or start without its data.

    Its process proves the files that have not changed since it began, whatever `lint` thinks.
    """
    start, engine = member.seen.next_start, member.installed.engine
    if start is None or not start.has_changed_files or (engine and engine.is_reproduced):
        return
    from etcdpilot.diagnosing.views.lint_mistakes import lint_mistakes

    if lost := list(without_options(member)):
        if not start.missing:  # `risks_on_host` names the file that is gone
            yield from lost
        return
    yield from (x for x in lint_mistakes(member) if x.linted and x.linted.is_fatal)
    running, addresses = member.seen.running, member.seen.addresses
    if running is None or not addresses:
        return
    for option in LISTENING:
        hosts = {x.host for x in member.urls(option) if str(x) not in running.get(option, "")}
        if foreign := [x for x in hosts - addresses if is_address(x) and not is_own_machine(x)]:
            why = f"its host does not have the address {min(foreign)}"
            yield member.differs(option, running.get(option), why)


def risks_on_host(member: InstalledMember) -> Iterator[Finding]:
    start, manager = member.seen.next_start, member.manager
    if isinstance(manager, Kubeadm) and manager.parked not in ("", Kubeadm.LOST):
        what = f"The member still runs, but {member.obstacle}."
        remedy = Remedy("Unless you mean to stop it:", manager.start)
        yield restart_error(NEXT_START_FAILS, member.name, what, "", remedy)
    if start is None:
        return
    yield from outside_volumes(member, start.other_data)
    if start.has_changed_files:
        yield from other_data_directory(member, start.other_data)
        yield from other_wal_directory(member, start)
        yield from dropped_volume(member)
        yield from other_source_in_unit(member)
        yield from other_path_in_container(member)
    if start.is_masked:
        what = f"The member still runs, but {member.log.unit} is masked."
        remedy = Remedy(
            "Unless that is meant:", Command.shell("systemctl unmask {}", member.log.unit)
        )
        yield restart_error(
            NEXT_START_FAILS, member.name, what, "systemd would not start it.", remedy
        )
    yield from fleeting_storage(member, start)
    if start.unmet:
        what = " ".join(("Its next start would fail.", *start.unmet))
        remedy = Remedy("Leave it running. Correct that on its host, or in its files.")
        yield restart_error(NEXT_START_FAILS, member.name, what, "", remedy)
    if start.missing:
        what = f"Its next start would fail for lack of {listed(start.missing)}."
        naming = (x.path for x in member.files if any(path in x.text for path in start.missing))
        place = listed(tuple(naming) or (member.where,))
        remedy = Remedy(f"Leave it running. Put that back, or correct the path in {place}.")
        yield restart_error(
            NEXT_START_FAILS, member.name, what, "It still runs without that.", remedy
        )


def fleeting_storage(member: InstalledMember, start: NextStart) -> Iterator[Finding]:
    """Report data that would be gone after a reboot."""
    if start.fleeting or start.fleeting_wal:
        part, path = ("data", member.data) if start.fleeting else ("WAL", member.wal)
        what = f"Its {part} directory {path} is {start.fleeting or start.fleeting_wal}."
        task = f"Then, one member at a time: stop it, copy its {part} to a directory on a disk, and start it with that."
        remedy = Remedy(SAVE, instruct(task, Act.COPY, Act.RESTART))
        yield restart_error(
            NEXT_START_LOSES_DATA, member.name, what, f"A reboot deletes the {part}.", remedy
        )
    elif start.manual_mount:
        what = f"It has data on {start.manual_mount}, which was mounted after the boot, and is in no fstab or mount unit."
        why = "Unless something else mounts it first, the member starts without that data after a reboot."
        remedy = Remedy(
            "Add it to /etc/fstab. To see its source:",
            Command.shell("findmnt {}", start.manual_mount),
        )
        finding = restart_error(NEXT_START_LOSES_DATA, member.name, what, why, remedy)
        yield replace(finding, severity=Severity.WARNING)


def other_wal_directory(member: InstalledMember, start: NextStart) -> Iterator[Finding]:
    is_known = not (member.seen.container or member.has_unknown_options)
    if start.other_wal and start.uses_its_data and is_known:
        what = f"It has its WAL in {start.other_wal}, but by its files, `wal-dir` is {member.wal or 'not set'}."
        why = "At its next start, it would be without its log. It then exits, or applies no writes."
        is_default = start.other_wal == posixpath.join(member.data, "member/wal")
        right = None if is_default else start.other_wal
        change = change_options(member, {"wal-dir": right}, is_guess=True)
        remedy = Fix("Unless you are just moving its WAL:", change, reloading(member))
        yield restart_error(NEXT_START_LOSES_DATA, member.name, what, why, remedy)


def other_source_in_unit(member: InstalledMember) -> Iterator[Finding]:
    """Report a unit whose next container would not get the volume that has the data."""
    if (engine := member.engine) and engine.dropped_mount:
        what = (
            f"It has its data on {engine.dropped_mount}, which {engine.unit_file} no longer mounts."
        )
        why = "Its unit creates a new container at each start, which would be without that data."
        task = "Unless you are just moving its data, put that mount back."
        yield restart_error(
            NEXT_START_LOSES_DATA, member.name, what, why, Remedy(task, reloading(member))
        )


def other_data_directory(member: InstalledMember, in_use: str) -> Iterator[Finding]:
    """In a container, the path of the process is not that of the host."""
    is_contained = member.engine or member.seen.container or member.is_static_pod
    if is_contained or member.is_data_guessed or in_use in ("", posixpath.normpath(member.data)):
        return
    what = f"It has its data in {in_use}, but by its files, `data-dir` is {member.data}."
    why = "At its next start, also after a crash, it would be without the data that it serves."
    change = change_options(member, {"data-dir": in_use}, is_guess=True)
    remedy = Fix("Unless you are just moving its data:", change, reloading(member))
    yield restart_error(NEXT_START_LOSES_DATA, member.name, what, why, remedy)


def reloading(member: InstalledMember) -> Command | None:
    return Command.shell("systemctl daemon-reload") if member.log.unit else None


def dropped_volume(member: InstalledMember) -> Iterator[Finding]:
    """Report a Compose file that no longer mounts the volume which its container has."""
    engine = member.engine
    if not (engine and engine.service and engine.folders) or engine.is_reproduced or engine.unkept:
        return
    from etcdpilot.lint.installed_files import MemberFiles

    folder, start = engine.folders[0], MemberFiles(member.files).in_force
    path = posixpath.normpath((start and start.value("data-dir")) or folder.path)
    text = "\n".join(each.text for each in member.files)
    is_plain = text and not re.search(r"extends:|include:|volumes_from:|:\$", text)
    mounting = rf"(?m)(\S:|target: \W?){re.escape(folder.target)}/?(?![\w./-])"
    if path.startswith("/") and path != folder.path and not engine.is_bitnami:
        what = f"It has its data in {folder.path}, but by its Compose file, `data-dir` is {path}."
    elif is_plain and not re.search(mounting, re.sub(r"(?m)^ *#.*", "", text)):
        what = f"Its Compose file no longer mounts a volume at {folder.target}."
    else:
        return
    why = "The next `up` creates a container without the data that it serves."
    task = f"Before any `up`, put the mount {folder.mount} and `data-dir={folder.path}` back into {member.files[-1].path}."
    yield restart_error(NEXT_START_LOSES_DATA, member.name, what, why, Remedy(task))


def other_path_in_container(member: InstalledMember) -> Iterator[Finding]:
    """Report a unit whose next container would get another `data-dir`."""
    engine = member.engine
    if not (engine and engine.unit_file and engine.folders) or engine.unkept or engine.is_bitnami:
        return
    from etcdpilot.lint.installed_files import MemberFiles

    in_use, start = engine.folders[0].path, MemberFiles(member.files).in_force
    path = posixpath.normpath((start and start.value("data-dir")) or in_use)
    is_moved_along = any(f"{engine.folders[0].on_host}:{path}" in x.text for x in member.files)
    if path.startswith("/") and path != in_use and not is_moved_along:
        what = f"It has its data in {in_use}, but by its files, `data-dir` is {path}."
        why = "Its unit creates a new container at each start, which would be without that data."
        change = change_options(member, {"data-dir": in_use}, is_guess=True)
        remedy = Fix("Unless you are just moving its data:", change, reloading(member))
        yield restart_error(NEXT_START_LOSES_DATA, member.name, what, why, remedy)


def outside_volumes(member: InstalledMember, in_use: str) -> Iterator[Finding]:
    """Report a static pod that writes into its container, as after half an edit for a restore.

    Its manifest and its process must both show that. Any edit of the manifest ends the container.
    """
    if not (member.is_static_pod and member.files and in_use):
        return
    manifest = member.files[0]
    if any(f"{in_use}/".startswith(f"{each}/") for each in host_mounts(manifest.text)):
        return
    folders = sorted(member.seen.data_folders, key=lambda each: (each != in_use, each))
    what = f"etcd keeps its data inside its container: `--data-dir` is {in_use}, which is on no hostPath volume."
    why = "All that it serves is lost when the kubelet replaces the container."
    if folders:
        why += f" It does not use the data that its host has in {listed(folders)}."
    source = next(iter(folders), in_use)
    edited = replace(manifest, text=with_host_mount(manifest.text, source, in_use))
    task = f"Then mount {source} of the host at {in_use}. The kubelet restarts etcd with the data from there, "
    task += "and what was written meanwhile is only in etcd.db."
    remedy = Fix(
        SAVE,
        instruct(task, Act.RESTART),
        *file_edits(member, [edited], is_guess=True),
        *(
            f"For the data in {each}, write that as the `path` of the volume."
            for each in folders[1:]
        ),
        None
        if folders
        else Fix("If it then lacks the keys:", Command("repair --rebuild --backup etcd.db")),
    )
    finding = restart_error(NEXT_START_LOSES_DATA, member.name, what, why, remedy)
    yield replace(finding, severity=Severity.CRITICAL)
