"""Describes a cluster that something else has built as a cluster file."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from pathlib import PurePosixPath
from typing import Any

import yaml
from msgspec import Struct

from etcdpilot.clusterfile.fields import SETTING_VALUE
from etcdpilot.clusterfile.kubeadm_file import TLS_DIRECTORY
from etcdpilot.clusterfile.option_checks import OWNED_OPTIONS, RUNTIME_VARIABLE
from etcdpilot.clusterfile.write import SCHEMA_LINE
from etcdpilot.libs.systemd_files import split_words, unit_settings
from etcdpilot.model.addresses import MemberUrl, bracketed
from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.etcd_options import available
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.sentences import quoted
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.backup_settings import DAILY, WORDS, OnMembers
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.state.adoptable import AdoptedCluster, SnapshotTimer
from etcdpilot.model.state.installed import InstalledMember

DEFAULT_TOKEN = "etcd-cluster"
# Keys of the section `tls-files`, and the options that name these files.
FILE_OPTIONS = {
    "server_cert": "cert-file",
    "server_key": "key-file",
    "peer_cert": "peer-cert-file",
    "peer_key": "peer-key-file",
    "client_ca": "trusted-ca-file",
    "peer_ca": "peer-trusted-ca-file",
}

KEPT = re.compile(
    r"(Limit|OOM|ManagedOOM|CPU|IO|BlockIO|Startup|Tasks|NUMA|Allowed|Syslog|LogRate|IPA)\w+"
    r"|Memory(?!Deny)\w+|Nice|Slice|TimerSlackNSec|TimeoutStopSec|SupplementaryGroups"
    r"|RequiresMountsFor|OnFailure|Environment"
)
# systemd adds up the lines of these. For the others, the last line counts.
LISTS = re.compile(r"CPUAffinity|IPAddress\w+|SupplementaryGroups|RequiresMountsFor|OnFailure")
PER_DEVICE = re.compile(r"(Block)?IO(Device|Read|Write)\w+")
# These name something that the host of a new member may not have.
OF_ONE_HOST = re.compile(rf"{LISTS.pattern}|{PER_DEVICE.pattern}|(Startup)?Allowed\w+|NUMA\w+")
# etcdpilot's unit has its own way to start, restart and confine etcd.
REPLACED = re.compile(
    r"Description|Documentation|Type|NotifyAccess|User|ExecStart|EnvironmentFile|UnsetEnvironment"
    r"|WorkingDirectory|PermissionsStartOnly|Restart(Sec)?|Timeout(Start)?Sec|StartLimit\w+"
    r"|(Protect|Restrict|SystemCall)\w+|Private(Tmp|Devices)|NoNewPrivileges|ReadWritePaths"
    r"|CapabilityBoundingSet|LockPersonality|MemoryDenyWriteExecute|RemoveIPC|KeyringMode|UMask"
)
USUAL_TARGET = re.compile(r"(network(-online)?|time-sync|local-fs|remote-fs|syslog)\.target")
OWN_GUARD = re.compile(r"/bin/sh \S+/guard\.sh .*")
AS_OURS = {("LimitNOFILE", "65536"), ("StandardOutput", "journal"), ("StandardError", "journal")}


def adopted_file(cluster: AdoptedCluster) -> str:
    """The text of the cluster file. Refused if etcdpilot cannot manage such a member."""
    for member in cluster.members:
        require_manageable(member)
    body = yaml.safe_dump(
        document(cluster), sort_keys=False, default_flow_style=None, width=100, allow_unicode=True
    )
    return f"{SCHEMA_LINE}\n# Written by `etcdpilot adopt` from what it found on the hosts.\n{body}"


def document(cluster: AdoptedCluster) -> dict[str, Any]:
    members = cluster.members
    shared, own = split([options_of(member, cluster.version) for member in members])
    hosts, places = split([place_of(member) for member in members if not member.is_static_pod])
    if any(member.is_static_pod for member in members):
        # New members are services, with the usual paths.
        hosts, places = {}, [place_of(member) for member in members]
    for key, value in only_for_these(hosts).items():
        del hosts[key]
        places = [{**place, key: value} for place in places]
    shared_settings, settings = split_unit_settings(cluster)
    for_all = {**shared_login(cluster), **with_settings(nested(hosts), shared_settings)}
    written: dict[str, Any] = {
        "name": cluster.name,
        "token": members[0].options.get("initial-cluster-token", DEFAULT_TOKEN),
        "etcd": {"version": cluster.version, **({"options": shared} if shared else {})},
        **({"hosts": for_all} if for_all else {}),
        "tls": {"mode": "off"},
    }
    if cluster.etcd_dir:
        written["etcd"]["source"] = {"directory": cluster.etcd_dir}
    files: list[dict[str, str]] = [{} for _ in members]
    names: dict[str, list[str]] = {}
    if any(member.is_encrypted for member in members):
        if cluster.ca_key or cluster.ca_key_lost:
            written["tls"] = {"authorities": "single", "clients-may-be-peers": True}
            shared_names, names = split_certificate_names(cluster)
            if shared_names:
                written["tls"]["extra-names"] = shared_names
            if cluster.common_name:
                written["tls"]["subject"] = {"CN": cluster.common_name}
        else:
            same, files = split([files_of(member) for member in members])
            written["tls"] = {"certificates": "installed", **({"files": same} if same else {})}
        release = Version.parse(cluster.version)
        if not any(member.needs_client_certificates(release) for member in members):
            written["tls"]["client-certificates"] = False
    written["members"] = [
        {
            **login_of(member.name, member.login),
            **urls_of(member, encrypted="mode" not in written["tls"]),
            **({"options": options} if options else {}),
            **({"tls-files": paths} if paths else {}),
            **({"extra-names": names[member.name]} if names.get(member.name) else {}),
            **with_settings(nested(place), settings.get(member.name, {}) | capabilities_of(member)),
        }
        for member, options, paths, place in zip(members, own, files, places, strict=True)
    ]
    if cluster.timer:
        written["backup"] = backup_section(cluster.timer, cluster.name)
        written["tls"] |= login_of_timer(cluster.timer, members)
    if cluster.api_servers:
        written["consumers"] = consumers_of(cluster.api_servers)
    return written | {"adopted": adopted_section(cluster)}


def adopted_section(cluster: AdoptedCluster) -> dict[str, Any]:
    section = {
        "cluster-id": cluster.cluster_id,
        "member-ids": dict(cluster.member_ids),
        "ca-key-file" if cluster.ca_key_here else "ca-key": cluster.ca_key,
        "ca-key-lost": cluster.ca_key_lost,
        "user": cluster.user,
        "separate": list(cluster.separate),
    }
    return {key: value for key, value in section.items() if value}


def backup_section(timer: SnapshotTimer, name: str) -> dict[str, Any]:
    """Ask for the snapshots that the members take now, and keep as many as they do."""
    usual, schedule = OnMembers(), timer.schedule or DAILY
    on_members: dict[str, Any] = {"schedule": schedule}
    if timer.directory != f"/var/backups/etcd/{name}":
        on_members["directory"] = timer.directory
    keep = {}
    match [int(each) for each in timer.keep.split("/") if each.isdecimal()]:
        case [exactly]:
            on_members["keep"] = exactly
        case [periods, _, *months]:
            if periods != usual.keep and schedule in WORDS:
                keep[schedule] = periods
            if months not in ([], [usual.months]):
                keep["monthly"] = months[0]
    return {"on-members": on_members, **({"keep": keep} if keep else {})}


def login_of_timer(timer: SnapshotTimer, members: Sequence[InstalledMember]) -> dict[str, str]:
    """Name the timer's certificate, unless it is the member's own, which `auth` gives no role."""
    if not timer.certificate or any(x.path("cert-file") == timer.certificate for x in members):
        return {}
    path = PurePosixPath(timer.certificate)
    return {"directory": str(path.parent), "client-file": path.stem}


def only_for_these(shared: Mapping[str, str]) -> dict[str, str]:
    """What members that join later do not need: to run as root, data in somebody's home
    directory, which etcd's own user cannot reach, and a WAL on a disk that they may not have."""
    return {
        key: value
        for key, value in shared.items()
        if (key, value) == ("service.user", "root")
        or key == "paths.wal"
        or value.startswith(("/root/", "/home/"))
    }


