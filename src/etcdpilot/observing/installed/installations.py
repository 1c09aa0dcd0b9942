"""Finds the members of etcd that are installed on a machine, whether they run or not.

A process says what runs, and who has started it. The files of that manager say what the next start
will use: systemd's, supervisord's, and those of kubeadm, k3s, RKE2 and k0s.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import replace
from functools import partial
from typing import TYPE_CHECKING

from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS, urls_in
from etcdpilot.model.spec.embedded_etcd import K0s, K3s, Rancher, Rke2
from etcdpilot.model.spec.managers import MANIFEST, MANIFESTS, Kubeadm, Manager
from etcdpilot.model.state.installed import (
    POD_LOG,
    FileRole,
    InstalledMember,
    LogSource,
    MachineAccess,
)
from etcdpilot.model.state.kubeadm_node_state import CONTROL_PLANE
from etcdpilot.model.state.observation import Process
from etcdpilot.observing.installed.etcd_processes import has_supervisord, running_etcds
from etcdpilot.observing.installed.kubelet_manifests import manifests_by_member
from etcdpilot.observing.installed.machine_files import (
    HOSTNAME,
    host_name,
    start_file,
    text_of,
    text_or_nothing,
)

if TYPE_CHECKING:
    from etcdpilot.libs.systemd_files import ServiceUnit
    from etcdpilot.model.spec.certificates import CertificateFacts

PROGRAMS = ("etcd", "k3s", "rke2", "k0s")
EMBEDDING = (("k3s", "server"), ("rke2", "server"), ("k0s", "controller"))
MENTIONS = re.compile("/(" + "|".join(PROGRAMS) + ")|ETCD_NAME")
USUAL_PATH = ("/usr/local/bin", "/usr/bin", "/bin")
ENABLED_UNITS = "/etc/systemd/system/multi-user.target.wants"
OF_SUPERVISORD = ("/etc/supervisord.conf", "/etc/supervisor/supervisord.conf")

# Where guides tell people to move it. Not /tmp: every user can write a manifest there.
PARKED = ("/etc/kubernetes/etcd.yaml", "/etc/kubernetes/etcd.yaml.bak", "/root/etcd.yaml")
RETIRED = "/etc/kubernetes/etcd.yaml.before-etcdpilot"  # by `migrate`
ONLY_ETCD = "/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf"
KUBEADM_PKI = "/etc/kubernetes/pki/etcd"
RANCHER_CONFIG = "server/db/etcd/config"
OF_ETCD = re.compile(
    r"""(?m)^["']?(server|cluster-init|cluster-reset|disable-etcd|node-ip|etcd-arg\+?)["']? *:"""
    r"(.*(?:\n[ \t#-].*)*)"
)
SETS_ETCD_ARG = re.compile(r"""^ *["']?etcd-arg\+?["']? *:""", re.MULTILINE)
OF_RANCHER = "50-rancher.yaml"  # indented JSON, on the hosts that Rancher has provisioned
K0S_DATA, K0S_CONFIG = "/var/lib/k0s", "/etc/k0s/k0s.yaml"
# All that is read on a machine with the usual paths, before the certificates.
USUAL_FILES = (
    *(HOSTNAME, MANIFEST, *PARKED, RETIRED, ONLY_ETCD, f"{KUBEADM_PKI}/peer.crt"),
    *(f"{MANIFESTS}/", "/etc/kubernetes/", K0S_CONFIG, f"{K0S_DATA}/pki/etcd/peer.crt"),
    *(f"{MANIFESTS}/{each}.yaml" for each in (*CONTROL_PLANE, "kube-vip")),
    *(f"/var/lib/rancher/{each}/{RANCHER_CONFIG}" for each in ("k3s", "rke2")),
    *(f"/etc/rancher/{each}/config.yaml{end}" for each in ("k3s", "rke2") for end in ("", ".d/")),
    *("/etc/default/etcd", "/etc/etcd/etcd.conf", "/etc/etcd/etcd.env", "/etc/etcd.env"),
    *(f"{ENABLED_UNITS}/", *OF_SUPERVISORD),
)

# Of a server of k3s or RKE2, advice prints only these values. Any other may be a secret, also that
# of a future flag.
PUBLIC_FLAGS = frozenset(
    {"config", "node-ip", "node-external-ip", "node-name", "with-node-id", "flannel-iface"}
    | {"advertise-address", "bind-address", "https-listen-port", "token-file", "cluster-domain"}
    | {"secrets-encryption", "secrets-encryption-provider", "cluster-cidr", "service-cidr"}
)
# A reset refuses `server`, and reads the token in the data directory.
OMITTED_FLAGS = frozenset({"server", "token", "cluster-init", "data-dir", "etcd-s3"})
LONG_NAMES = {"c": "config", "d": "data-dir", "i": "node-ip", "s": "server", "t": "token"}


