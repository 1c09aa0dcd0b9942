"""Advises on a member that does not start, if the cause is not in its data."""

import re
from copy import replace

from etcdpilot.diagnosing.cluster_state import quorum_of, ways_of
from etcdpilot.diagnosing.database.history_rules import answering_copies
from etcdpilot.diagnosing.failed_starts.data_remedies import LOOK_AT_ALL, adding, joining
from etcdpilot.diagnosing.failed_starts.unit_remedies import (
    data_folders,
    file_repair,
    former_user,
    mount_remedy,
    new_binary,
    service_edits,
    unit_repair,
)
from etcdpilot.diagnosing.faults.manager_steps import on_host, start_steps
from etcdpilot.diagnosing.faults.start_faults import (
    denied_path,
    failed_members,
    is_unfounded,
)
from etcdpilot.diagnosing.faults.unit_faults import (
    files_at_fault,
    suspects,
)
from etcdpilot.diagnosing.members.host_rules import ways_to_free_disk
from etcdpilot.diagnosing.wording.option_edits import change_options, target_of
from etcdpilot.diagnosing.wording.whole_logs import read_whole_log
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Act, Advice, Command, Remedy, instruct
from etcdpilot.model.edits import (
    AccessEdit,
    SetAside,
)
from etcdpilot.model.etcd.database_files import DEADLINE, sends_deleted_database
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.facts import OBSTRUCTED, Fix
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.histories import histories_of
from etcdpilot.model.reports.member_view import MemberView
from etcdpilot.model.reports.starts import Crash, StartFault
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.embedded_etcd import Embedded, K0s

OF_HOST = "Find what kills it, such as a watchdog. This finding clears after an hour of uptime."
ON_HOST = (StartFault.PERMISSION, StartFault.DISK_FULL, StartFault.DISK_FAILS)


def remedy_for(crash: Crash, member: MemberView, evidence: ClusterEvidence) -> Advice | Fix:
    """For a fault that is not in its data."""
    if member.examination.unmounted:
        return mount_remedy(member, evidence)
    if crash == member.loop and not crash.line:
        return Fix(evidence.manager.stopped_by or OF_HOST, "Its log:", member.location.log.command)
    tokens = {each.options.get("initial-cluster-token") for each in evidence.installed}
    if crash.fault is StartFault.OTHER_CLUSTER and len(tokens) == 1 and is_unfounded(evidence):
        edit = SetAside(
            target_of(member.location),
            (f"{member.location.data}/member", *data_folders(member)[1:]),
        )
        intro = "No member has ever had a leader, so their data holds nothing but the wrong IDs."
        return Fix(intro, edit, *service_edits(member))
    if crash.fault is StartFault.OTHER_CLUSTER:
        return Fix(
            "Change nothing yet. See which member has the data of another cluster:", LOOK_AT_ALL
        )
    if crash.fault is StartFault.NOT_ADDED and not evidence.managed:
        return joining(member, evidence, adding(member))
    if crash.fault is StartFault.MEMBER_LIST and member.entry and not evidence.managed:
        return joining(member, evidence, None)
    if evidence.managed and crash.todo and crash.fault not in ON_HOST and not member.is_spoiled:
        return Fix(ways_of(evidence).from_catalog(crash.todo), ailment=OBSTRUCTED)
    repair = Fix(repair_of(crash, member, evidence))
    if member.is_spoiled:
        if not member.is_supported and member.is_empty:  # every edit implies a start
            repair = Fix(repair.by_hand)
        return Fix(repair, "Do not start it yet: its data has a finding too.")
    if member.examination.unit.needs_reload and not member.works and not repair.facts.edits:
        outdated = "systemd still uses an older version of its unit. First try the present one:"
        retry = Fix(outdated, start_steps(member, evidence), edits=service_edits(member))
        return Fix(retry, "If that fails too:", repair)
    if (member.works and not repair.facts.edits) or crash.fault is StartFault.UNKNOWN:
        return repair
    is_edited = crash.fault in (StartFault.OPTION, StartFault.OTHER) or bool(crash.failure)
    is_edited |= bool(member.location.log.container) and crash.fault is StartFault.RELEASE
    return Fix(
        repair,
        "Then start it:",
        start_steps(member, evidence, repair.facts.edits, is_edited=is_edited),
    )


