"""A sound installation as values, and the files that each layout makes of them."""

from __future__ import annotations

import re
import subprocess
from dataclasses import dataclass, field
from functools import cache

from lab.generators.broken.certificates import ca_pem, key_pem, leaf_pem
from lab.hosts.etcd_binaries import debian_package_folder, etcd_folder
from lab.hosts.installations.container_images import image_name
from lab.hosts.network import node_of
from lab.hosts.perimeter import public_address

RELEASES = ("3.4.23", "3.5.37", "3.6.18", "3.7.5")
UNIT = "/etc/systemd/system/etcd.service"
VENDOR_UNIT = "/usr/lib/systemd/system/etcd.service"
DROP_IN = "/etc/systemd/system/etcd.service.d/override.conf"
PKI = "/etc/etcd/pki"
SCRIPT = "/opt/etcd/start.sh"
LOG = "/var/log/store/etcd.log"
DISK = "/mnt/etcd-disk"


@dataclass(frozen=True)
class Manager:
    """The scripts with which an operator handles a member."""

    start: str
    stop: str
    log: str
    is_idle: str  # succeeds unless a start is under way


SYSTEMD = Manager(
    start="systemctl start --no-block etcd",
    stop="systemctl stop etcd",
    log="journalctl -q -a -u etcd",
    is_idle="systemctl show -P SubState etcd | grep -Ex 'failed|dead|auto-restart'",
)
SUPERVISORD = Manager(
    start="supervisorctl update; supervisorctl start etcd",
    stop="supervisorctl stop etcd",
    log=f"cat {LOG}",
    is_idle="! supervisorctl status etcd | grep -E 'STARTING|RUNNING|BACKOFF'",
)
NOBODY = Manager(
    start=f"systemd-run --quiet --scope --uid etcd --gid etcd setsid {SCRIPT}",
    stop="pid=$(cat /opt/etcd/etcd.pid); kill $pid; tail --pid=$pid -s 0.1 -f /dev/null",
    log=f"cat {LOG}",
    is_idle="true",
)


@dataclass(frozen=True)
class Layout:
    options_file: str
    syntax: str  # of that file
    manager: Manager = SYSTEMD
    unit: str = UNIT
    binary: str = "/usr/local/bin/etcd"
    data_dir: str = "/var/lib/etcd"
    packages: tuple[str, ...] = ()


LAYOUTS = {
    "flags": Layout(UNIT, "flags"),
    "environment": Layout("/etc/etcd/etcd.env", "environment"),
    "configuration": Layout("/etc/etcd/etcd.conf.yml", "configuration"),
    "drop-in": Layout(DROP_IN, "drop-in"),
    "package": Layout(
        "/etc/default/etcd",
        "environment",
        unit=VENDOR_UNIT,
        binary="/usr/bin/etcd",
        data_dir="/var/lib/etcd/default",
        packages=("etcd-server", "etcd-client"),
    ),
    "rpm": Layout(
        "/etc/etcd/etcd.conf",
        "environment",
        unit=VENDOR_UNIT,
        binary="/usr/bin/etcd",
        data_dir="/var/lib/etcd/default.etcd",
    ),
    "rpm-with-flags": Layout(UNIT, "flags", binary="/usr/bin/etcd"),
    "wrapper": Layout(SCRIPT, "flags"),
    "wrapper-without-exec": Layout(SCRIPT, "flags"),
    "docker-wrapper": Layout("/etc/etcd/etcd.env", "env-file"),
    "supervisord": Layout(
        "/etc/supervisor/conf.d/etcd.conf", "ini", SUPERVISORD, unit="", packages=("supervisor",)
    ),
    "nohup": Layout(SCRIPT, "flags", NOBODY, unit=""),
}
# Tests name seeds, so a new layout must not change what these draw.
PLAIN_LAYOUTS = ("flags", "environment", "configuration", "drop-in", "package")
FIELD_LAYOUTS = ("package", *(each for each in LAYOUTS if each not in PLAIN_LAYOUTS))
DIRECTORIES = ("plain", "link", "home", "working-directory")  # what else /var/lib/etcd is
ROUTES = ("direct", "nat", "only-ssh")  # how the controller reaches the hosts
TUNING = {
    "heartbeat-interval": "100",
    "election-timeout": "1000",
    "snapshot-count": "10000",
    "quota-backend-bytes": "4294967296",
    "auto-compaction-retention": "1h",
    "auto-compaction-mode": "periodic",  # has no default in a configuration file of 3.4
}
TLS_OPTIONS = {
    "cert-file": f"{PKI}/server.crt",
    "key-file": f"{PKI}/server.key",
    "trusted-ca-file": f"{PKI}/ca.crt",
    "client-cert-auth": "true",
    "peer-cert-file": f"{PKI}/peer.crt",
    "peer-key-file": f"{PKI}/peer.key",
    "peer-trusted-ca-file": f"{PKI}/ca.crt",
    "peer-client-cert-auth": "true",
}


