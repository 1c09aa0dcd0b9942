"""Finds the members in containers of Docker and Podman, whether they run or not.

Only root's engines are asked, and only if nothing else explains the cluster: it takes a round trip.
"""

import json
import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import replace
from functools import partial
from string import Template
from typing import Any

from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.etcd_options import BY_NAME
from etcdpilot.model.sentences import clean
from etcdpilot.model.spec import containers
from etcdpilot.model.spec.containers import (
    OWN_ENGINE,
    ContainerPath,
    Engine,
    EngineCheck,
    PortBinding,
    Storage,
)
from etcdpilot.model.state.installed import (
    FileRole,
    InstalledMember,
    LogSource,
    MachineAccess,
    StartFile,
)
from etcdpilot.observing.installed.container_units import (
    ContainerUnit,
    container_units,
    planned_container,
)
from etcdpilot.observing.installed.launches import OF_CLIENTS, known
from etcdpilot.observing.installed.machine_files import start_file, text_or_nothing
from etcdpilot.rendering.process_options import (
    configured_options,
    environment_options,
    flag_options,
)

Inspected = Mapping[str, Any]

# A question would start a Docker that waits for its socket, and with it the containers.
INSPECT = r"""
inspected() { # twice, because one that is removed after the listing makes `inspect` fail
    for _ in 1 2; do
        # shellcheck disable=SC2086 # a command with its options, and a list of IDs
        shown='' && ids=$(timeout 10 "$1" $3) && { [ -z "$ids" ] || shown=$(timeout 10 "$1" "$2" inspect $ids); }
        case $? in 0 | 124 | 127) break ;; esac
    done
    printf '%s\0%s\0' "$1" "$shown"
}
ask() { inspected "$1" container 'ps -aq'; inspected "$1" volume 'volume ls -q'; }
[ ! -e /run/docker.pid ] && systemctl -q is-active docker.socket || ask docker
[ "$(id -u)" != 0 ] || ask podman
grep -lsE '^ExecStart=\S*(docker|podman) +(run|start)' /run/systemd/generator/*.service /etc/systemd/system/*.service |
    xargs -r grep -il etcd | xargs -r printf 'unit\0%s\0'
exit 0
"""
SILENT = r"""
[ "$(id -u)" = 0 ] || exit 0
if command -v dockerd >/dev/null || [ -d /var/lib/docker/containers ]; then
    [ ! -e /run/docker.pid ] && systemctl -q is-active docker.socket ||
        ! timeout 5 docker ps -q >/dev/null && echo docker
fi
! command -v podman >/dev/null || timeout 5 podman ps -q >/dev/null || echo podman
"""
IMAGE = 'timeout 10 "$1" image inspect -- "$2" || :'
UNIT_LABEL = "PODMAN_SYSTEMD_UNIT"
IS_ACTIVE = 'systemctl is-active -- "$1" || :'
COMPOSE = "com.docker.compose."
PATHS = {
    "working_dir": "--project-directory",
    "environment_file": "--env-file",
    "config_files": "-f",
}
ANONYMOUS = re.compile(r"[0-9a-f]{64}")
BEFORE_PROGRAM = re.compile(r"|exec|--|&&|.*;|.*\.sh")


