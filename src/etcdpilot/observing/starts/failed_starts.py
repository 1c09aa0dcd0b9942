"""Reads the log and the data directory of a member that does not work. Changes nothing."""

from __future__ import annotations

import asyncio
import re
from copy import replace
from datetime import UTC, datetime
from functools import partial
from itertools import zip_longest
from typing import TYPE_CHECKING

from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.scripts import failed_start_scripts
from etcdpilot.hosts.scripts.failed_start_scripts import DOING, EXAMINE, READ_LOG, RunScript
from etcdpilot.hosts.scripts.file_stamps import are_same, with_stamps
from etcdpilot.hosts.scripts.script_output import Answers, complete_answers
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.starts import (
    DAMAGES,
    LATER,
    DataReport,
    DeclaredDisk,
    LogReport,
    MemberLocation,
    Probe,
    StartEvidence,
    StartFault,
)
from etcdpilot.model.state.installed import LogSource
from etcdpilot.observing.probes.sockets import busiest_listener, open_connections
from etcdpilot.observing.starts.container_endings import container_crash
from etcdpilot.observing.starts.log_endings import log_report, plain_lines
from etcdpilot.observing.starts.unit_properties import journal_report, unit_report

if TYPE_CHECKING:
    from etcdpilot.model.reports.member_blocks import MemberBlock
    from etcdpilot.observing.starts.data_damage import ReadPiece

PROBE_SECONDS = 15.0  # for the log, and for the process and the list of files
IN_USE = Unknown("the member works")


async def examine(
    run: RunScript,
    location: MemberLocation,
    *,
    with_data: bool = True,
    earlier: StartEvidence | None = None,
) -> StartEvidence:
    """Files that have not changed since the `earlier` look are not read again.

    Damage counts only if a second look finds the files unchanged, or the same faults in them. A
    member that starts meanwhile writes to what is being read.
    """
    first = await examine_once(run, location, earlier, with_data=with_data)
    if not faults_in(first) or (earlier and first.data is earlier.data):
        return first
    if await has_same_stamps(run, first):
        return first
    second = await examine_once(run, location, first, with_data=True)
    if faults_in(second) and faults_in(first).isdisjoint(faults_in(second)):
        return replace(second, data=Unknown("its files changed while they were read"))
    if second.is_examined:
        return second
    return replace(first, data=second.data, failed_probes=first.failed_probes | {Probe.DATA})


async def has_same_stamps(run: RunScript, examination: StartEvidence) -> bool:
    """List its files again, which is much quicker than a whole look."""
    from etcdpilot.observing.starts.data_files import files_at

    if not any(each.stamp for each in examination.files):
        return False
    try:
        async with asyncio.timeout(scaled(PROBE_SECONDS)):
            return are_same(examination.files, await files_at(run, examination.location))
    except HostFailed, TimeoutError:
        return False


def faults_in(examination: StartEvidence) -> set[StartFault]:
    return {each.fault for each in examination.data_report.damage}


async def answers_of(run: RunScript, script: str, location: MemberLocation) -> Answers | Unknown:
    """Run one script, with a deadline of its own."""
    try:
        async with asyncio.timeout(scaled(PROBE_SECONDS)):
            printed = await run(DOING, script, *failed_start_scripts.arguments(location))
        return complete_answers(printed)
    except (HostFailed, TimeoutError, ValueError) as error:
        return failure_of(error)


async def log_answers(run: RunScript, location: MemberLocation) -> Answers | Unknown:
    """Read the logs of a member and its manager, if it has any."""
    if location.log == LogSource() and not (location.manager_unit or location.supervisor):
        return Answers()
    return await answers_of(run, READ_LOG, location)


def failure_of(error: Exception) -> Unknown:
    from etcdpilot.observing.starts.data_files import why_not  # a healthy cluster needs none

    return why_not(error)


