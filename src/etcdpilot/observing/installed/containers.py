"""Finds the members in containers of Docker and Podman, whether they run or not.

Only root's engines are asked, and only if nothing else explains the cluster: it takes a round trip.
"""

import asyncio
import json
import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from functools import partial
from string import Template
from typing import Any

from etcdpilot.hosts.script_output import answers
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.etcd_options import BY_NAME
from etcdpilot.model.spec.containers import OWN_ENGINE, ContainerPath, Engine, Storage
from etcdpilot.model.state.installed import FileRole, InstalledMember, LogSource, MachineAccess
from etcdpilot.observing.installed.installations import start_file, text_or_nothing
from etcdpilot.rendering.process_options import (
    configured_options,
    environment_options,
    flag_options,
)

Inspected = Mapping[str, Any]

# A question would start a Docker that waits for its socket, and with it the containers.
INSPECT = r"""
ask() {
    printf '%s\0%s\0' "$1" "$(timeout 10 "$1" ps -aq | xargs -r timeout 10 "$1" container inspect)" \
        "$1" "$(timeout 10 "$1" volume ls -qf dangling=false | xargs -r timeout 10 "$1" volume inspect)"
}
[ ! -e /run/docker.pid ] && systemctl -q is-active docker.socket || ask docker
[ "$(id -u)" != 0 ] || ask podman
"""
COMPOSE = "com.docker.compose."
PATHS = {
    "working_dir": "--project-directory",
    "environment_file": "--env-file",
    "config_files": "-f",
}
ANONYMOUS = re.compile(r"[0-9a-f]{64}")
OF_OTHERS = {"PODMAN_SYSTEMD_UNIT", "com.docker.swarm.task.id"}
BEFORE_PROGRAM = re.compile(r"|exec|--|&&|.*;|.*\.sh")
BITNAMI_SCRIPTS = "bitnami/scripts/etcd/"
BITNAMI_CONFIG = "/opt/bitnami/etcd/conf/etcd.yaml"
# They set these, and ignore the user's ETCD_DATA_DIR.
BITNAMI = {"data-dir": "/bitnami/etcd/data", "listen-client-urls": "http://0.0.0.0:2379"}


def find_containers(machine: MachineAccess) -> tuple[InstalledMember, ...]:
    """Of several with the same data, one that is up counts, or else the newest."""
    found: list[InstalledMember] = []
    asking = machine.run("looking for containers", OWN_ENGINE + INSPECT)
    with suppress(HostFailed, ValueError), ThreadPoolExecutor(1) as thread:
        for program, texts in answers(thread.submit(asyncio.run, asking).result()).items():
            containers, volumes = (json.loads(each or "[]") for each in texts)
            for container in sorted(containers, key=is_up, reverse=True):
                found += member_in(container, {x["Name"]: x for x in volumes}, program, machine)
    once = {x.where if x.is_data_guessed else x.data: x for x in reversed(found)}
    return tuple(sorted(once.values(), key=lambda each: each.where))


def is_up(container: Inspected) -> bool:
    return container["State"]["Status"] in ("running", "restarting", "paused")


def member_in(
    container: Inspected, volumes: Mapping[str, Inspected], program: str, machine: MachineAccess
) -> Iterator[InstalledMember]:
    config = container["Config"]
    labels = config.get("Labels") or {}
    variables = dict(each.partition("=")[::2] for each in config.get("Env") or ())
    words = [container["Path"], *(container["Args"] or ())]
    options = options_of(words, variables)
    if options is None or "io.kubernetes.pod.name" in labels:
        return
    place = partial(locate, container=container, volumes=volumes)
    is_bitnami = any(BITNAMI_SCRIPTS in each for each in words)
    file = options.get("config-file") or (BITNAMI_CONFIG if is_bitnami else "")
    configured = configured_options(text_or_nothing(machine, place(file).on_host)) if file else {}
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
    engine = engine_of(container, program)
    engine = replace(engine, folders=folders) if is_known else replace(engine, signs=frozenset())
    files = []
    for path in () if engine.unkept or configured else labelled_files(labels, "config_files"):
        with suppress(OSError):
            files.append(
                replace(start_file(machine, path, FileRole.COMPOSE), service=engine.service)
            )
    user = config.get("User", "").partition(":")[0]
    yield InstalledMember(
        f"container {engine.unit}",
        options,
        engine,
        LogSource(container=(program, engine.unit)),
        machine,
        user=user if user.isdecimal() else "",  # only its image knows a name
        is_data_guessed=not is_known or any(x.on_host.startswith("/proc/") for x in folders),
        files=tuple(files),
        safe_place=options["data-dir"] + ".repairs" if is_bitnami else "",
    )


def options_of(words: list[str], variables: Mapping[str, str]) -> dict[str, str] | None:
    """Return None unless it starts a member."""
    options = {x: value for x, value in environment_options(variables).items() if x in BY_NAME}
    if any(BITNAMI_SCRIPTS in each for each in words):
        options = BITNAMI | options | {"data-dir": BITNAMI["data-dir"]}
    if words[-1].endswith(BITNAMI_SCRIPTS + "run.sh"):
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
    name, root = mount.get("Name", ""), mount.get("Source", "")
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
    return ContainerPath(path, on_host, storage, f"{name or root}{below}:{target}")


def labelled_files(labels: Mapping[str, str], kind: str) -> list[str]:
    folder = labels.get(COMPOSE + "project.working_dir", "/")
    names = labels.get(f"{COMPOSE}project.{kind}", "").split(",")
    return [posixpath.join(folder, name) for name in names if name]


def engine_of(container: Inspected, program: str) -> Engine:
    labels, host = container["Config"].get("Labels") or {}, container["HostConfig"]
    is_first_compose = labels.get(COMPOSE + "version", "").startswith("1.")
    compose = ["docker-compose"] if is_first_compose else [program, "compose"]
    compose += ["-p", labels.get(COMPOSE + "project", "")]
    for kind, option in PATHS.items():
        compose += [word for path in labelled_files(labels, kind) for word in (option, path)]
    digest = labels.get(COMPOSE + "config-hash")  # since Compose 2 without the names of volumes
    mounts = () if is_first_compose else container["Mounts"]
    names = (x["Name"] for x in mounts if x.get("Name") and not ANONYMOUS.fullmatch(x["Name"]))
    networks = (container["NetworkSettings"].get("Networks") or {}).values()
    address = max((each["IPAddress"] for each in networks), default="")
    ports = (
        x["HostPort"] for each in (host.get("PortBindings") or {}).values() for x in each or ()
    )
    return Engine(
        container["Name"].lstrip("/"),
        program,
        tuple(compose),
        labels.get(COMPOSE + "service", ""),
        address=None if host["NetworkMode"] == "host" else address,
        published=tuple(int(each) for each in ports if each.isdecimal()),
        signs=frozenset({digest, *names} if digest else ()),
        is_up=is_up(container),
        is_lasting=not (host.get("AutoRemove") or OF_OTHERS.intersection(labels)),
    )