def find_containers(
    machine: MachineAccess, wrapped: Sequence[str] = (), *, as_planned: bool = False
) -> tuple[InstalledMember, ...]:
    """Of several with the same data, each member that is up counts, or else the newest.
    `wrapped`: the files of further units that may run one.
    `as_planned`: those that the units would create now, in place of those that exist."""
    found: list[InstalledMember] = []
    with suppress(HostFailed, ValueError):
        said = answers(ask(machine, INSPECT))
        for program in filter(said.get, ("docker", "podman")):
            containers, volumes = (json.loads(each or "[]") for each in said[program])
            paths = dict.fromkeys((*said["unit"], *wrapped))
            own = (x for x in container_units(paths, machine) if x.program == program)
            units = {each.container: each for each in own if each.container}
            if as_planned:
                containers = []
            for name in units.keys() - {each["Name"].lstrip("/") for each in containers}:
                with suppress(ValueError):
                    config = partial(image_config, machine, program)
                    containers.append(planned_container(units[name], machine, config))
            named = {each["Name"]: each for each in volumes}
            for container in sorted(containers, key=is_up, reverse=True):
                engine = engine_of(container, program)
                found += member_in(container, named, engine, units.get(engine.unit), machine)
    first = {x.where if x.is_data_guessed else x.data: x for x in reversed(found)}
    up = (x for x in reversed(found) if x.engine and x.engine.is_up and not x.is_data_guessed)
    once = {(x.data, x.name): x for x in up} | {(at, x.name): x for at, x in first.items()}
    members = (replace(x, data_on_host=tuple(at for at, _ in once)) for x in once.values())
    return tuple(sorted(members, key=lambda each: each.where))


def ask(machine: MachineAccess, script: str, *arguments: str) -> bytes:
    return machine.ask("looking for containers", OWN_ENGINE + script, *arguments)


def silent_engines(machine: MachineAccess) -> list[str]:
    """Name the engines that are installed, but do not list their containers to root."""
    try:
        return ask(machine, SILENT).decode(errors="replace").split()
    except HostFailed:
        return []


def embedded_data(machine: MachineAccess) -> Iterator[tuple[Engine, str]]:
    """Yield the containers that have a data directory of etcd on a mount, and its host's path."""
    with suppress(HostFailed, ValueError):
        said = answers(ask(machine, INSPECT))
        for program in filter(said.get, ("docker", "podman")):
            containers, volumes = (json.loads(each or "[]") for each in said[program])
            for container in containers:
                for data in data_in(container, {x["Name"]: x for x in volumes}, machine):
                    engine = engine_of(container, program)
                    yield with_creator(engine, None, container, machine), data


def data_in(
    container: Inspected, volumes: Mapping[str, Inspected], machine: MachineAccess
) -> list[str]:
    variables = dict(each.partition("=")[::2] for each in container["Config"].get("Env") or ())
    targets = [each["Destination"] for each in container["Mounts"] if each.get("RW", True)]
    inner = (variables.get("ETCD_DATA_DIR"), *targets, *(f"{each}/etcd" for each in targets))
    paths = {locate(each, container, volumes).on_host for each in inner if each}
    lasting = sorted(each for each in paths if not each.startswith("/proc/"))
    machine.expect(f"{each}/member/" for each in lasting)
    return [each for each in lasting if machine.names(f"{each}/member") & {"wal", "snap"}]


def image_config(machine: MachineAccess, program: str, image: str) -> dict[str, Any]:
    images = json.loads(ask(machine, IMAGE, program, image) or "[]")
    return images[0]["Config"] if images else {}


def labels_of(container: Inspected) -> Mapping[str, str]:
    return container["Config"].get("Labels") or {}


def is_up(container: Inspected) -> bool:
    return container["State"]["Status"] in ("running", "restarting", "paused")