def split(each: Sequence[Mapping[str, str]]) -> tuple[dict[str, str], list[dict[str, str]]]:
    """What is the same for all members, and the rest of each."""
    times = Counter(pair for found in each for pair in found.items())
    first = each[0] if each else {}
    same = {name: value for name, value in first.items() if times[name, value] == len(each)}
    return same, [
        {name: value for name, value in found.items() if name not in same} for found in each
    ]


def options_of(member: InstalledMember, version: str) -> dict[str, str]:
    """Options that the cluster file has no other key for, in their present order. etcd ignores
    variables that its release does not know."""
    release = Version.parse(version)
    return {
        name: value
        for name, value in member.options.items()
        if name not in OWNED_OPTIONS and available(name, release)
    }


def place_of(member: InstalledMember) -> dict[str, str]:
    """Settings of `hosts`, by section and key."""
    unit = member.unit or "etcd"  # one that was started by hand becomes a service
    paths = {"paths.data": member.data, **({"paths.wal": member.wal} if member.wal else {})}
    return {**paths, "service.unit": unit, "service.user": member.user}


def nested(settings: Mapping[str, str]) -> dict[str, dict[str, str]]:
    found: dict[str, dict[str, str]] = {}
    for name, value in settings.items():
        section, _, key = name.partition(".")
        found.setdefault(section, {})[key] = value
    return found


