"""Finds the members in containers of Docker and Podman, whether they run or not.

Only root's engines are asked, and only if nothing else explains the cluster: it takes a round trip.
"""

from __future__ import annotations

import asyncio
import json
import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from string import Template
from typing import Any

from etcdpilot.hosts.script_output import answers
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.etcd_options import BY_NAME
from etcdpilot.model.spec.containers import OWN_ENGINE, Engine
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
ask() { printf '%s\0%s\0' "$1" "$(timeout 10 "$1" ps -aq | xargs -r timeout 10 "$1" container inspect)"; }
[ ! -e /run/docker.pid ] && systemctl -q is-active docker.socket || ask docker
[ "$(id -u)" != 0 ] || ask podman
"""
COMPOSE = "com.docker.compose."
OF_OTHERS = {"PODMAN_SYSTEMD_UNIT", "com.docker.swarm.task.id"}
BEFORE_PROGRAM = re.compile(r"|exec|--|&&|.*;|.*\.sh")
# Its start script sets these.
BITNAMI = {"data-dir": "/bitnami/etcd/data", "listen-client-urls": "http://0.0.0.0:2379"}


def find_containers(machine: MachineAccess) -> tuple[InstalledMember, ...]:
    """Of several with the same data, one that is up counts, or else the newest."""
    found: list[InstalledMember] = []
    asking = machine.run("looking for containers", OWN_ENGINE + INSPECT)
    with suppress(HostFailed, ValueError), ThreadPoolExecutor(1) as thread:
        for program, (text,) in answers(thread.submit(asyncio.run, asking).result()).items():
            for container in sorted(json.loads(text or "[]"), key=is_up, reverse=True):
                found += member_in(container, program, machine)
    once = {x.where if x.is_data_guessed else x.data: x for x in reversed(found)}
    return tuple(sorted(once.values(), key=lambda each: each.where))


def is_up(container: Inspected) -> bool:
    return container["State"]["Status"] in ("running", "restarting", "paused")


def member_in(
    container: Inspected, program: str, machine: MachineAccess
) -> Iterator[InstalledMember]:
    config = container["Config"]
    labels = config.get("Labels") or {}
    options = options_of(container)
    if options is None or "io.kubernetes.pod.name" in labels:
        return
    if file := options.get("config-file"):
        options = configured_options(text_or_nothing(machine, on_host(file, container))) or options
    options.setdefault("data-dir", options.get("name", "default") + ".etcd")
    for name, value in options.items():
        if value and name.endswith(("-file", "-dir")):
            options[name] = on_host(value, container)
    has_volume = not options["data-dir"].startswith("/proc/")
    engine = engine_of(container, program)
    files = []
    # Without a volume, the new container for a changed file would have no data.
    for path in compose_files(labels) if has_volume else ():
        with suppress(OSError):
            files.append(
                replace(start_file(machine, path, FileRole.COMPOSE), service=engine.service)
            )
    user = config.get("User", "").partition(":")[0]
    yield InstalledMember(
        f"container {engine.unit}",
        options,
        engine if files else replace(engine, service=""),
        LogSource(container=(program, engine.unit)),
        machine,
        user=user if user.isdecimal() else "",  # only its image knows a name
        is_data_guessed=not has_volume,
        files=() if file else tuple(files),
    )


def options_of(container: Inspected) -> dict[str, str] | None:
    """Return None unless it starts a member."""
    variables = dict(each.partition("=")[::2] for each in container["Config"].get("Env") or ())
    options = {x: value for x, value in environment_options(variables).items() if x in BY_NAME}
    words = [container["Path"], *(container["Args"] or ())]
    if words[-1].endswith("bitnami/scripts/etcd/run.sh"):
        return BITNAMI | options
    if words[0].endswith("sh") and words[-2:-1] in (["-c"], ["-ec"]):
        script = Template(words[-1]).safe_substitute(variables).replace("\\\n", " ")
        with suppress(ValueError):
            words = shlex.split(script.replace("\n", " ; "))
    for at, (before, word) in enumerate(zip(["", *words], words, strict=False)):
        is_etcd = posixpath.basename(word) == "etcd" and BEFORE_PROGRAM.fullmatch(before)
        if is_etcd and not {"gateway", "grpc-proxy", "--version"}.intersection(words):
            return options | flag_options(tuple(words[at + 1 :]))
    return None


def on_host(path: str, container: Inspected) -> str:
    """Return where the host has a path of the container. Its image is there only while it runs."""
    path = posixpath.normpath(posixpath.join(container["Config"].get("WorkingDir") or "/", path))
    mounts = {
        x["Destination"].rstrip("/"): x["Source"] for x in container["Mounts"] if x.get("Source")
    }
    mounts[""] = f"/proc/{container['State']['Pid']}/root"
    inside = max((x for x in mounts if f"{path}/".startswith(f"{x}/")), key=len)
    return f"{mounts[inside]}{path.removeprefix(inside)}"


def compose_files(labels: Mapping[str, str]) -> list[str]:
    folder = labels.get(COMPOSE + "project.working_dir", "/")
    names = labels.get(COMPOSE + "project.config_files", "").split(",")
    return [posixpath.join(folder, name) for name in names if name]


def engine_of(container: Inspected, program: str) -> Engine:
    labels, host = container["Config"].get("Labels") or {}, container["HostConfig"]
    is_first_compose = labels.get(COMPOSE + "version", "").startswith("1.")
    compose = ["docker-compose"] if is_first_compose else [program, "compose"]
    compose += ["-p", labels.get(COMPOSE + "project", "")]
    compose += [word for path in compose_files(labels) for word in ("-f", path)]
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
        is_up=is_up(container),
        is_lasting=not (host.get("AutoRemove") or OF_OTHERS.intersection(labels)),
    )