@dataclass(frozen=True)
class Design:
    """What a person chooses before they install etcd."""

    layout: str = "flags"
    size: int = 3
    tls: bool = False
    release: str = RELEASES[0]
    listens_everywhere: bool = False
    tuned: bool = False
    service_type: str = "notify"
    restart: str = "on-failure"
    directory: str = "plain"
    route: str = "direct"

    def __str__(self) -> str:
        unusual = [each for each in (self.directory, self.route) if each not in ("plain", "direct")]
        return " ".join([f"{self.size} x {self.release}", self.layout, self.scheme, *unusual])

    @property
    def form(self) -> Layout:
        return LAYOUTS[self.layout]

    @property
    def in_docker(self) -> bool:
        return self.layout == "docker-wrapper"

    @property
    def storage(self) -> str:
        """Return the real path of /var/lib/etcd."""
        return DISK if self.directory == "link" else "/var/lib/etcd"

    @property
    def scheme(self) -> str:
        return "https" if self.tls else "http"

    @property
    def binary(self) -> str:
        return self.form.binary

    @property
    def data_dir(self) -> str:
        return self.form.data_dir

    @property
    def options_file(self) -> str:
        return self.form.options_file


@dataclass
class Member:
    """Everything on one host. A mistake changes it before it is installed."""

    design: Design
    name: str
    host: str
    address: str
    release: str
    options: dict[str, str] = field(default_factory=dict)
    spellings: dict[str, str] = field(default_factory=dict)  # of options that are misspelled
    flags: list[str] = field(default_factory=list)  # beside the options of the layout
    variables: dict[str, str] = field(default_factory=dict)  # likewise
    directives: dict[str, str] = field(default_factory=dict)  # likewise
    files: dict[str, str] = field(default_factory=dict)
    slips: list[tuple[str, str]] = field(default_factory=list)  # for re.sub in the options file
    scripts: list[str] = field(default_factory=list)  # run as root before the start
    blocked_ports: list[str] = field(default_factory=list)
    is_started: bool = True
    memory: str = "512M"  # the limit of its container

    @property
    def ssh_address(self) -> str:
        return public_address(node_of(self.host)) if self.design.route == "nat" else self.address

    @property
    def client_url(self) -> str:
        return f"{self.design.scheme}://{self.address}:2379"

    @property
    def peer_url(self) -> str:
        return f"{self.design.scheme}://{self.address}:2380"


def sound_members(design: Design) -> list[Member]:
    members = [
        Member(
            design, f"infra{number}", f"h{number}", node_of(f"h{number}").address, design.release
        )
        for number in range(1, design.size + 1)
    ]
    cluster = ",".join(f"{each.name}={each.peer_url}" for each in members)
    for member in members:
        member.options = sound_options(member, cluster)
        member.files = tls_files(member, (member.address,))
    return members