def find_etcds(machine: MachineAccess) -> tuple[InstalledMember, ...]:
    """Return each member once. `find_members` also asks engines, and searches the disks."""
    machine.expect(USUAL_FILES)
    running = tuple(running_etcds(machine))
    units = units_of(machine, running)
    found = [
        *static_pods(machine),
        *of_units(machine, units, running),
        *of_rancher(machine, units, K3s),
        *of_rancher(machine, units, Rke2),
        *of_k0s(machine, units),
    ]
    # Any user can start a process called etcd. It never counts beside a configured member.
    if all(map(is_unused_package, found)):
        found = without_unit(machine, running, found) or found or [*without_manifest(machine)]
    else:
        found = [successor_of(each, running) or each for each in found]
    if not found and machine.is_remote:  # here, people mask the package to run their own etcd
        found = [*of_units(machine, units_of(machine, behind_masks=True), ())]
    found.sort(key=lambda each: each.process is None)
    once = {(x.name, x.data, x.is_hidden and x.where): x for x in reversed(found)}
    members = [each for each in found if any(each is kept for kept in once.values())]
    data = tuple(each.data.rstrip("/") for each in members)
    return tuple(replace(each, data_on_host=data) for each in members)


def is_unused_package(member: InstalledMember) -> bool:
    """Tell whether it is a unit that does not run, and that nobody has configured."""
    is_bare = member.options.keys() <= {"name", "data-dir"} and not member.has_unknown_options
    return is_bare and member.program.endswith("etcd") and member.process is None


def is_enabled(member: InstalledMember) -> bool:
    return member.log.unit in member.machine.names(ENABLED_UNITS)


def successor_of(unit: InstalledMember, running: Sequence[Process]) -> InstalledMember | None:
    """Return the member that has taken the place of a stopped unit, as under supervisord."""
    if unit.process or unit.where != unit.log.unit or not unit.manager.allows_repair:
        return None
    from etcdpilot.observing.installed.twins import replaces_unit

    is_disabled = not is_enabled(unit)
    for twin in without_unit(unit.machine, running, [unit]):
        may_count = not twin.log.unit and (is_disabled or twin.manager.can_start)
        if may_count and replaces_unit(twin, unit, is_preferred=is_disabled):
            return twin
    return None


def without_unit(
    machine: MachineAccess, running: Sequence[Process], packages: Sequence[InstalledMember]
) -> list[InstalledMember]:
    """Return the members of supervisord, or else those that were started in any other way."""
    configs = [each for each in OF_SUPERVISORD if text_or_nothing(machine, each)]
    if configs or running or has_supervisord(machine):
        from etcdpilot.observing.installed.supervised import supervised_members

        if supervised := list(supervised_members(machine, running, configs)):
            return supervised
    # Only the etcd of root is believed before it has opened a database, or in place of a unit.
    believed = [each for each in running if each.uid == 0]
    believed = believed or [each for each in running if each.data and not packages]
    if not believed or {x.data for x in believed} & {x.data for x in packages}:
        return []
    from etcdpilot.observing.installed.unmanaged import of_process

    return [of_process(machine, each) for each in believed]


def hidden(machine: MachineAccess, where: str, manager: Manager, log: LogSource) -> InstalledMember:
    return InstalledMember(where, {}, manager, log, machine, is_hidden=True, is_data_guessed=True)


# systemd