def after_failed_join(
    crash: Crash, member: MemberView, evidence: ClusterEvidence, manager: K0s
) -> Remedy:
    """k0s restarts its etcd by itself, so a way that opens is enough."""
    urls = [url for each in evidence.member_list for url in each.peer_urls] or member.first_peers
    first: Advice = (
        f"Check that each controller reaches {listed(urls)}. These are their `peerAddress`: with several "
        "interfaces, k0s may have taken the wrong one."
    )
    if not crash.entry.endswith("nobody-to-join"):
        first = Fix(repair_of(crash, member, evidence)).by_hand  # an edit implies a start
    last: Advice = "If it cannot join as it is, follow the finding about the cluster."
    if member.entry and quorum_of(evidence).holds:
        last = Remedy(
            "If it cannot join as it is:",
            ways_of(evidence).to(Command("member replace {}", as_hex(member.entry.id))),
        )
    return Remedy(first, manager.after_failed_join, last)


def repair_of(crash: Crash, member: MemberView, evidence: ClusterEvidence) -> Advice | Fix:
    is_of_user = crash.fault is StartFault.PERMISSION or crash.failure in ("USER", "CHDIR")
    if is_of_user and (change := former_user(member, evidence)):
        return change
    if files := files_at_fault(crash, member.examination):
        return Fix(*dict.fromkeys(file_repair(each, member, evidence) for each in files))
    is_of_binary = crash.failure in ("EXEC", "core-dump") and not suspects(
        crash, member.examination
    )
    if is_of_binary and (binary := new_binary(member, evidence)):
        return binary
    manager = evidence.manager_of(member.location.name)
    is_of_options = crash.fault is StartFault.OPTION and crash.entry != "foreign-address"
    if is_of_options and isinstance(manager, Embedded):
        return manager.options_place
    return (unit_repair if crash.failure else host_repair)(crash, member, evidence)


def rescuing(member: MemberView, evidence: ClusterEvidence) -> Advice:
    """etcd lists its directories every 30 seconds, and exits if one is gone."""
    seen = member.examination
    resume = Command.shell("{}", seen.resume) if seen.resume else None
    if not seen.open_database:
        return reattaching(member, evidence)
    return Remedy(
        "It may exit as soon as it runs. " + copying_database(member),
        "Then let it go on:"
        if resume
        else instruct("Then let it go on, or kill it if it cannot.", Act.STOP),
        resume,
        "Then run: " + Command("doctor"),
    )


def rescuing_without_login(member: MemberView, evidence: ClusterEvidence) -> Advice:
    """Advise how to save the data that only a process has, which refuses our login or TLS."""
    warning = (
        "Do not restart it. It refuses etcdpilot, so it may be a second cluster with other keys."
    )
    if member.examination.displaced:
        return Remedy(warning, "Stop its clients.", reattaching(member, evidence))
    fetched = ", after you have fetched it to this machine:" if member.location.host else ":"
    return Remedy(
        warning,
        DEADLINE,
        copying_database(member),
        f"Make a backup from the copy{fetched}",
        Command("recover data rescued.db --out before-repair.db", selects=False),
        "To compare both sides, let it accept the login and the certificate that the others accept.",
        instruct(
            "Or, to go on with the data of the others: stop its clients, copy its database again, and kill it.",
            Act.STOP,
        ),
        "Then run: " + Command("doctor"),
    )


def copying_database(member: MemberView) -> Remedy:
    return Remedy(
        f"{on_host(member)}, first copy its database, which may lack the last writes:",
        Command.shell("cp {} rescued.db", member.examination.open_database).doing(Act.COPY),
    )


def on_deleted_files(evidence: ClusterEvidence) -> list[MemberView]:
    """Return the members that work, although their database or WAL was deleted."""
    working = (each for each in failed_members(evidence) if each.works)
    return [x for x in working if x.examination.is_detached and not x.examination.displaced]


def rescuing_in_turn(member: MemberView, evidence: ClusterEvidence) -> Fix:
    """Advise on a member that works on deleted files, or let it wait for another such member.

    One backup has the keys of all members with one history, and only one may stop at a time.
    """
    names = [each.name for each in on_deleted_files(evidence)]
    is_split = len(histories_of(evidence.copies or answering_copies(evidence))) > 1
    if member.name in names[1:] and not is_split:
        return Fix(f"Do not restart {listed(names[1:])}: the steps for {names[0]} come first.")
    return Fix("Do not restart it.", saving(member, evidence), reattaching(member, evidence))