def member_in(
    container: Inspected,
    volumes: Mapping[str, Inspected],
    engine: Engine,
    unit: ContainerUnit | None,
    machine: MachineAccess,
) -> Iterator[InstalledMember]:
    config = container["Config"]
    labels = labels_of(container)
    variables = dict(each.partition("=")[::2] for each in config.get("Env") or ())
    words = [container["Path"], *(container["Args"] or ())]
    options = options_of(["etcd", *words] if engine.lacks_program else words, variables)
    if options is None or "io.kubernetes.pod.name" in labels:
        return
    place = partial(locate, container=container, volumes=volumes)
    is_bitnami = any(containers.BITNAMI_SCRIPTS in each for each in words)
    paths = filter(
        None, (options.get("config-file"), *(containers.CONFIG_FILES if is_bitnami else ()))
    )
    texts = (text_or_nothing(machine, place(each).on_host) for each in paths)
    configured = next(map(configured_options, filter(None, texts)), {})
    options = options | configured if is_bitnami else configured or options
    options.setdefault("data-dir", options.get("name", "default") + ".etcd")
    folders = tuple(place(options[each]) for each in ("data-dir", "wal-dir") if options.get(each))
    for name, value in options.items():
        if value and name.endswith(("-file", "-dir")):
            options[name] = place(value).on_host
    # An unknown script may set the variable, but not override a flag.
    is_wrapped = words[0].endswith("sh") and not is_bitnami and "-data-dir" not in " ".join(words)
    is_known = not (is_wrapped or ("config-file" in options and not configured))
    is_known = is_known or "member" in machine.names(options["data-dir"])
    mounts = (place(each["Destination"]) for each in container["Mounts"])
    engine = replace(
        with_creator(engine, unit, container, machine),
        mounts=tuple(each for each in mounts if each.storage is Storage.VOLUME),
        is_bitnami=is_bitnami,
        has_member_id=is_bitnami and "member_id" in machine.names(options["data-dir"]),
    )
    engine = (
        replace(engine, folders=folders)
        if is_known
        else replace(engine, signs=frozenset(), is_reproduced=False)
    )
    env_files = only_env_file(unit, machine) if unit and engine.unit_file and not words[1:] else ()
    yield InstalledMember(
        f"container {engine.unit}",
        options,
        engine,
        LogSource(engine.systemd_unit, container=(engine.program, engine.unit)),
        machine,
        user=engine.user if engine.user.isdecimal() else "",  # only its image knows a name
        is_data_guessed=not is_known or any(x.on_host.startswith("/proc/") for x in folders),
        files=() if configured else tuple(env_files or files_of(container, engine, machine)),
        variables={x: place(variables[x]).on_host for x in OF_CLIENTS if variables.get(x) and unit},
        wrapper=unit.launch.wrapper if unit and engine.systemd_unit else "",
        safe_place=options["data-dir"] + ".repairs" if is_bitnami else "",
    )


def only_env_file(unit: ContainerUnit, machine: MachineAccess) -> tuple[StartFile, ...]:
    """Return the file from which each start of the unit takes all variables, if there is one."""
    with suppress(OSError, ValueError):
        (path,) = unit.options["--env-file"]
        if not any(each.startswith("ETCD_") for each in unit.options["--env"]):
            return (
                replace(start_file(machine, path, FileRole.ENVIRONMENT), service=unit.container),
            )
    return ()


def files_of(container: Inspected, engine: Engine, machine: MachineAccess) -> Iterator[StartFile]:
    from etcdpilot.rendering.container_runs import SERVICE, service_text

    for path in labelled_files(labels_of(container), "config_files"):
        with suppress(OSError):
            yield replace(start_file(machine, path, FileRole.COMPOSE), service=engine.service)
    if engine.folders and not engine.service:
        words = [container["Path"], *(container["Args"] or ())]
        is_usual = engine.is_bitnami and len(words) == 2 and words[1].endswith("/run.sh")
        text = service_text(container, [] if is_usual else words)
        yield StartFile(f"container {engine.unit}", FileRole.COMPOSE, text, SERVICE)


def options_of(words: list[str], variables: Mapping[str, str]) -> dict[str, str] | None:
    """Return None unless it starts a member."""
    options = {x: value for x, value in environment_options(variables).items() if x in BY_NAME}
    if any(containers.BITNAMI_SCRIPTS in each for each in words):
        options = containers.BITNAMI_DEFAULTS | options | {"data-dir": containers.BITNAMI_DATA}
    if words[-1].endswith(containers.BITNAMI_SCRIPTS + "run.sh"):
        return options
    if words[0].endswith("sh") and words[-2:-1] in (["-c"], ["-ec"]):
        script = Template(words[-1]).safe_substitute(variables).replace("\\\n", " ")
        with suppress(ValueError):
            words = shlex.split(script.replace("\n", " ; "))
    for at, (before, word) in enumerate(zip(["", *words], words, strict=False)):
        is_etcd = posixpath.basename(word) == "etcd" and BEFORE_PROGRAM.fullmatch(before)
        if is_etcd and not {"gateway", "grpc-proxy", "--version"}.intersection(words):
            return options | flag_options(tuple(words[at + 1 :]))
    return None


