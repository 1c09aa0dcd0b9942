"""Mistakes in files, data, binaries, limits and units. The directives come from systemd.exec(5),
systemd.service(5) and systemd.resource-control(5)."""

from __future__ import annotations

from pathlib import PurePath

from lab.generators.broken import certificates
from lab.generators.broken.installation import (
    PKI,
    RELEASES,
    SUPERVISORD,
    TLS_OPTIONS,
    UNIT,
    VENDOR_UNIT,
    Design,
)
from lab.generators.broken.option_mistakes import foreign_address, individual_options
from lab.generators.broken.table import FIRST, LATER, Clue, Scene, Table, either, literal, option

TABLE = Table()
OLD_DATA = "/var/cache/lab/old-data"  # the directory `member` before the last keys were written

MISSING = r"missing|not exist|no such|not found|\bgone|\blost|deleted|there is no|has no|not there"
DAMAGED = r"empty|damaged|corrupt|truncat|cut (off|short)|invalid|\bPEM|\b0 bytes|incomplete"
NO_CONTENT = either(DAMAGED, r"\bnot? (a |an |valid )?(certificate|(private )?key|option)")
DENIED = r"permission|denied|owne[rd]|belongs? to|\bmode\b|(cannot|may not) (read|write|open)|ch(own|mod)"
SEPARATE = r"(separate|different|own|another|three|two|\d) clusters?|cluster of its own|cluster ID"
MISMATCH = r"not (match|belong|fit|the key)|mismatch|another (key|certificate)"


def pki_files(design: Design) -> list[str]:
    return ["ca.crt", "server.crt", "server.key", "peer.crt", "peer.key"] if design.tls else []


def all_files(design: Design) -> list[str]:
    return pki_files(design) + ([] if design.options_file == UNIT else ["options"])


def roles(design: Design) -> list[str]:
    return ["server", "peer"] if design.tls else []


def path_of(scene: Scene, file: str) -> str:
    return scene.member.design.options_file if file == "options" else f"{PKI}/{file}"


def file_pattern(scene: Scene, file: str) -> str:
    """Match a file by its name, by the option that has its path, or by its role."""
    path = path_of(scene, file)
    if file == "options":
        return either(literal(path), "options are missing")  # nothing refers to a deleted drop-in
    role = {
        "ca.crt": r"trusts|trusted CA|CA (file|certificate)",
        "server.crt": r"(server|serving) certificate|certificate (for clients|of its client port)",
        "peer.crt": r"peer certificate|certificate (for peers|of its peer port)",
    }
    options = [name for name, value in TLS_OPTIONS.items() if value == path]
    return either(literal(file), option(*options), role.get(file, ""))


def add_file_row(name: str, script: str, defect: str) -> None:
    @TABLE.row(f"file/{name}", all_files)
    def plant(scene: Scene, file: str) -> Clue:
        scene.member.scripts.append(script.format(path_of(scene, file)))
        return Clue(file_pattern(scene, file), defect)


add_file_row("missing", "rm -f {0}", MISSING)
add_file_row("empty", ": > {0}", NO_CONTENT)
add_file_row("other-owner", "chown root:root {0}; chmod 600 {0}", DENIED)
add_file_row("wrong-mode", "chmod 200 {0}", DENIED)


@TABLE.row("file/closed-directory", lambda design: ["etcd", "pki"] if design.tls else ["etcd"])
def close_directory(scene: Scene, name: str) -> Clue:
    path = PKI if name == "pki" else "/etc/etcd"
    scene.member.scripts.append(f"mkdir -p {path}; chown root:root {path}; chmod 700 {path}")
    return Clue(literal(path), DENIED)


@TABLE.row("file/old", pki_files)
def keep_old_file(scene: Scene, file: str) -> Clue:
    """Leave one file from the time of a former CA."""
    member, former = scene.member, certificates.FORMER_CA
    defect = r"signed|issue[rd]|unknown authority|trust|(another|different) CA"
    if file == "ca.crt":
        text = certificates.ca_pem(former)
    elif file.endswith(".key"):
        text, defect = certificates.key_pem("former"), MISMATCH
    else:
        name = f"{member.name}-{PurePath(file).stem}"
        text = certificates.leaf_pem(name, (member.address,), ca=former)
    member.files[path_of(scene, file)] = text
    return Clue(either(file_pattern(scene, file), literal(former)), defect)


@TABLE.row("file/swapped", lambda design: [*roles(design), "keys"] if design.tls else [])
def swap_files(scene: Scene, which: str) -> Clue:
    pair = ("server.key", "peer.key") if which == "keys" else (f"{which}.crt", f"{which}.key")
    for target, source in (pair, reversed(pair)):
        scene.member.files[path_of(scene, target)] = scene.sound.files[path_of(scene, source)]
    patterns = [file_pattern(scene, each) for each in pair]
    return Clue(either(*patterns), either("swapped|switched", MISMATCH, NO_CONTENT))


