"""The script that collects all facts about a host in one round trip, and the parser of its output.

It prints pairs of a word and a value, each ended by a NUL, and at the end the output of
`sha256sum`, whose -z needs coreutils 8.30. Values that can contain a NUL are in base64. It uses
`ip` if that exists.
"""

import base64
import re
import stat
from collections.abc import Iterator

from etcdpilot.files.scripts import script_beside
from etcdpilot.hosts.data_directory.data_state import data_seen
from etcdpilot.hosts.host_interface import STACK, HostFacts, HostQuery
from etcdpilot.hosts.processes import has_deleted_data, started
from etcdpilot.hosts.scripts.etcd_search import DESCRIBE, FIND, POD_PROCESS, PROPERTIES
from etcdpilot.hosts.scripts.failed_start_scripts import MOVED_FILE, SAME_PROCESS
from etcdpilot.hosts.scripts.programs import VERSION_OF
from etcdpilot.hosts.scripts.script_output import UNLESS_KILLED, Answers, pairs_in
from etcdpilot.model.addresses import is_address
from etcdpilot.model.spec.host_files import FileObservation
from etcdpilot.model.state.locks import printable
from etcdpilot.model.state.observation import DataObservation, Machine, Process, ServiceObservation
from etcdpilot.releases.local_binaries import ARCHITECTURES

# The programs that scripts may use on a host. All are in coreutils, grep, sed, util-linux, glibc
# and systemd, which every minimal installation has. Others, such as tar, find, xargs, cmp, awk and
# hostname, are often missing, and are not used.
# Without these, not even the state of a host can be read.
TO_LOOK = "systemctl base64 cat date dirname grep head nproc readlink sed sha256sum stat tail timeout tr uname"
TO_CHANGE = (
    "chmod chown cp cut dd du env id ln mkdir mktemp mv namei od rm rmdir sleep sort sync touch wc"
)

# Needs `say`, and `etcd`, the path of the link to etcd.
NEEDS = rf"""
lacking=''
for needed in {TO_LOOK}; do command -v "$needed" >/dev/null || lacking="$lacking $needed"; done
[ -z "$lacking" ] || {{
    echo "etcdpilot needs systemd and coreutils, but this host lacks:$lacking" >&2
    exit 1
}}
for needed in date stat; do
    "$needed" --version >/dev/null 2>&1 && continue
    echo "etcdpilot needs coreutils, but this host has another $needed, such as BusyBox's. Install coreutils." >&2
    exit 1
done
for needed in {TO_CHANGE}; do command -v "$needed" >/dev/null || say lacks "$needed"; done
command -v systemd-sysusers >/dev/null || command -v useradd >/dev/null || say lacks useradd
for place in "${{etcd%/*}}" "${{etcd%/*/*}}/libexec/etcdpilot"; do
    until [ -e "$place/" ]; do place=${{place%/*}}; done
    [ -w "$place/" ] || say read-only "${{place:-/}}"
done
"""

# $1 unit, or the manifest of a static pod, $2 etcd, $3 data, $4 ports in hex, $5 numbers of the
# files whose text is needed, $6 `log` to print the log of an active unit too, $7 addresses of
# peers, $8 the marker, $9 a separate directory of the WAL; then the files.
LOOK = VERSION_OF + (
    DESCRIBE
    + MOVED_FILE
    + POD_PROCESS
    + SAME_PROCESS
    + r"""
say() { printf '%s\0' "$@"; }
manifest=''
case $1 in /*) manifest=$1 ;; esac
unit=$1.service backup=$1-backup.service etcd=$2 data=$3 ports=$4 texts=$5 log=$6 peers=$7 marker=$8
wal=${9:-$data/member/wal}
shift 9
"""
    + NEEDS
    + UNLESS_KILLED
    + script_beside(__file__, "look_at_host.sh")
    + FIND
    + script_beside(__file__, "look_at_member.sh")
).replace("@PROPERTIES@", PROPERTIES).replace("@STACK@", STACK)


def arguments(question: HostQuery) -> tuple[str, ...]:
    ports = "".join(f" {port:04X} " for port in question.ports)
    texts = " ".join(
        str(number) for number, path in enumerate(question.files, 1) if path in question.texts
    )
    log = "log" if question.log else ""
    peers = " ".join(question.peers)
    return (
        question.unit,
        question.etcd,
        question.data,
        ports,
        texts,
        log,
        peers,
        question.marker,
        question.wal,
        *question.files,
    )


def answer(question: HostQuery, printed: bytes) -> HostFacts:
    """ValueError if this is not the output of the script."""
    facts, sums = pairs(printed)
    return HostFacts(
        machine=machine(facts),
        files=tuple(files(question, facts, sums)),
        version=next(iter(facts.first("version").splitlines()), ""),
        service=service(facts),
        process=process(facts),
        data=data(facts),
        busy_ports=tuple(sorted({int(port, 16) for port in facts["port"]})),
        interface_addresses=interface_addresses(facts),
        sources=sources(facts),
        etcds=tuple(facts["etcd"]),
        failed_backup=printable(facts.first("backup")),
        installed=bool(facts["installed"]),
        purge_deletes_data=bool(facts["purges"]),
    )