def split_certificate_names(cluster: AdoptedCluster) -> tuple[list[str], dict[str, list[str]]]:
    """Return the SANs that all members have, such as that of a load balancer, and the rest of each.
    New members get the first kind too. A member's own address needs no line."""
    names = {}
    addresses = {x.name: MemberUrl.parse(x.peer_urls[0]).host for x in cluster.members}
    each = list(cluster.certificate_names.values())
    shared = [name for name in each[0] if all(name in other for other in each)] if each else []
    if len(each) == 1:
        shared = [name for name in shared if name not in addresses.values()]
    for member, own in cluster.certificate_names.items():
        names[member] = [name for name in own if name not in (*shared, addresses.get(member))]
    return shared, names


def split_unit_settings(
    cluster: AdoptedCluster,
) -> tuple[dict[str, str], dict[str, dict[str, str]]]:
    """Return the settings for all members, also for new ones, and the rest of each."""
    same, _ = split(list(cluster.unit_settings.values()))
    shared = {name: value for name, value in same.items() if not OF_ONE_HOST.fullmatch(name)}
    return shared, {
        member: {name: value for name, value in own.items() if name not in shared}
        for member, own in cluster.unit_settings.items()
    }


def with_settings(sections: dict[str, Any], settings: Mapping[str, str]) -> dict[str, Any]:
    if not settings:
        return sections
    return sections | {"service": sections.get("service", {}) | {"settings": settings}}


def capabilities_of(member: InstalledMember) -> dict[str, str]:
    """Let root go on using the files of other users. The rest of the sandbox stays."""
    if not member.uses_files_of_others:
        return {}
    urls = (
        *member.urls_or_default("listen-client-urls"),
        *member.urls_or_default("listen-peer-urls"),
    )
    binds = " CAP_NET_BIND_SERVICE" if any(MemberUrl.parse(x).port < 1024 for x in urls) else ""
    return {"CapabilityBoundingSet": f"CAP_DAC_OVERRIDE{binds}"}


def files_of(member: InstalledMember) -> dict[str, str]:
    """Its certificates. Peers without their own use those of the server."""
    found = {}
    for role, name in FILE_OPTIONS.items():
        options = {**member.options, "trusted-ca-file": member.authority}
        path = options.get(name) or options.get(name.removeprefix("peer-"), "")
        if path:
            found[role.replace("_", "-")] = path
    return found