def backup_name(member: MemberView, evidence: ClusterEvidence) -> str:
    """Return a name that the steps for the next member do not need: no backup is overwritten."""
    has_next = len(on_deleted_files(evidence)) > 1
    return f"before-repair-{member.name}.db" if has_next else "before-repair.db"


def saving(member: MemberView, evidence: ClusterEvidence) -> Advice:
    """Advise the copy first: it is quick, and works with every release."""
    file = backup_name(member, evidence)
    if not member.examination.open_database:
        return "First save the keys that it has now: " + Command("backup save {}", file)
    fetched = ", after you have fetched it to this machine:" if member.location.host else ":"
    if can_send_snapshot(member):
        then = Remedy(
            "Then save the keys that it has now:",
            Command("backup save {}", file),
            f"Only if that fails, make the backup from the copy{fetched}",
        )
    else:
        then = Remedy(f"A snapshot may hang with its release. Make a backup from the copy{fetched}")
    convert = Command("recover data rescued.db --out {}", file, selects=False)
    return Remedy(DEADLINE, copying_database(member), then, convert)


def can_send_snapshot(member: MemberView) -> bool:
    asked = member.answers
    if asked is None or not isinstance(asked.status, Known):
        return False
    try:
        return sends_deleted_database(Version.parse(asked.status.value.version))
    except ValueError:
        return False


def with_new_files(member: MemberView, evidence: ClusterEvidence) -> Remedy:
    """Advise how a member that runs on deleted files gets data on its disk again.

    It can rejoin only if whichever member leads can send it a snapshot.
    """
    others = [each for each in on_deleted_files(evidence) if each.name != member.name]
    can_send = all(can_send_snapshot(each) for each in others)
    can_rejoin = can_send and quorum_of(evidence).tolerance > 0
    file = backup_name(member, evidence)
    if evidence.managed and can_rejoin:
        return Remedy(
            "Then replace it:", ways_of(evidence).to(Command("member replace {}", member.name))
        )
    if evidence.managed:
        return Remedy("Then restore that backup:", Command("restore {}", file))
    manager = evidence.manager_of(member.location.name)
    if can_rejoin:
        stop = Remedy(f"{on_host(member)}, stop it:", manager.stop).on(member.name)
        return Remedy(
            manager.with_caveat(stop),
            "This brings it back with all keys"
            + (", and names the next member:" if others else ":"),
            Command("repair"),
        )
    return Remedy(
        "Writes after that backup will be lost. If there were any, stop the clients, and make it again.",
        instruct("Then stop all members.", Act.STOP_ALL),
        "Rebuild the cluster from that backup:",
        Command("repair --rebuild --backup {}", file),
    )


def reattaching(member: MemberView, evidence: ClusterEvidence) -> Advice:
    if not member.examination.displaced:
        return with_new_files(member, evidence)
    pid, database = member.examination.displaced
    undo = "Then undo what has changed since its start: `data-dir`, a link, or the name of a directory."
    if not member.location.log.container:
        return Remedy(undo, f"It writes to {database}.")
    return Remedy(
        undo,
        f"In its container it has {database} open. {on_host(member)}, see where that is mounted from:",
        Command.shell("findmnt --task {} --list -o TARGET,SOURCE", pid),
    )


