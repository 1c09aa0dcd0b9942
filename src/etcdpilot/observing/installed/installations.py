"""Finds the members of etcd that are installed on a machine, whether they run or not.

They are found in what root has configured: systemd units, and the files of kubeadm, k3s, RKE2 and
k0s. A process proves nothing: any user can start one that is called etcd, even in the name of root,
with an address at which it waits for a password.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS, urls_in
from etcdpilot.model.spec.embedded_etcd import K0s, K3s, Rancher, Rke2
from etcdpilot.model.spec.managers import MANIFEST, MANIFESTS, Kubeadm, Manager
from etcdpilot.model.state.installed import (
    POD_LOG,
    FileRole,
    InstalledMember,
    LogSource,
    MachineAccess,
    StartFile,
)
from etcdpilot.model.state.nodes import CONTROL_PLANE
from etcdpilot.observing.installed.kubelet_manifests import manifests_by_member

if TYPE_CHECKING:
    from etcdpilot.libs.systemd_files import ServiceUnit
    from etcdpilot.model.spec.certificates import CertificateFacts

STARTS_ETCD = re.compile(r'/etcd([-.]?v?\d[^/" ]*)?(["\s]|$)')
IN_CONTAINER = re.compile(r"(\S*/)?(docker|podman|nerdctl|ctr|rkt)\s")
PROGRAMS = ("etcd", "k3s", "rke2", "k0s")
MENTIONS = re.compile("/(" + "|".join(PROGRAMS) + ")")
USUAL_PATH = ("/usr/local/bin", "/usr/bin", "/bin")
HOSTNAME = "/proc/sys/kernel/hostname"

# Where guides tell people to move it. Not /tmp: every user can write a manifest there.
PARKED = ("/etc/kubernetes/etcd.yaml", "/etc/kubernetes/etcd.yaml.bak", "/root/etcd.yaml")
RETIRED = "/etc/kubernetes/etcd.yaml.before-etcdpilot"  # by `migrate`
ONLY_ETCD = "/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf"
KUBEADM_PKI = "/etc/kubernetes/pki/etcd"
RANCHER_CONFIG = "server/db/etcd/config"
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
    """Each member once, although a unit may have several names."""
    machine.expect(USUAL_FILES)
    units = units_of(machine)
    found = [
        *static_pods(machine),
        *(each for name, unit in units.items() for each in of_unit(machine, name, unit)),
        *of_rancher(machine, units, K3s),
        *of_rancher(machine, units, Rke2),
        *of_k0s(machine, units),
    ] or [*without_manifest(machine)]
    if not found and machine.is_remote:  # here, people mask the package to run their own etcd
        masked = units_of(machine, behind_masks=True)
        found = [each for name, unit in masked.items() for each in of_unit(machine, name, unit)]
    once = {(x.name, x.data, x.is_hidden and x.where): x for x in reversed(found)}
    members = [each for each in found if any(each is kept for kept in once.values())]
    data = tuple(each.data.rstrip("/") for each in members)
    return tuple(replace(each, data_on_host=data) for each in members)


def text_of(machine: MachineAccess, path: str) -> str:
    """As editors save it: perhaps with a byte-order mark, and with CRLF."""
    data = machine.read(posixpath.join("/", path))
    return data.decode(errors="replace").removeprefix("\ufeff").replace("\r\n", "\n")


def text_or_nothing(machine: MachineAccess, path: str) -> str:
    try:
        return text_of(machine, path)
    except OSError:
        return ""


def start_file(machine: MachineAccess, path: str, role: FileRole) -> StartFile:
    return StartFile(path, role, text_of(machine, path))


def host_name(machine: MachineAccess) -> str:
    return text_or_nothing(machine, HOSTNAME).strip()


def hidden(machine: MachineAccess, where: str, manager: Manager, log: LogSource) -> InstalledMember:
    return InstalledMember(where, {}, manager, log, machine, is_hidden=True)


# systemd


def units_of(machine: MachineAccess, *, behind_masks: bool = False) -> dict[str, ServiceUnit]:
    """By name, the services that mention one of the programs, each with its drop-ins."""
    files: dict[str, str] = {}
    drop_ins: dict[str, dict[str, str]] = {}
    for path in machine.unit_files():
        folder, _, name = path.rpartition("/")
        if folder.endswith(".service.d"):
            drop_ins.setdefault(folder.rpartition("/")[2][:-2], {}).setdefault(name, path)
        elif name not in files or (behind_masks and not text_or_nothing(machine, files[name])):
            files[name] = path
    units = {}
    for name in sorted(files):
        parts = (files[name], *(path for _, path in sorted(drop_ins.get(name, {}).items())))
        with suppress(OSError):
            texts = [text_of(machine, each) for each in parts]
            if any(map(MENTIONS.search, texts)):
                from etcdpilot.libs.systemd_files import ServiceUnit

                units[name] = ServiceUnit(texts, name, host_name(machine), parts)
    return units


def of_unit(machine: MachineAccess, name: str, unit: ServiceUnit) -> Iterator[InstalledMember]:
    """If it starts etcd, whatever it is called."""
    from etcdpilot.observing.installed.etcd_units import unit_environment, unit_options

    files = {path: start_file(machine, path, FileRole.UNIT) for path in unit.paths}

    def read(role: FileRole, path: str) -> str:
        files[path] = start_file(machine, path, role)
        return machine.read(path).decode(errors="replace")

    setting = unit.setting
    command = unit.command({})
    ends_by_itself = setting("Type") == "oneshot"  # such as a backup
    if ends_by_itself or not any(map(STARTS_ETCD.search, command)):
        return
    short = name.removesuffix(".service")
    output = setting("StandardError").replace("inherit", "") or setting("StandardOutput")
    kind, _, file = output.partition(":")
    log = LogSource(unit=name, file=file if kind in ("append", "file", "truncate") else "")
    machine.expect(unit.environment_files)
    try:
        variables = unit_environment(unit, partial(read, FileRole.ENVIRONMENT), machine.names)
        options = unit_options(unit, variables, partial(read, FileRole.CONFIG))
    except PermissionError:
        yield hidden(machine, name, Manager(short), log)
    except (OSError, ValueError):
        return
    else:
        directory = setting("WorkingDirectory").removeprefix("-")
        yield InstalledMember(
            *(name, options, Manager(short), log, machine, variables),
            user=setting("User"),
            program=command[0],
            unset_variables=tuple(sorted(unit.used_variables - variables.keys())),
            directory=directory if directory.startswith("/") else "/",
            is_data_guessed=not names_its_data(options, " ".join(command), unit),
            files=tuple(files.values()),
        )


def names_its_data(options: Mapping[str, str], command: str, unit: ServiceUnit) -> bool:
    """Not if its options could not be read, if its paths are those of a container, or if only
    systemd knows a value. A flag whose value is missing counts as `true`."""
    data = options.get("data-dir", options.get("name", ""))
    bound = tuple(each.split(":")[1] for each in unit.words("BindPaths") if ":" in each)
    is_apart = IN_CONTAINER.match(command) or unit.setting("RootImage") or data.startswith(bound)
    return not (data in ("", "true") or "%" in data or is_apart or unit.setting("RootDirectory"))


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
    from etcdpilot.rendering.manifests import parse_manifest

    return dict(parse_manifest("", text).options)


def kubeadm_of(machine: MachineAccess, parked: str = "") -> Kubeadm:
    return Kubeadm(is_stacked=not text_or_nothing(machine, ONLY_ETCD), parked=parked)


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
    from etcdpilot.model.errors import SpecError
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
    manager = with_flags(manager, flags)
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
    from etcdpilot.observing.installed.consumers import document_of, mappings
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