async def examine_once(
    run: RunScript, location: MemberLocation, earlier: StartEvidence | None, *, with_data: bool
) -> StartEvidence:
    """Read the log and the files side by side, so that a slow one does not hide the other."""
    said, logged = await asyncio.gather(
        answers_of(run, EXAMINE, location), log_answers(run, location)
    )
    log = parse_log(logged, location)
    failed = frozenset({Probe.LOG} if isinstance(logged, Unknown) else ())

    def without_host(failure: Unknown) -> StartEvidence:
        """Leave out the log of a member that works: only its host can say what is over."""
        own = log if with_data else failure
        return StartEvidence(location, own, failure, failed_probes=failed | {Probe.HOST})

    if isinstance(said, Unknown):
        return without_host(said)
    try:
        found = replace(evidence_in(said, log, location), failed_probes=failed)
    except ValueError as error:
        return without_host(failure_of(error))
    if with_data or said["restarts"] or said["unmanaged"]:
        from etcdpilot.observing.starts.manager_views import (
            block_of,  # a healthy cluster needs none
        )

        said.update({} if isinstance(logged, Unknown) else logged)
        found = replace(found, block=block_of(said, found))
    return await with_data_read(run, found, said, earlier) if with_data else found


async def block_of_host(run: RunScript, location: MemberLocation) -> MemberBlock | None:
    """Read the state and the changed files of a member that works. None if its host fails."""
    from etcdpilot.observing.starts.manager_views import block_of

    said = await answers_of(run, EXAMINE, location)
    if isinstance(said, Unknown):
        return None
    try:
        return block_of(said, evidence_in(said, IN_USE, location))
    except ValueError:
        return None


async def with_data_read(
    run: RunScript, found: StartEvidence, said: Answers, earlier: StartEvidence | None
) -> StartEvidence:
    """Add what the listed files contain, or why that is unknown."""
    location, failed = found.location, found.failed_probes
    if said["hidden"]:
        return replace(found, data=Unknown(f"this user may not read {said['hidden'][0]}"))
    if not said["free"]:
        return replace(found, data=Unknown("`stat` fails on its host, or is not that of GNU"))
    if location.is_data_guessed and not any(x.path == location.snap for x in found.files):
        why = f"{location.where} does not show where it is, and it is not in {location.data}"
        if location.data.startswith("/proc/0/"):
            why = f"its host can read it only while {location.where} runs"
        return replace(found, data=Unknown(why), files=(), free_bytes=None, free_inodes=None)
    if unlisted := set(said["present"]) - {each.path for each in found.files}:
        return replace(found, data=Unknown(f"{min(unlisted)} could not be listed"))
    if earlier and isinstance(earlier.data, Known) and earlier.files == found.files:
        return replace(found, data=earlier.data)
    data = await read_data(run, found)
    if isinstance(data, Unknown):
        failed |= {Probe.DATA}
    return replace(found, data=data, failed_probes=failed)


async def damage_of(run: RunScript, location: MemberLocation) -> tuple[str, ...]:
    return start_damage(await examine(run, location))


async def damage_in_log(run: RunScript, location: MemberLocation) -> str:
    """Return the damage that a member's log gives as the cause of a start that has just failed."""
    log = parse_log(await log_answers(run, location), location)
    crash = (log.value.crash or log.value.repeated) if isinstance(log, Known) else None
    return crash.sentence if crash and crash.fault in DAMAGES else ""


def start_damage(found: StartEvidence) -> tuple[str, ...]:
    """Why it cannot start with its data, as `doctor` says it. The log counts only if nothing was
    put in the place of the data since."""
    if found.data_report.damage:
        return tuple(each.sentence for each in found.data_report.damage)
    log = found.log_report
    crash = log.crash or log.repeated
    is_newer = any(each.changed > log.written + LATER for each in found.files)
    return (crash.sentence,) if crash and crash.fault in DAMAGES and not is_newer else ()


