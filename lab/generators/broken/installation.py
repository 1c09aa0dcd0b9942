"""A sound installation as values, and the files that each layout makes of them."""

from __future__ import annotations

import re
import subprocess
from dataclasses import dataclass, field
from functools import cache

from lab.generators.broken.certificates import ca_pem, key_pem, leaf_pem
from lab.hosts.etcd_binaries import debian_package_folder, etcd_folder
from lab.hosts.network import node_of

RELEASES = ("3.4.23", "3.5.35", "3.6.16", "3.7.3")
UNIT = "/etc/systemd/system/etcd.service"
VENDOR_UNIT = "/usr/lib/systemd/system/etcd.service"
DROP_IN = "/etc/systemd/system/etcd.service.d/override.conf"
PKI = "/etc/etcd/pki"
# Each layout, and the file that has its options.
LAYOUTS = {
    "flags": UNIT,
    "environment": "/etc/etcd/etcd.env",
    "configuration": "/etc/etcd/etcd.conf.yml",
    "drop-in": DROP_IN,
    "package": "/etc/default/etcd",
}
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

    def __str__(self) -> str:
        return f"{self.size} x {self.release} {self.layout} {self.scheme}"

    @property
    def scheme(self) -> str:
        return "https" if self.tls else "http"

    @property
    def binary(self) -> str:
        return "/usr/bin/etcd" if self.layout == "package" else "/usr/local/bin/etcd"

    @property
    def data_dir(self) -> str:
        return "/var/lib/etcd/default" if self.layout == "package" else "/var/lib/etcd"

    @property
    def options_file(self) -> str:
        return LAYOUTS[self.layout]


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
    match design.layout:
        case "flags":
            return {UNIT: unit(member, [f"--{name}={value}" for name, value in options.items()])}
        case "environment":
            return {UNIT: unit(member, [], EnvironmentFile=path), path: assignments}
        case "configuration":
            return {UNIT: unit(member, [f"--config-file={path}"]), path: configuration(member)}
        case "drop-in":
            return {UNIT: unit(member, []), path: service_section({}, options)}
    package = debian_package_folder()
    if member.flags:
        assignments += f'DAEMON_ARGS="{" ".join(member.flags)}"\n'
    files = {
        VENDOR_UNIT: (package / "lib/systemd/system/etcd.service").read_text(),
        path: (package / "etc/default/etcd").read_text() + assignments,
    }
    if member.directives or member.variables:
        files[DROP_IN] = service_section(member.directives, member.variables)
    return files


def unit(member: Member, flags: list[str], **more: str) -> str:
    directives = {
        "Type": member.design.service_type,
        "User": "etcd",
        **more,
        "ExecStart": " \\\n  ".join([member.design.binary, *flags, *member.flags]),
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