def locate(path: str, container: Inspected, volumes: Mapping[str, Inspected]) -> ContainerPath:
    """What has no lasting place on the host is read below /proc, so only while it runs."""
    path = posixpath.normpath(posixpath.join(container["Config"].get("WorkingDir") or "/", path))
    host = container["HostConfig"]
    mounts = {x.rstrip("/"): {"Type": "tmpfs"} for x in ("/dev/shm", *(host.get("Tmpfs") or ()))}
    mounts |= {x["Destination"].rstrip("/"): x for x in container["Mounts"]}
    in_process = f"/proc/{container['State']['Pid']}/root{path}"
    target = max((x for x in mounts if f"{path}/".startswith(f"{x}/")), key=len, default=None)
    if target is None:
        return ContainerPath(path, in_process, Storage.CONTAINER)
    mount: Inspected = mounts[target]
    name = mount.get("Name", "")
    root = volumes.get(name, {}).get("Mountpoint") or mount.get("Source", "")
    options = volumes.get(name, {}).get("Options") or {}
    if "tmpfs" in (mount.get("Type"), options.get("type")):
        return ContainerPath(path, in_process, Storage.MEMORY)
    if "bind" in options.get("o", ""):
        root = options.get("device", "")
    elif name and (volumes.get(name, {}).get("Driver") != "local" or "device" in options):
        root = ""  # it is mounted at its source only while a container uses it
    given = {x["Target"].rstrip("/"): x.get("VolumeOptions") for x in host.get("Mounts") or ()}
    subpath = (given.get(target) or {}).get("Subpath") or mount.get("SubPath")
    below = f"/{subpath}" if subpath else ""
    on_host = posixpath.normpath(root + below + path.removeprefix(target)) if root else in_process
    storage = Storage.ANONYMOUS if ANONYMOUS.fullmatch(name) else Storage.VOLUME
    return ContainerPath(
        path, on_host, storage, f"{name or root}{below}:{target}", not mount.get("RW", True)
    )


def labelled_files(labels: Mapping[str, str], kind: str) -> list[str]:
    folder = labels.get(COMPOSE + "project.working_dir", "/")
    names = labels.get(f"{COMPOSE}project.{kind}", "").split(",")
    return [posixpath.join(folder, name) for name in names if name]


def engine_of(container: Inspected, program: str) -> Engine:
    config, host, status = (
        container["Config"],
        container["HostConfig"],
        container["State"]["Status"],
    )
    name = container["Name"].lstrip("/")
    networks = container["NetworkSettings"].get("Networks") or {}
    address = max((each["IPAddress"] for each in networks.values()), default="")
    aliases = {name, config.get("Hostname", name)}
    aliases.update(x for each in networks.values() for x in each.get("Aliases") or ())
    bindings = host.get("PortBindings") or {}
    ports = (x["HostPort"] for each in bindings.values() for x in each or ())
    targets = (each.partition("/")[0] for each in bindings)
    policy = (host.get("RestartPolicy") or {}).get("Name")
    is_on_host = host["NetworkMode"] == "host"
    return Engine(
        name,
        program,
        address=None if is_on_host else address,
        published=tuple(int(each) for each in ports if each.isdecimal()),
        port_targets=tuple(int(each) for each in targets if each.isdecimal()),
        bindings=port_bindings(container["NetworkSettings"].get("Ports") or bindings),
        networks=frozenset(networks),
        aliases=frozenset(() if is_on_host else aliases),
        image=config.get("Image", ""),
        user=config.get("User", "").partition(":")[0],
        image_id=container.get("Image", "").removeprefix("sha256:")[:12],
        is_up=is_up(container),
        starts_at_boot=program == "docker" and policy in ("always", "unless-stopped"),
        pid=container["State"].get("Pid", 0),
        check=parse_check(container["State"], check_command(config)),
        has_run=not container["State"].get("StartedAt", "").startswith("0001"),
        lacks_program=container["Path"].startswith("-") and "etcd" in config.get("Image", ""),
        has_failed=status != "running" or bool(container.get("RestartCount")),
    )