def pairs(printed: bytes) -> tuple[Answers, dict[str, str]]:
    """All values by their word, and the checksums by path."""
    facts = Answers(pairs_in(printed))
    if not facts["service"] or not facts["machine"]:
        raise ValueError("its answer is not complete")
    sums = printed.rpartition(b"\0")[2] if facts["sums"] else b""
    lines = filter(None, sums.decode(errors="surrogateescape").split("\n"))
    return facts, dict(map(path_and_digest, lines))


def path_and_digest(line: str) -> tuple[str, str]:
    """sha256sum begins a line with a backslash if it has escaped the path."""
    digest, _, path = line.partition("  ")
    if digest.startswith("\\"):
        path = re.sub(r"\\(.)", lambda found: {"n": "\n", "r": "\r"}.get(found[1], found[1]), path)
    return path, digest.removeprefix("\\")


def machine(facts: Answers) -> Machine:
    free, size = (int(number) for number in facts["free"][0].split())
    first = facts["systemd"][0].split()
    return Machine(
        architecture=ARCHITECTURES.get(facts["machine"][0], facts["machine"][0]),
        system=facts["system"][0],
        systemd=int(first[1]) if len(first) > 1 and first[1].isdigit() else 0,
        cores=int(facts["cores"][0]),
        memory=int(facts["memory"][0]) * 1024,
        clock=clock(facts),
        rotating_disk=facts["rotating"] == ["1"],
        shares_disk_with=tuple(facts["shares"]),
        free_bytes=free * size,
        filesystem=facts.first("filesystem"),
        boot=facts.first("boot"),
        lacks=tuple(map(printable, facts["lacks"])),
        read_only=printable(facts.first("read-only")),
    )


def clock(facts: Answers) -> float:
    """Seconds since 1970, before the year 5000."""
    shown = float(facts["clock"][0])
    if not 0 <= shown < 95_000_000_000:
        raise ValueError(f"its clock shows {shown}")
    return shown


def files(question: HostQuery, facts: Answers, sums: dict[str, str]) -> Iterator[FileObservation]:
    texts = {
        question.files[int(number) - 1]: body
        for number, _, body in (each.partition(" ") for each in facts["text"])
    }
    for line in facts["file"]:
        in_hex, size, modified, owner, path = line.split(" ", 4)
        if stat.S_ISREG(int(in_hex, 16)) and path in sums:
            mode = int(in_hex, 16) & 0o7777
            file = FileObservation(path, mode, owner, int(size), sums[path], "", float(modified))
            yield file.reading(base64.b64decode(texts.get(path, "")))


def service(facts: Answers) -> ServiceObservation:
    shown = dict(line.partition("=")[::2] for line in facts["service"][0].splitlines())
    return ServiceObservation(
        fragment=shown.get("FragmentPath", ""),
        enabled=shown.get("UnitFileState", "") in ("enabled", "enabled-runtime", "alias"),
        active=shown.get("ActiveState", ""),
        result=shown.get("Result", ""),
        restarts=int(shown.get("NRestarts") or 0),
        log_tail=tuple(facts.first("log").splitlines()),
        drop_ins=tuple(shown.get("DropInPaths", "").split()),
    )


def process(facts: Answers) -> Process | None:
    if not facts["pid"]:
        return None
    words = zero_ended(facts["arguments"][0])
    variables = (word.partition("=")[::2] for word in zero_ended(facts["environment"][0]))
    return Process(
        pid=int(facts["pid"][0]),
        executable=printable(facts["exe"][0].removesuffix(" (deleted)")),
        arguments=words[1:],
        environment=tuple((name, value) for name, value in variables if name.startswith("ETCD_")),
        started=started(float(facts["clock"][0]), float(facts["uptime"][0]), facts["life"][0])
        if facts["life"]
        else 0.0,
        directory=printable(facts.first("directory")),
        config=text_of(facts.first("config")),
        is_suspended=facts.first("life").startswith("T"),
        has_deleted_data=has_deleted_data(facts["opened"]) or bool(facts["moved"]),
    )


def text_of(encoded: str) -> str:
    return base64.b64decode(encoded).decode(errors="replace")


def zero_ended(encoded: str) -> tuple[str, ...]:
    """Words of a process, whose user chooses them: messages contain some."""
    text = text_of(encoded)
    return tuple(map(printable, text.removesuffix("\0").split("\0"))) if text else ()


def data(facts: Answers) -> DataObservation:
    """Like `look_at_data` for a directory of this machine."""
    prepared = facts.first("prepared")
    if not facts["folder"]:
        return DataObservation(
            bool(facts["there"]), False, bool(facts["there"]), 0, prepared=prepared
        )
    head = base64.b64decode(facts.first("head"))
    return data_seen(facts["indexed"], facts["entry"], head, prepared)


def sources(facts: Answers) -> tuple[str, ...]:
    """The address after `src` in the output of `ip -o route get`."""
    words = (route.split() for route in facts["route"])
    found = (line[line.index("src") + 1] for line in words if "src" in line[:-1])
    return tuple(dict.fromkeys(filter(is_address, found)))


def interface_addresses(facts: Answers) -> tuple[tuple[str, str], ...]:
    """Interface and address, from lines of `ip -o addr` such as `2: eth0 inet 10.0.0.1/24 …`."""
    words = (line.split() for text in facts["ip"] for line in text.splitlines())
    return tuple(
        (line[1].partition("@")[0], line[3].partition("/")[0]) for line in words if len(line) > 3
    )