def units_of(
    machine: MachineAccess, running: Sequence[Process] = (), *, behind_masks: bool = False
) -> dict[str, ServiceUnit]:
    """By name, the services that mention or run one of the programs, each with its drop-ins."""
    files: dict[str, str] = {}
    drop_ins: dict[str, dict[str, str]] = {}
    for path in machine.unit_files():
        folder, _, name = path.rpartition("/")
        if folder.endswith(".service.d"):
            drop_ins.setdefault(folder.rpartition("/")[2][:-2], {}).setdefault(name, path)
        elif name not in files or (behind_masks and not text_or_nothing(machine, files[name])):
            files[name] = path
    for alias, name in aliases_among(machine, files).items():
        del files[alias]
        drop_ins[name] = drop_ins.get(alias, {}) | drop_ins.get(name, {})
    active = {each.unit for each in running}
    templates = {x: re.sub(r"@.+\.", "@.", x) for x in (*active, *machine.names(ENABLED_UNITS))}
    templates = {x: template for x, template in templates.items() if x != template in files}
    for instance, template in templates.items():
        files.setdefault(instance, files[template])
        drop_ins[instance] = drop_ins.get(template, {}) | drop_ins.get(instance, {})
    units = {}
    for name in sorted(files.keys() - templates.values()):
        parts = (files[name], *(path for _, path in sorted(drop_ins.get(name, {}).items())))
        with suppress(OSError):
            texts = [text_of(machine, each) for each in parts]
            if name in active or "etcd" in name or any(map(MENTIONS.search, texts)):
                from etcdpilot.libs.systemd_files import ServiceUnit

                units[name] = ServiceUnit(texts, name, host_name(machine), parts)
    return units


def aliases_among(machine: MachineAccess, files: Mapping[str, str]) -> dict[str, str]:
    """Return the unit for each further name of it, such as Debian's etcd2.service."""
    aliases = {}
    for folder in {path.rpartition("/")[0] for path in files.values()}:
        for name, target in machine.links(folder).items():
            unit = posixpath.basename(target)
            is_other = unit != name and unit in files and not unit.endswith("@.service")
            if is_other and files.get(name) == f"{folder}/{name}":
                aliases[name] = unit
    return aliases


def of_units(
    machine: MachineAccess, units: Mapping[str, ServiceUnit], running: Sequence[Process]
) -> Iterator[InstalledMember]:
    """Leave out the units of k3s, RKE2 and k0s: their etcd is theirs, however they start it."""
    embedding = {f"{service_of(units, *each)[0]}.service" for each in EMBEDDING}
    for name, unit in units.items():
        if name in embedding:
            continue
        from etcdpilot.observing.installed.unit_members import of_unit

        yield from of_unit(machine, name, unit, running)


def service_of(
    units: Mapping[str, ServiceUnit], program: str, role: str
) -> tuple[str, dict[str, str]]:
    """The unit that runs `PROGRAM ROLE`, without its ending, and its options. Empty if there is
    none."""
    for name, unit in units.items():
        words = unit.command({})
        if words[0].endswith(f"/{program}") and role in words:
            from etcdpilot.rendering.process_options import flag_options

            return name.removesuffix(".service"), flag_options(tuple(words[1:]))
    return "", {}


def unusual_folder(units: Mapping[str, ServiceUnit], unit: str) -> str:
    """Return the folder of the unit's program, unless a shell finds it by its name."""
    folder = posixpath.dirname(units[f"{unit}.service"].command({})[0]) if unit else ""
    return "" if folder in USUAL_PATH else folder


# kubeadm


def static_pods(machine: MachineAccess) -> Iterator[InstalledMember]:
    """Describe each member by the manifest that the kubelet runs."""
    try:
        groups = list(manifests_by_member(machine))
    except PermissionError:
        has_file = any(each.startswith("etcd") for each in machine.names(MANIFESTS))
        if has_file or machine.names(KUBEADM_PKI):  # a worker has the folder too
            yield hidden(machine, MANIFEST, Kubeadm(), POD_LOG)
        return
    for manifests in groups:
        path, options = manifests[-1].path, dict(manifests[-1].options)
        manager = kubeadm_of(machine)
        if len(manifests) > 1 or path != MANIFEST:
            manager = replace(manager, manifests=manifests)
        files = (start_file(machine, path, FileRole.POD),)
        yield InstalledMember(path, options, manager, POD_LOG, machine, files=files)


def pod_options(text: str) -> dict[str, str]:
    from etcdpilot.rendering.static_pod_options import parse_manifest

    return dict(parse_manifest("", text).options)


def kubeadm_of(machine: MachineAccess, parked: str = "") -> Kubeadm:
    moved = machine.names("/etc/kubernetes") - machine.names(MANIFESTS)
    return Kubeadm(
        is_stacked=not text_or_nothing(machine, ONLY_ETCD),
        parked=parked,
        parked_programs=tuple(each for each in CONTROL_PLANE if f"{each}.yaml" in moved),
    )