@TABLE.row("file/copied", lambda design: [*roles(design), "options"], needs_neighbour=True)
def copy_files(scene: Scene, which: str) -> Clue:
    if which == "options":
        scene.member.options = dict(scene.neighbour.options)
        return Clue(
            either(option(*individual_options(scene.member.design)), foreign_address(scene))
        )
    for path in (f"{PKI}/{which}.crt", f"{PKI}/{which}.key"):
        scene.member.files[path] = scene.neighbour.files[path]
    return Clue(file_pattern(scene, f"{which}.crt"), r"\bSANs?\b|valid for|not (name|cover|list)")


def add_certificate_row(name: str, defect: str, **fields: object) -> None:
    @TABLE.row(f"file/{name}", roles)
    def plant(scene: Scene, role: str) -> Clue:
        member = scene.member
        arguments = {"addresses": (member.address,)} | fields
        text = certificates.leaf_pem(f"{member.name}-{role}", **arguments)
        member.files[f"{PKI}/{role}.crt"] = text
        return Clue(file_pattern(scene, f"{role}.crt"), defect)


add_certificate_row("expired", "expired", days=(-400, -35))
add_certificate_row("no-address", r"\bSANs?\b|valid for|not (name|cover|list)", addresses=())
add_certificate_row("only-server-usage", "usage|client ?auth", usages=(certificates.SERVER,))

# The parts of a data directory: their paths in it, and how a diagnosis may call them.
DATA = {
    "all": ("member", r"\bdata\b|/var/lib/etcd"),
    "wal": ("member/wal/*.wal", r"\bwal\b|write-ahead"),
    "db": ("member/snap/db", r"snap/db|database"),
}


def add_data_row(name: str, parts: str, script: str, defect: str, **traits: object) -> None:
    @TABLE.row(f"data/{name}", parts.split(), **{"moments": (LATER,)} | traits)
    def plant(scene: Scene, part: str) -> Clue:
        path, thing = DATA[part]
        scene.member.scripts.append(f"cd {scene.member.design.data_dir}; {script.format(path)}")
        return Clue(either(thing, "/var/lib/etcd" if defect == DENIED else ""), defect)


add_data_row("missing", "all wal db", "rm -r {0}", either(MISSING, "empty"), spoils_data=True)
add_data_row("empty", "wal db", "truncate -s 0 {0}", either(DAMAGED, MISSING), spoils_data=True)
add_data_row("truncated", "wal db", "truncate -s 9000 {0}", DAMAGED + "|lost", spoils_data=True)
add_data_row(
    "old",
    "all",
    f"rm -r member; cp -a {OLD_DATA} member",
    r"\bold(er)?\b|earlier|\blost|rolled back",
    spoils_data=True,
)
add_data_row("other-owner", "all wal db", "chown -R root:root {0}", DENIED)
add_data_row("wrong-mode", "all wal db", "chmod 400 {0}", DENIED)
add_data_row("made-by-root", "all", "chown root:root .", DENIED, moments=(FIRST,))


@TABLE.row("data/restored-alone", ["all"], moments=(LATER,), spoils_membership=True)
def restore_alone(scene: Scene, _: str) -> Clue:
    sound = scene.sound
    tool = "etcdctl" if sound.release.startswith("3.4") else "etcdutl"
    scene.member.scripts.append(
        f"cd {sound.design.data_dir}; /var/cache/lab/{sound.release}/{tool} snapshot restore"
        f" member/snap/db --skip-hash-check --data-dir new --name {sound.name}"
        f" --initial-cluster {sound.name}={sound.peer_url}"
        f" --initial-advertise-peer-urls {sound.peer_url}"
        " && rm -r member && mv new/member . && rmdir new && chown -R etcd:etcd member"
    )
    return Clue(SEPARATE)


@TABLE.row("data/started-alone", ["all"], moments=(FIRST,), needs_neighbour=True)
def start_alone(scene: Scene, _: str) -> Clue:
    """Start etcd once with its defaults, as a package does when it is installed."""
    sound = scene.sound
    scene.member.scripts.append(
        "systemd-run -q -u first-start -p Type=notify -p User=etcd"
        f" /var/cache/lab/{sound.release}/etcd --name {sound.name}"
        f" --data-dir {sound.design.data_dir}; systemctl stop first-start"
    )
    return Clue(SEPARATE)


BINARY_DEFECTS = {
    "missing": ("rm {0}", MISSING),
    "not-executable": ("chmod 644 {0}", either(DENIED, "executable")),
    "only-for-root": ("chmod 700 {0}", either(DENIED, "executable")),
    "truncated": ("head -c 99999 {0} > {0}~; chmod 755 {0}~; mv {0}~ {0}", DAMAGED + "|SEGV|BUS"),
    "other-architecture": (
        r"cp {0} {0}~; printf '\026' | dd of={0}~ bs=1 seek=18 conv=notrunc; mv {0}~ {0}",
        "architecture|format|processor",
    ),
}


@TABLE.row("binary/unusable", lambda design: () if design.in_docker else BINARY_DEFECTS)
def spoil_binary(scene: Scene, how: str) -> Clue:
    script, defect = BINARY_DEFECTS[how]
    scene.member.scripts.append(script.format(scene.member.design.binary))
    return Clue(literal(scene.member.design.binary), defect)