def shared_login(cluster: AdoptedCluster) -> dict[str, Any]:
    ssh = {"identity": cluster.identity} if cluster.identity else {}
    ssh |= {"host-keys": "accept-new"} if cluster.accept_new else {}
    return {"ssh": ssh} if ssh else {}


def login_of(member: str, login: HostArgument) -> dict[str, Any]:
    ssh = {name: value for name, value in (("user", login.user), ("port", login.port)) if value}
    return {"name": member, "host": login.host, **({"ssh": ssh} if ssh else {})}


def consumers_of(api_servers: Sequence[InstalledMember]) -> list[dict[str, Any]]:
    """One entry for all hosts with the same login."""
    entries: list[dict[str, Any]] = []
    for member in api_servers:
        login = login_of(member.name, member.login)
        ssh = {"ssh": login["ssh"]} if "ssh" in login else {}
        same = next((each for each in entries if each.get("ssh") == ssh.get("ssh")), None)
        if same is None:
            entries.append({"program": "kube-apiserver", "hosts": [login["host"]], **ssh})
        else:
            same["hosts"].append(login["host"])
    return entries


def urls_of(member: InstalledMember, *, encrypted: bool) -> dict[str, Any]:
    """Only those that differ from what `address` means."""
    scheme = "https" if encrypted else "http"
    peer = member.urls_or_default("initial-advertise-peer-urls")
    address = MemberUrl.parse(peer[0]).host
    own = f"{scheme}://{bracketed(address)}"
    near = [] if address in ("127.0.0.1", "localhost", "::1") else [f"{scheme}://127.0.0.1:2379"]
    expected = {
        "listen-client-urls": [f"{own}:2379", *near],
        "advertise-client-urls": [f"{own}:2379"],
        "listen-peer-urls": [f"{own}:2380"],
        "advertise-peer-urls": [f"{own}:2380"],
    }
    found = {key: member.urls_or_default(key) for key in expected} | {"advertise-peer-urls": peer}
    written: dict[str, Any] = {} if address == member.login.host else {"address": address}
    differ = {key: urls for key, urls in found.items() if urls != expected[key]}
    return written | differ


def require_manageable(member: InstalledMember) -> None:
    """Refused with the first reason why etcdpilot could not restart this member as it is."""
    has_auto_tls = member.options.get("auto-tls", "").lower() in ("true", "t", "1")
    if has_auto_tls and "cert-file" not in member.options:
        why = "It creates its own certificates (auto-tls), which no client can check."
        remedy = "Give it certificates, or set auto-tls to false."
    elif "cert-file" in member.options and not member.authority:
        why = "The CA of its server certificate was not found, so etcdpilot cannot check that certificate."
        remedy = "Copy the CA certificate to ca.pem, in the directory of its cert-file."
    else:
        return
    what = f"{quoted(member.name)} on {member.login.host} cannot be managed by etcdpilot."
    raise Refused(what, why=why, remedy=remedy, code="REF-035")


class SortedSettings(Struct, frozen=True):
    kept: Mapping[str, str]
    dropped: tuple[str, ...]  # only names, because values may be secret


def sort_settings(texts: Iterable[str], variables: Mapping[str, str]) -> SortedSettings:
    """Sort the settings of a unit and its drop-ins, which give etcd these `variables`."""
    lines = lines_by_setting(texts)
    assignments = {name: f"{name}={value}" for name, value in variables.items()}
    runtime = [each for each in assignments.values() if RUNTIME_VARIABLE.fullmatch(each)]
    lines["Environment"] = [" ".join(runtime)] if runtime else []
    group = lines.pop("Group", [])[-1:]
    if group != lines.get("User", ["root"])[-1:]:  # it may be what lets etcd read its key
        lines.setdefault("SupplementaryGroups", []).extend(group)

    kept, dropped = {}, []
    for name, values in lines.items():
        if not values or is_replaced(name, values):
            continue
        value = " ".join(values) if LISTS.fullmatch(name) else values[-1]
        needs_more_lines = PER_DEVICE.fullmatch(name) and len(values) > 1
        if KEPT.fullmatch(name) and SETTING_VALUE.fullmatch(value) and not needs_more_lines:
            kept[name] = value
        else:
            dropped.append(name)
    for name, assignment in assignments.items():
        if assignment not in runtime and not name.startswith("ETCD"):
            dropped.append(f"the variable {name}")
    return SortedSettings(kept, tuple(dropped))