def without_manifest(machine: MachineAccess) -> Iterator[InstalledMember]:
    """People move the manifest away to stop etcd, as every guide to a restore tells them. The
    certificates stay until `kubeadm reset`."""
    peer = certificate_at(machine, f"{KUBEADM_PKI}/peer.crt")
    if peer is None or text_or_nothing(machine, RETIRED):
        return
    folders = sorted(x for x in machine.names("/etc/kubernetes") if x.startswith("manifests"))
    places = (
        *PARKED,
        *(f"/etc/kubernetes/{each}/etcd.yaml" for each in folders if each != "manifests"),
        f"{MANIFESTS}/.etcd.yaml",
    )
    machine.expect(places)
    for path in places:
        with suppress(OSError, ValueError):
            options, manager = pod_options(text_of(machine, path)), kubeadm_of(machine, path)
            why = f"its manifest was moved to {path}, so the kubelet does not start it"
            yield InstalledMember(path, options, manager, POD_LOG, machine, obstacle=why)
            return
    address = next((x for x in peer.ip_addresses if x not in ("127.0.0.1", "::1")), "127.0.0.1")
    options = usual_options(peer.common_name, "/var/lib/etcd", KUBEADM_PKI, address, address)
    state = "cannot be read" if text_or_nothing(machine, MANIFEST) else "is missing"
    why = f"its manifest {MANIFEST} {state}, so the kubelet does not start it"
    manager = kubeadm_of(machine, Kubeadm.LOST)
    yield InstalledMember(
        KUBEADM_PKI, options, manager, POD_LOG, machine, obstacle=why, is_data_guessed=True
    )


def certificate_at(machine: MachineAccess, path: str) -> CertificateFacts | None:
    try:
        data = machine.read(path)
    except OSError:
        return None
    from etcdpilot.pki.certificate_parser import read_certificate

    try:
        return read_certificate(data)
    except SpecError:
        return None


def usual_options(name: str, data: str, pki: str, client: str, peer: str) -> dict[str, str]:
    """kubeadm and k0s call their files alike. `client`, `peer`: addresses."""
    client, peer = (f"[{each}]" if ":" in each else each for each in (client, peer))
    return {
        "name": name,
        "data-dir": data,
        **dict.fromkeys(("listen-client-urls", "advertise-client-urls"), f"https://{client}:2379"),
        **dict.fromkeys(
            ("listen-peer-urls", "initial-advertise-peer-urls"), f"https://{peer}:2380"
        ),
        **dict.fromkeys(("trusted-ca-file", "peer-trusted-ca-file"), f"{pki}/ca.crt"),
        "cert-file": f"{pki}/server.crt",
        "key-file": f"{pki}/server.key",
        "peer-cert-file": f"{pki}/peer.crt",
        "peer-key-file": f"{pki}/peer.key",
    }


# k3s and RKE2

IS_ELSEWHERE = 'if [ -L "$1" ] || mountpoint -q -- "$1"; then echo yes; fi'


def of_rancher(
    machine: MachineAccess, units: Mapping[str, ServiceUnit], kind: type[K3s]
) -> Iterator[InstalledMember]:
    """Both write a configuration file for etcd at every start. With SQLite, there is none."""
    usual = f"/var/lib/rancher/{kind().program}"
    unit, flags = service_of(units, kind().program, "server")
    configs = rancher_configs(machine, kind().program, flags)
    configured = partial(configured_folder, configs)
    data = flags.get("data-dir") or flags.get("d") or configured("data-dir")
    snapshots = flags.get("etcd-snapshot-dir") or configured("etcd-snapshot-dir")
    manager = kind(unit or kind().unit, "" if data == usual else data, snapshots=snapshots)
    etcd_arg_file = next((x for x in reversed(configs) if SETS_ETCD_ARG.search(configs[x])), "")
    manager = replace(manager, binaries=unusual_folder(units, unit), etcd_arg_file=etcd_arg_file)
    manager = replace(with_flags(manager, flags), settings=tuple(etcd_settings(configs)))
    path = f"{data or usual}/{RANCHER_CONFIG}"
    log = POD_LOG if manager.has_pod else LogSource(unit=f"{manager.unit}.service")
    try:
        text = text_of(machine, path)
    except OSError as error:
        if unit and isinstance(error, PermissionError) and may_have_etcd(machine, manager, flags):
            yield hidden(machine, f"{unit}.service", manager, log)
        return
    from etcdpilot.rendering.process_options import configured_options

    options = configured_options(text)
    # Only a first start needs the advertised URL, so the file may lack it, or have an old one.
    peers = [x for x in urls_in(options.get("listen-peer-urls", "")) if not x.is_loopback]
    if peers and peers[0].host not in EVERY_ADDRESS:
        options["initial-advertise-peer-urls"] = str(peers[0])
    is_provisioned = OF_RANCHER in machine.names(f"{manager.config_file}.d")
    if "listen-client-urls" in options:
        elsewhere = machine.ask("looking for etcd's disk", IS_ELSEWHERE, posixpath.dirname(path))
        manager = replace(manager, has_own_disk=bool(elsewhere))
        owner = Rancher(manager.unit, manager) if is_provisioned else manager
        yield InstalledMember(path, options, owner, log, machine)


