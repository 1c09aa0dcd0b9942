"""What systemd, the journal and /proc say about a member, in the words of the scripts that ask."""

import json
import stat
from datetime import UTC, datetime

from etcdpilot.hosts.scripts.script_output import END
from lab.generators.simulate.world.disk import DISK_KIB, said
from lab.generators.simulate.world.foreign.files import (
    Entry,
    data_files,
    data_folders,
    holder_of,
    stamps,
)
from lab.generators.simulate.world.machine import UNITS
from lab.generators.simulate.world.time import EPOCH

TICKS = 100  # in a second, for the times in /proc
CALLS_OF_PEERS = 3  # that a member logs while it waits for a quorum


def service_of(machine, unit):
    return machine.service(unit.removesuffix(".service"))


def properties(machine, unit):
    service = service_of(machine, unit)
    is_failing = service.is_wanted and not service.process
    state = ("activating", "auto-restart") if is_failing else ("inactive", "dead")
    last = service.runs[-1]
    changed = datetime.fromtimestamp(last.ended or last.started, UTC)
    shown = {
        "Id": unit,
        "Type": "simple",
        "MainPID": service.process.pid if service.process else 0,
        "LoadState": "loaded",
        "Result": "exit-code" if is_failing else "success",
        "ExecMainCode": int(not service.process),
        "ExecMainStatus": int(is_failing),
        "NRestarts": service.restarts,
        "NeedDaemonReload": "no",
        "StateChangeTimestamp": f"{changed:%a %Y-%m-%d %H:%M:%S} UTC",
    }
    shown["ActiveState"], shown["SubState"] = ("active", "running") if service.process else state
    return "\n".join(f"{name}={value}" for name, value in shown.items())


def glance(_world, machine, _data, _wal, _user, unit, *_):
    restarts = service_of(machine, unit).restarts if unit else 0
    return said(("restarts", restarts)) if restarts > 1 else b""


def examine(world, machine, path, wal, user, unit, *others):
    files, holder = data_files(world, machine, path), holder_of(machine, path)
    changed = max((each.changed for each in files), default=EPOCH)
    folders = (Entry(x, 4096, changed, stat.S_IFDIR | 0o700) for x in data_folders(machine, path))
    pairs = [("uid", 0), ("free", f"{DISK_KIB // 4} 4096 1000000 2000000")]
    pairs += [("present", each.path) for each in files]
    pairs += [("file", each.listing) for each in (*folders, *files)]
    pairs += stamps(world, files)
    if unit:
        file = machine.files[f"{UNITS}/{unit}"]
        used = Entry(f"{UNITS}/{unit}", len(file.content), file.modified, stat.S_IFREG | file.mode)
        pairs += [("unit", properties(machine, unit)), ("used", used.listing)]
        pairs += [("part", used.path), ("text", file.content.decode())]
    if holder:
        pairs += [("locked", "yes"), ("age", int((world.now - holder.started) * TICKS))]
        pairs.append(("command", "\x1f".join((holder.executable, *holder.unit.arguments, ""))))
    pairs += [("sockets", sockets(machine)), ("addresses", machine.address), ("boot", int(EPOCH))]
    return glance(world, machine, path, wal, user, unit, *others) + said(*pairs) + END


def sockets(machine):
    lines = []
    for process in (each.process for each in machine.services.values() if each.process):
        for url in (*process.urls("listen-client-urls"), *process.urls("listen-peer-urls")):
            program = f'users:(("etcd",pid={process.pid},fd=7))'
            lines.append(f"LISTEN 0 4096 {url.partition('//')[2]} 0.0.0.0:* {program}")
    return "\n".join(lines)


def host_view(world, machine, path, _directory, unit, _pid, files, *_):
    service = service_of(machine, unit)
    pairs = [("free", DISK_KIB << 10), ("filesystem", "xfs"), ("addresses", machine.address)]
    if machine.data.get(path):
        pairs += [("log", 1), ("data", path)]
    if process := service.process:
        pairs += [("word", each) for each in (process.executable, *process.unit.arguments)]
        status = " ".join(("S", *["0"] * 18, str(int((process.started - EPOCH) * TICKS))))
        pairs += [("same", "yes"), ("status", status), ("binary", "yes"), ("uses", "yes")]
        pairs += [("uptime", world.now - EPOCH), ("now", world.now)]
        pairs += [("changed", f"{machine.files[x].modified} {x}") for x in files.splitlines()]
        pairs += [("wanted", "yes")] if service.is_enabled else []
    return said(*pairs) + END


def unit_process(_world, machine, unit):
    service = service_of(machine, unit)
    return b"%d\n" % service.process.pid if service.process else b""


def is_locked(_world, machine, database):
    return b"locked\n" if holder_of(machine, database.removesuffix("/member/snap/db")) else b""


# ---- the journal ----


def logged(level, time, message, **fields):
    at = datetime.fromtimestamp(time, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    line = {"level": level, "ts": at, "msg": message, **fields}
    return time, json.dumps(line, separators=(",", ":"))


def messages_of(run, unit):
    """Yield what systemd and etcd have logged about one start, each with its time."""
    began, process = run.started, run.process
    yield began, f"Started {unit}."
    if process:
        options = {name: process.options[name] for name in ("name", "data-dir")}
        yield logged("info", began, "Running: ", args=[process.executable, *process.unit.arguments])
        yield logged(
            "info", began, "starting an etcd server", **{"etcd-version": process.version}, **options
        )
        if process.is_ready:
            yield logged("info", began, "ready to serve client requests")
        elif not run.failure:
            for _ in range(CALLS_OF_PEERS):
                yield logged("info", began, f"{process.id:x} is starting a new election at term 2")
    if run.was_removed:
        yield logged("warn", run.ended, "server error", error=run.failure)
        yield run.ended, f"{unit}: Deactivated successfully."
    elif run.failure:
        if run.failure.startswith("panic: "):
            yield run.ended, run.failure
        else:
            yield logged("fatal", run.ended, "discovery failed", error=run.failure)
        yield run.ended, f"{unit}: Main process exited, code=exited, status=1/FAILURE"
        yield run.ended, f"{unit}: Failed with result 'exit-code'."
    elif run.ended:
        yield run.ended, f"Stopping {unit}..."
        yield logged("info", run.ended, "received signal; shutting down", signal="terminated")
        yield run.ended, f"Stopped {unit}."


def read_log(_world, machine, _data, _wal, _user, unit, *_):
    entries = (
        {"MESSAGE": text, "__REALTIME_TIMESTAMP": int(time * 10**6), "INVOCATION_ID": str(id(run))}
        for run in service_of(machine, unit).runs
        for time, text in messages_of(run, unit)
    )
    return said(("journal", "\n".join(map(json.dumps, entries)))) + END


def start_lines(_world, machine, _file, unit):
    runs = service_of(machine, unit).runs
    texts = (text for run in runs for _, text in messages_of(run, unit))
    return "\n".join(x for x in texts if "Running: " in x or "starting an etcd" in x).encode()