def host_repair(crash: Crash, member: MemberView, evidence: ClusterEvidence) -> Advice | Fix:
    location, there = member.location, on_host(member)
    match crash.fault:
        case StartFault.PERMISSION:
            return location.way_to_permit or permitting(crash, member)
        case StartFault.DISK_FULL if (
            member.examination.is_disk_full or member.examination.free_bytes is None
        ):
            return Fix(
                f"{there}, free space on this disk, or enlarge it. Keep {location.database} and the WAL.",
                Command.shell("df -h {}", location.data),
                ways_to_free_disk(location.name, evidence),
            )
        case StartFault.DISK_FULL:
            return "There is room again. If the disk has a quota, check that."
        case StartFault.DISK_FAILS if member.examination.is_detached:
            return rescuing_in_turn(member, evidence)
        case StartFault.DISK_FAILS:
            return Fix(
                f"{there}, read the kernel's log. Copy {location.data} to another disk before you repair the file system.",
                Command.shell("dmesg --level err,crit"),
                "If it shows no error, mount it read-write."
                if member.examination.is_read_only
                else "",
            )
        case StartFault.PORT:
            return f"{there}, stop the program that has the port, or give it another one. It may be a second etcd."
        case StartFault.LOCKED:
            return Fix(
                f"{there}, stop the other process that uses this data:",
                Command.shell("fuser -v {}", location.database),
            )
        case StartFault.OPTION if crash.entry == "foreign-address" and crash.values:
            return for_missing_address(crash.values[0].rpartition(":")[0], member, evidence)
        case StartFault.CERTIFICATE:
            renewal = evidence.manager_of(location.name).renewal
            return Fix(
                f"{there}, put the file back from a copy, or issue the certificate and its key again with the same CA. "
                f"If a path is wrong, correct it in {location.where}.",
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
            check = Fix(
                "Its database is too large to be checked here. This reads every page:",
                Command("backup verify {}", location.database, selects=False),
            )
            return Fix(
                f"{sound}Keep its data as it is.",
                read_whole_log(location, evidence),
                check if member.data.unchecked else "",
            )
        case _:
            todo = ways_of(evidence).from_catalog(crash.general_todo)
            return todo or f"{there}, correct what this line names in {location.where}."


def permitting(crash: Crash, member: MemberView) -> Advice | Fix:
    location, there = member.location, on_host(member)
    target, user, path = target_of(location), location.user or "etcd", denied_path(crash)
    if location.log.container:  # its log has the paths inside
        user, path = location.user or "of its container", location.data
    if member.foreign_files:
        mode = "u+rwX" if any(x.uid == member.examination.uid for x in member.foreign_files) else ""
        # Other programs may have files in the data directory. The slash follows a symlink.
        is_new = (
            member.is_empty
            and not member.log.has_served
            and ("etcd" in location.data or location.log.container)
        )
        is_guess = not (member.data.has_wal or is_new)
        owner = user if user.isdecimal() else f"{user}:"
        edit = AccessEdit(target, f"{location.data}/", owner, mode, is_guess=is_guess)
        folders = (each.path for each in member.examination.files if each.path in location.folders)
        return Fix(
            edit if any(each.path == location.data for each in member.foreign_files) else None,
            *(replace(edit, path=f"{each}/", is_recursive=True) for each in folders),
        )
    is_of_data = location.data in crash.line or (location.log.container and "mkdir" in crash.line)
    if location.user and not member.examination.files and is_of_data:
        return Fix(AccessEdit(target, location.data, user, "700", creates=True))
    return Fix(
        f"{there}, let the user {user} use this path. If its owners and modes are right, SELinux or AppArmor denies it.",
        Command.shell("namei -l {}", path or location.data),
    )


def for_missing_address(old: str, member: MemberView, evidence: ClusterEvidence) -> Fix:
    """Advise on an address that the machine lacks. k3s and the like issue their certificates."""
    manager = evidence.manager_of(member.location.name)
    if not isinstance(manager, Embedded):
        change = readdressing(old, member, evidence)
        return Fix(change, "With TLS, its certificates need the new address too.")
    installed = member.installed
    addresses = tuple(sorted(installed.seen.addresses)) if installed else ()
    return Fix(
        f"{on_host(member)}, bring back the address {old}, or set {manager.address_setting} to an address of the machine.",
        f"It has {listed(addresses)}." if addresses else "",
    )


def readdressing(old: str, member: MemberView, evidence: ClusterEvidence) -> Advice | Fix:
    """Replace an address that its machine lacks. The one at which it was reached is a guess."""
    options, new = member.location.options, member.location.host
    names = [name for name, urls in options.items() if f"//{old}:" in urls]
    if names and re.fullmatch(r"[\d.]+", new) and new != old:
        changes = {name: options[name].replace(f"//{old}:", f"//{new}:") for name in names}
        return change_options(member.installed, changes, is_guess=True)
    places = listed(f"`{name}`" for name in names) if names else "its options"
    return f"{on_host(member)}, replace {old} with an address of the machine in {places}."