def may_have_etcd(machine: MachineAccess, manager: K3s, flags: Mapping[str, str]) -> bool:
    """For a user who cannot read its data. k3s uses SQLite unless it forms or joins a cluster."""
    config = text_or_nothing(machine, f"/etc/rancher/{manager.program}/config.yaml")
    is_configured = re.search("^(cluster-init|server):", config, re.MULTILINE)
    return manager.has_pod or bool(is_configured or flags.keys() & {"cluster-init", "server"})


def rancher_configs(
    machine: MachineAccess, program: str, flags: Mapping[str, str]
) -> dict[str, str]:
    """Return the texts by their paths. The files in config.yaml.d come after config.yaml."""
    file = flags.get("config") or flags.get("c") or f"/etc/rancher/{program}/config.yaml"
    more = sorted(x for x in machine.names(f"{file}.d") if x.endswith((".yaml", ".yml")))
    paths = (file, *(f"{file}.d/{name}" for name in more))
    machine.expect(paths)
    return {path: text_or_nothing(machine, path) for path in paths}


def etcd_settings(configs: Mapping[str, str]) -> Iterator[str]:
    """Yield the lines of these files that decide how etcd joins and starts, each with its place."""
    for path, text in configs.items():
        for setting in OF_ETCD.finditer(text):
            value = " ".join(re.sub(r"(?m)(^|\s)#.*", "", setting[2]).split())
            line = text.count("\n", 0, setting.start()) + 1
            yield f"{path}:{line}: {setting[1]}: {value}"


def configured_folder(configs: Mapping[str, str], key: str) -> str:
    text = "\n".join(configs.values())
    found = re.findall(rf"""^ *["']?{key}["']?:[ \t]*["']?(/[^"'\s]*)""", text, re.MULTILINE)
    return "".join(found[-1:]).rstrip("/")


# k0s


def of_k0s(machine: MachineAccess, units: Mapping[str, ServiceUnit]) -> Iterator[InstalledMember]:
    """k0s keeps etcd's flags in no file. They follow from its data directory and from k0s.yaml.
    The peer certificate is issued to the peer address."""
    unit, flags = service_of(units, "k0s", "controller")
    data = flags.get("data-dir", K0S_DATA).rstrip("/")
    manager = K0s(unit or K0s().unit, "" if data == K0S_DATA else data)
    config_file = flags.get("config") or flags.get("c", "")
    manager = replace(manager, config=config_file, binaries=unusual_folder(units, unit))
    log = LogSource(unit=f"{manager.unit}.service")
    peer = certificate_at(machine, f"{data}/pki/etcd/peer.crt")
    if peer is None:
        if unit and "etcd" in machine.names(data) and not machine.names(f"{data}/etcd"):
            yield hidden(machine, f"{unit}.service", manager, log)
        return
    from etcdpilot.observing.installed.local_consumers import document_of, mappings
    from etcdpilot.rendering.process_options import written

    config = text_or_nothing(machine, config_file or K0S_CONFIG)
    sections = [document_of(config)]
    for key in ("spec", "storage", "etcd", "extraArgs"):
        sections = [each for section in sections for each in mappings(section, key)]
    address = next(iter(peer.hosts), peer.common_name)
    options = usual_options(
        host_name(machine), f"{data}/etcd", f"{data}/pki/etcd", "127.0.0.1", address
    )
    options |= {str(key): written(value) for each in sections for key, value in each.items()}
    yield InstalledMember(f"{unit}.service" if unit else data, options, manager, log, machine)


def with_flags(manager: K3s, flags: Mapping[str, str]) -> K3s:
    """Add what the unit on this host says. A URL may have a password in it."""
    given = {LONG_NAMES.get(name, name): value for name, value in flags.items()}
    public = {
        name: value for name, value in given.items() if name in PUBLIC_FLAGS and "://" not in value
    }
    return replace(
        manager,
        config=public.get("config", ""),
        flags=tuple(f"--{name}={value}" for name, value in public.items()),
        other_flags=tuple(
            f"--{name}" for name in sorted(given.keys() - public.keys() - OMITTED_FLAGS)
        ),
        port=public.get("https-listen-port", ""),
    )