def check_command(config: Inspected) -> tuple[str, ...]:
    """Return the health check as the engine runs it."""
    kind, *words = (config.get("Healthcheck") or {}).get("Test") or [""]
    return ("/bin/sh", "-c", *words) if kind == "CMD-SHELL" else tuple(words)


def parse_check(state: Inspected, command: tuple[str, ...] = ()) -> EngineCheck | None:
    """Podman before 4 has another key. A container that does not run keeps an old verdict."""
    health = state.get("Health") or state.get("Healthcheck") or {}
    status = health.get("Status")
    if state.get("Status") != "running" or status not in ("starting", "healthy", "unhealthy"):
        return None
    output = (health.get("Log") or [{}])[-1].get("Output", "")
    shown = clean(" ".join(output.split()))[-400:]
    failures = health.get("FailingStreak", 0)
    return EngineCheck(status == "healthy", status == "unhealthy", failures, shown, command)


def port_bindings(ports: Inspected) -> tuple[PortBinding, ...]:
    bindings = []
    for name, published in ports.items():
        target = name.removesuffix("/tcp")
        for each in published or ():
            if target.isdecimal() and each["HostPort"].isdecimal():
                address = each.get("HostIp", "")
                bindings.append(PortBinding(address, int(each["HostPort"]), int(target)))
    return tuple(bindings)


def with_creator(
    engine: Engine, unit: ContainerUnit | None, container: Inspected, machine: MachineAccess
) -> Engine:
    """Add what has created it. podman-compose names a unit even if there is none."""
    from etcdpilot.rendering.container_runs import is_fully_described

    labels = labels_of(container)
    name = unit.name if unit else labels.get(UNIT_LABEL, "")
    state = ask(machine, IS_ACTIVE, name) if name else b""
    has_unit = state.startswith((b"activ", b"deactiv"))
    is_left_over = b"failed" in state or (unit is not None and unit.may_leave(container))
    is_by_hand = "Id" in container and not has_unit and (engine.is_up or not is_left_over)
    if unit and not is_by_hand:
        engine = replace(
            engine,
            systemd_unit=name,
            unit_file=unit.file,
            may_block_start=bool(unit.file) and not unit.removes,
            unit_sources=unit.sources,
            unit_image=known(unit.arguments[0]) if unit.file else "",
            env_files=tuple(unit.options["--env-file"]),
        )
        if unit.file:
            return engine
    if (
        (has_unit and not unit)
        or container["HostConfig"].get("AutoRemove")
        or "com.docker.swarm.task.id" in labels
    ):
        engine = replace(engine, is_lasting=False)
    if COMPOSE + "service" not in labels:
        return replace(engine, is_reproduced=not unit and is_fully_described(container))
    is_first_compose = labels.get(COMPOSE + "version", "").startswith("1.")
    compose, paths = ["docker-compose"] if is_first_compose else [engine.program, "compose"], PATHS
    if "io.podman.compose.project" in labels:
        compose, paths = ["podman-compose"], {"config_files": "-f"}
    compose += ["-p", labels.get(COMPOSE + "project", "")]
    for kind, option in paths.items():
        compose += [word for path in labelled_files(labels, kind) for word in (option, path)]
    digest = labels.get(COMPOSE + "config-hash")  # since Compose 2 without the names of volumes
    mounts = () if is_first_compose else container["Mounts"]
    names = (x["Name"] for x in mounts if x.get("Name") and not ANONYMOUS.fullmatch(x["Name"]))
    signs = frozenset({digest, *names} if digest else ())
    return replace(engine, compose=tuple(compose), service=labels[COMPOSE + "service"], signs=signs)