def lines_by_setting(texts: Iterable[str]) -> dict[str, list[str]]:
    """Return the values of each setting since its last empty one."""
    lines: dict[str, list[str]] = {}
    for text in texts:
        for section, line in unit_settings(text):
            if section in ("Unit", "Service"):
                value = " ".join(word.text for word in split_words(line["value"]))
                lines[line["name"]] = [*lines.get(line["name"], ()), value] if value else []
    return lines


def is_replaced(name: str, values: list[str]) -> bool:
    if name in ("After", "Wants", "Requires"):
        return all(map(USUAL_TARGET.fullmatch, " ".join(values).split()))
    if name == "ExecStartPre":
        return all(map(OWN_GUARD.fullmatch, values))
    return bool(REPLACED.fullmatch(name)) or (name, values[-1]) in AS_OURS


USUAL_DATA = "/var/lib/etcd"


def pods_file(cluster: AdoptedCluster) -> str:
    """Refused unless all members are pods as kubeadm writes them."""
    directory = kubeadm.directory_of(cluster.members[0].options.get("cert-file", ""))
    for member in cluster.members:
        require_kubeadm(member, directory, cluster)
    members, certificates = cluster.members, f"{directory}/etcd"
    shared, own = split([{} if x.data == USUAL_DATA else {"paths.data": x.data} for x in members])
    source = {"source": {"directory": cluster.etcd_dir}} if cluster.etcd_dir else {}
    document: dict[str, Any] = {
        "name": cluster.name,
        "etcd": {"version": cluster.version, **source},
        "hosts": {"kind": "kubeadm", **shared_login(cluster), **nested(shared)},
        **({} if certificates == TLS_DIRECTORY else {"tls": {"directory": certificates}}),
        "members": [
            {**login_of(member.name, member.login), **advertised(member), **nested(place)}
            for member, place in zip(members, own, strict=True)
        ],
        "adopted": {"cluster-id": cluster.cluster_id},
    }
    body = yaml.safe_dump(document, sort_keys=False, default_flow_style=None, width=100)
    note = "kubeadm decides on members and the release, and etcdpilot follows it."
    return f"{SCHEMA_LINE}\n# Written by {mention('adopt')}. {note}\n{body}"


def advertised(member: InstalledMember) -> dict[str, Any]:
    """kubeadm lists the loopback address first among those on which it listens."""
    urls = urls_of(member, encrypted=True)
    return {key: value for key, value in urls.items() if not key.startswith("listen-")}


def require_kubeadm(member: InstalledMember, directory: str, cluster: AdoptedCluster) -> None:
    files = {
        "cert-file": kubeadm.SERVER,
        "peer-cert-file": kubeadm.PEER,
        "trusted-ca-file": kubeadm.AUTHORITY,
    }
    if not member.is_static_pod:
        why = "It is a service, and other members are static pods."
    elif any(member.options.get(name) != f"{directory}/{file}" for name, file in files.items()):
        why = "Its certificates do not have the names that kubeadm gives them."
    elif member.wal:
        why = f"Its WAL is in a directory of its own, {member.wal}."
    else:
        return
    hosts = (each.login.host for each in cluster.members)
    raise Refused(
        f"{quoted(member.name)} on {member.login.host} is not a static pod as kubeadm writes it.",
        why=why,
        remedy=Remedy(
            "Move the cluster to other hosts, while it is in use:",
            Command("migrate --to HOST").option("--from", *hosts),
        ),
        code="REF-035",
    )