def sound_options(member: Member, cluster: str) -> dict[str, str]:
    design = member.design
    options = {
        "name": member.name,
        "data-dir": design.data_dir,
        "listen-peer-urls": member.peer_url,
        "listen-client-urls": f"{member.client_url},{design.scheme}://127.0.0.1:2379",
        "initial-advertise-peer-urls": member.peer_url,
        "advertise-client-urls": member.client_url,
        "initial-cluster": cluster,
        "initial-cluster-token": "production",
        "initial-cluster-state": "new",
    }
    if design.listens_everywhere:
        options["listen-peer-urls"] = f"{design.scheme}://0.0.0.0:2380"
        options["listen-client-urls"] = f"{design.scheme}://0.0.0.0:2379"
    return options | (TUNING if design.tuned else {}) | (TLS_OPTIONS if design.tls else {})


def tls_files(member: Member, addresses: tuple[str, ...]) -> dict[str, str]:
    if not member.design.tls:
        return {}
    files = {f"{PKI}/ca.crt": ca_pem()}
    for role in ("server", "peer"):
        files[f"{PKI}/{role}.crt"] = leaf_pem(f"{member.name}-{role}", addresses)
        files[f"{PKI}/{role}.key"] = key_pem(f"{member.name}-{role}")
    return files


@cache
def defaults_of(release: str) -> dict[str, str]:
    """List the options in `etcd --help`, with their defaults."""
    argv = [etcd_folder() / release / "etcd", "--help"]
    done = subprocess.run(argv, capture_output=True, text=True, check=False, env={})
    return dict(re.findall(r"(?m)^  --([a-z0-9-]+) ?'?([^'\n]*)", done.stdout + done.stderr))


def variable_of(option: str) -> str:
    return "ETCD_" + option.upper().replace("-", "_")


def files_of(member: Member) -> dict[str, str]:
    """Render all text files of a member, by their paths."""
    files = layout_files(member) | member.files
    path = member.design.options_file
    for pattern, replacement in member.slips:
        files[path] = re.sub(pattern, replacement, files[path], count=1, flags=re.MULTILINE)
    return files


def layout_files(member: Member) -> dict[str, str]:
    design, path = member.design, member.design.options_file
    options = {member.spellings.get(name, name): value for name, value in member.options.items()}
    assignments = "".join(f'{variable_of(name)}="{value}"\n' for name, value in options.items())
    flags = [f"--{name}={value}" for name, value in options.items()]
    match design.layout:
        case "flags":
            return {UNIT: unit(member, flags)}
        case "environment":
            return {UNIT: unit(member, [], EnvironmentFile=path), path: assignments}
        case "configuration":
            return {UNIT: unit(member, [f"--config-file={path}"]), path: configuration(member)}
        case "drop-in":
            return {UNIT: unit(member, []), path: service_section({}, options)}
        case "rpm":
            start = through_bash(member, [])
            text = unit(member, [], EnvironmentFile=f"-{path}", ExecStart=start)
            return {VENDOR_UNIT: text, path: assignments}
        case "rpm-with-flags":
            return {UNIT: unit(member, [], ExecStart=through_bash(member, flags))}
        case "wrapper":
            text = script(member, f"exec {command_line(member, flags)}")
            return {UNIT: unit(member, [], ExecStart=path), path: text}
        case "wrapper-without-exec":
            text = script(member, command_line(member, flags))
            return {UNIT: unit(member, [], ExecStart=path, Type="simple"), path: text}
        case "docker-wrapper":
            return docker_files(member) | {path: assignments.replace('"', "")}
        case "supervisord":
            return {path: program_section(member, flags)}
        case "nohup":
            start = f"nohup {command_line(member, flags)} >>{LOG} 2>&1 &"
            lines = (f"cd {start_directory(design)}", start, "echo $! >/opt/etcd/etcd.pid")
            return {path: script(member, *lines)}
    return package_files(member, assignments)


def package_files(member: Member, assignments: str) -> dict[str, str]:
    """Return what a person adds to Debian's package."""
    path = member.design.options_file
    if member.flags:
        assignments += f'DAEMON_ARGS="{" ".join(member.flags)}"\n'
    files = {path: (debian_package_folder() / path[1:]).read_text() + assignments}
    directives = working_directory(member.design) | member.directives
    if directives or member.variables:
        files[DROP_IN] = service_section(directives, member.variables)
    return files