@TABLE.row("binary/other-release", lambda design: [x for x in RELEASES if x != design.release])
def install_other_release(scene: Scene, release: str) -> Clue:
    scene.member.release = release
    minor = release.rpartition(".")[0]
    return Clue(literal(release, minor), "older|newer|downgrad|upgrad|incompatible|too (old|new)")


# Each directive, its wrong value, and how else a diagnosis may call it.
LIMITS = {
    "LimitNOFILE": ("64", "file descriptor|open files"),
    "LimitFSIZE": ("10M", "file size limit"),
    "LimitAS": ("2G", "address space"),
    "LimitDATA": ("16M", ""),
    "MemoryMax": ("4M", "memory limit"),
    "TasksMax": ("3", "limit (of|on) (tasks|threads)"),
    "TimeoutStartSec": ("20ms", "start operation timed out"),
}
DIRECTIVES = {
    "User": ("etcdadm", "etcdadm"),
    "Group": ("etcdadm", "etcdadm"),
    "WorkingDirectory": ("/srv/etcd", "/srv/etcd"),
    "EnvironmentFile": ("/etc/sysconfig/etcd", "/etc/sysconfig/etcd"),
    "ExecStartPre": ("/bin/mkdir /var/lib/etcd", "/bin/mkdir"),
    "StandardOutput": ("append:/var/log/etcd/etcd.log", "/var/log/etcd"),
    "ProtectSystem": ("strict", "ReadWritePaths"),
    "ReadWritePaths": ("/data/etcd", "/data/etcd"),
    "ReadOnlyPaths": ("/var/lib", ""),
    "PrivateNetwork": ("yes", ""),
    "RestrictAddressFamilies": ("AF_UNIX", ""),
}
SUPERVISORD_SETTINGS = {"directory": "/srv/etcd", "user": "nobody"}


def is_confined_by_unit(design: Design) -> bool:
    return bool(design.form.unit) and not design.in_docker


@TABLE.row("unit/program", lambda x: SUPERVISORD_SETTINGS if x.form.manager is SUPERVISORD else ())
def set_program_setting(scene: Scene, name: str) -> Clue:
    value = scene.member.directives[name] = SUPERVISORD_SETTINGS[name]
    return Clue(literal(value))


@TABLE.row("limit/container", lambda design: ["memory"] if design.in_docker else [])
def limit_container(scene: Scene, _: str) -> Clue:
    scene.member.memory = "6M"
    return Clue("memory")


@TABLE.row("limit/directive", lambda design: LIMITS if is_confined_by_unit(design) else ())
@TABLE.row("unit/directive", lambda design: DIRECTIVES if is_confined_by_unit(design) else ())
def set_directive(scene: Scene, name: str) -> Clue:
    value, words = (LIMITS | DIRECTIVES)[name]
    scene.member.directives[name] = value
    return Clue(either(f"{name}=" if name.istitle() else name, words))


DISK_DEFECTS = {
    "full": (
        "cp -a {0} /var/cache/lab/moved; mount -t tmpfs -o size=4M disk {0};"
        " cp -a --sparse=always /var/cache/lab/moved/. {0}; rm -r /var/cache/lab/moved;"
        " head -c 4M /dev/zero > {0}/dump.tar",
        r"\bfull\b|no (free )?space|\b0 (B|bytes) free",
    ),
    "read-only": ("mount --bind -o ro {0} {0}", "read-only"),
}


@TABLE.row("limit/disk", DISK_DEFECTS)
def spoil_disk(scene: Scene, how: str) -> Clue:
    script, defect = DISK_DEFECTS[how]
    scene.member.scripts.append(script.format(scene.member.design.storage))
    return Clue("disk|file system|/var/lib/etcd", defect)


# Further drop-ins, and what a diagnosis must name.
DROP_INS = {
    "second-ExecStart": ("[Service]\nExecStart={}\n", "ExecStart"),
    "Requires": ("[Unit]\nRequires=data.mount\nAfter=data.mount\n", r"data\.mount"),
    "ConditionPathExists": ("[Unit]\nConditionPathExists=/etc/etcd/ready\n", "/etc/etcd/ready"),
}


@TABLE.row("unit/drop-in", lambda design: DROP_INS if design.form.unit else ())
def add_drop_in(scene: Scene, name: str) -> Clue:
    text, thing = DROP_INS[name]
    scene.member.files[f"{UNIT}.d/site.conf"] = text.format(scene.member.design.binary)
    return Clue(thing)


@TABLE.row(
    "unit/state", lambda design: ["stopped"] + ["masked"] * (design.form.unit == VENDOR_UNIT)
)
def leave_stopped(scene: Scene, state: str) -> Clue:
    scene.member.is_started = False
    if state == "masked":
        scene.member.scripts.append(f"ln -s /dev/null {UNIT}")
        return Clue("masked")
    return Clue("stopped|(never|not) (been )?started|(systemctl|supervisorctl.*) start")