def evidence_in(
    said: Answers, log: Known[LogReport] | Unknown, location: MemberLocation
) -> StartEvidence:
    """ValueError if this is not the output of the script."""
    listeners = (
        failed_start_scripts.listeners(said["sockets"][0], location) if said["sockets"] else None
    )
    may_run = any("etcd" in program or not program for _, program in listeners or ())
    # Without its manager and its ports, only the lock of a database at a known place can tell.
    is_place_hidden = location.is_data_guessed or bool(said["hidden"])
    may_run |= bool(said["unanswered"]) and listeners is None and is_place_hidden
    now = datetime.now(UTC).timestamp()
    clients = busiest_listener(
        "".join(said["clients"]), failed_start_scripts.client_places(location)
    )
    blocks, block, inodes, all_inodes = map(int, (said["free"] or ["0 0 0 0"])[0].split())
    unit = unit_report(said)
    has_process = unit.properties.get("MainPID", "0") != "0"
    bad = (said[word] for word in ("role", "bad", "state", "barrier"))
    displaced = "" if location.is_data_guessed else min(said["displaced"], default="")
    unmounted, declared = min(
        zip_longest(said["unmounted"], said["declared"], fillvalue=""), default=("", "")
    )
    return StartEvidence(
        location,
        log,
        IN_USE,
        runs=True
        if has_process or said["locked"] or said["detached"]
        else None
        if may_run
        else False,
        files=with_stamps(map(failed_start_scripts.listed_file, said["file"]), said),
        uid=int(said.first("uid") or 0),
        free_bytes=blocks * block if block else None,
        free_inodes=inodes if all_inodes else None,
        listeners=listeners,
        bad_files=tuple(map(failed_start_scripts.bad_file, *bad, strict=False)),
        used_files=tuple(map(failed_start_scripts.listed_file, said["used"])),
        unit=unit,
        is_read_only=bool(said["mounted"]),
        unmounted=unmounted,
        declared_disk=parse_declared_disk(declared),
        resume=tuple(min(said["suspended"], default="").split()),
        is_detached=bool(said["detached"] or displaced),
        open_database=min(" ".join(said["detached"]).split(), default=""),
        displaced=tuple(displaced.split(maxsplit=1)),
        restarts=int((said["restarts"] or ["0"])[0]),
        started=now - int(said["age"][0]) / 100 if said["age"] else None,
        connections=open_connections(clients, "".join(said["limits"])),
        addresses=frozenset(" ".join(said["addresses"]).split()),
        has_pending_edit=any(
            line.startswith(f"{program.partition(':')[0]}: ")
            for program in location.supervisor[2:]
            for line in "".join(said["reread"]).splitlines()
        ),
        supervisor_unit="".join("".join(said["supervisor"]).split()[:1]),
    )


def parse_declared_disk(text: str) -> DeclaredDisk:
    """Read the lines of a mount unit. Drop secrets, and `nofail`, which hides a missing device."""
    values = dict(re.findall(r"(?m)^(\w+) *= *(.*?) *$", text))
    options = values.get("Options", "").split(",")
    shown = ",".join(each for each in options if not each.startswith(("pass", "secret=", "nofail")))
    return DeclaredDisk(values.get("What", ""), values.get("Type", ""), shown, "Where" in values)


def parse_log(said: Answers | Unknown, location: MemberLocation) -> Known[LogReport] | Unknown:
    if isinstance(said, Unknown):
        return said
    try:
        return log_in(said, location)
    except ValueError as error:
        return failure_of(error)


def log_in(said: dict[str, list[str]], location: MemberLocation) -> Known[LogReport] | Unknown:
    """With a log file, the journal still has what systemd says, and perhaps the panics."""
    reports = [journal_report(text) for text in said["journal"] if text]
    if any(said["log"]) or said["exit"]:
        report = log_report(plain_lines("\n".join(said["log"])))
        for state in said["exit"]:
            report = replace(report, crash=container_crash(state, said["log"][0], report.crash))
        reports.insert(0, replace(report, written=float(said["written"][-1] or 0)))
    if not reports:
        return Unknown(f"nothing could be read from {location.log.place}")
    first, last = reports[0], reports[-1]
    is_wait = first.awaits_quorum and last.crash is not None and last.crash.failure == "timeout"
    is_newer = last.failed_at > first.written + LATER
    if (
        last.crash
        and last.written >= first.written
        and not is_wait
        and (is_newer or not first.crash)
    ):
        first = replace(first, crash=last.crash, written=last.written)
    return Known(replace(first, failed_at=last.failed_at))


async def read_data(run: RunScript, found: StartEvidence) -> Known[DataReport] | Unknown:
    from etcdpilot.observing.starts.data_damage import data_report

    log = found.log_report
    report = partial(
        data_report,
        found.location,
        found.files,
        is_changing=found.runs is not False and log.crash is None,
        has_crashed=log.crash is not None,
        needs_snap_files=bool(re.match(r"3\.[0-6]\.", log.version)),
    )
    sizes = {each.path: each.size for each in found.files}

    def whole_piece(read: ReadPiece, path: str, offset: int, length: int) -> bytes:
        """A piece that is cut short would pass for a damaged file."""
        piece = read(path, offset, length)
        if len(piece) < min(length, sizes[path] - offset):
            raise OSError(f"{path} could be read only in part")
        return piece

    from etcdpilot.observing.starts.data_files import in_pieces

    return await in_pieces(run, lambda read: report(partial(whole_piece, read)))