def command_line(member: Member, flags: list[str], between: str = " \\\n  ") -> str:
    return between.join([member.design.binary, *flags, *member.flags])


def through_bash(member: Member, flags: list[str]) -> str:
    return f'/bin/bash -c "GOMAXPROCS=$(nproc) {command_line(member, flags)}"'


def script(member: Member, *lines: str) -> str:
    """Render a start script. It has the variables, unless a unit does."""
    variables = {} if member.design.form.unit else member.variables
    exports = [f"export {variable_of(name)}={value}" for name, value in variables.items()]
    return "\n".join(["#!/bin/sh", *exports, *lines, ""])


def docker_files(member: Member) -> dict[str, str]:
    arguments = (
        f"/usr/bin/docker run --name=etcd --net=host --memory={member.memory}",
        f"--env-file={member.design.options_file}",
        "-v /var/lib/etcd:/var/lib/etcd -v /etc/etcd:/etc/etcd:ro",
        f"{image_name(member.release)} {command_line(member, [])}",
    )
    directives = {
        "Type": "simple",
        "User": "root",
        "ExecStartPre": "-/usr/bin/docker rm --force etcd",
        "ExecStart": SCRIPT,
        "ExecStop": "/usr/bin/docker stop etcd",
    }
    return {UNIT: unit(member, [], **directives), SCRIPT: script(member, " \\\n  ".join(arguments))}


def program_section(member: Member, flags: list[str]) -> str:
    restarts = {"always": "true", "on-failure": "unexpected", "no": "false"}
    settings = {
        "command": command_line(member, flags, "\n  "),
        "environment": ",".join(f'{variable_of(x)}="{y}"' for x, y in member.variables.items()),
        "directory": start_directory(member.design),
        "user": "etcd",
        "autostart": "" if member.is_started else "false",
        "autorestart": restarts[member.design.restart],
        "redirect_stderr": "true",
        "stdout_logfile": LOG,
    } | member.directives
    return "[program:etcd]\n" + "".join(f"{x}={value}\n" for x, value in settings.items() if value)


def working_directory(design: Design) -> dict[str, str]:
    return {"WorkingDirectory": "/var/lib/etcd"} if design.directory == "working-directory" else {}


def start_directory(design: Design) -> str:
    return working_directory(design).get("WorkingDirectory", "/opt/etcd")


def unit(member: Member, flags: list[str], **more: str) -> str:
    directives = {
        "Type": member.design.service_type,
        "User": "etcd",
        **working_directory(member.design),
        **more,
        "ExecStart": more.get("ExecStart") or command_line(member, flags),
        "Restart": member.design.restart,
        "RestartSec": "10",
        "LimitNOFILE": "65536",
    }
    service = service_section(directives | member.directives, member.variables)
    head = "[Unit]\nDescription=etcd\nAfter=network.target\n"
    return f"{head}\n{service}\n[Install]\nWantedBy=multi-user.target\n"


def service_section(directives: dict[str, str], options: dict[str, str]) -> str:
    lines = [f'Environment="{variable_of(name)}={value}"\n' for name, value in options.items()]
    lines += [f"{name}={value}\n" for name, value in directives.items()]
    return "[Service]\n" + "".join(lines)


def configuration(member: Member) -> str:
    """Render the file for `--config-file`, in which the options of TLS have two sections."""
    lines: list[str] = []
    sections: dict[str, list[str]] = {}
    for name, value in member.options.items():
        key = member.spellings.get(name, name)
        if name in TLS_OPTIONS:
            side = "peer" if name.startswith("peer-") else "client"
            sections.setdefault(side, []).append(f"  {key.removeprefix('peer-')}: {value}\n")
        else:
            lines.append(f"{key}: {value}\n")
    for side, section in sections.items():
        lines += [f"{side}-transport-security:\n", *section]
    return "".join(lines)
