"""Describes the container of a Podman quadlet that is down. Its unit has removed it."""

import re
from collections import defaultdict
from collections.abc import Callable
from itertools import pairwise
from typing import Any

from etcdpilot.libs.systemd_files import ServiceUnit, unit_settings
from etcdpilot.model.state.installed import MachineAccess
from etcdpilot.observing.installed.installations import host_name, text_or_nothing

GENERATED = "/run/systemd/generator"
UNIT_LABEL = "PODMAN_SYSTEMD_UNIT"
SHORT = {"-v": "--volume", "-e": "--env", "-u": "--user", "-w": "--workdir", "-p": "--publish"}


def setting_of(unit: str, name: str, machine: MachineAccess) -> str:
    lines = unit_settings(text_or_nothing(machine, f"{GENERATED}/{unit}"))
    return next((line["value"].strip() for _, line in lines if line["name"] == name), "")


def planned_container(
    unit: str, machine: MachineAccess, image_config: Callable[[str], dict[str, Any]]
) -> dict[str, Any]:
    """Return what `podman inspect` would say. Raises ValueError if the unit is not understood."""
    text = text_or_nothing(machine, f"{GENERATED}/{unit}")
    words = ServiceUnit([text], unit, host_name(machine)).command({})
    image = setting_of(unit, "Image", machine)
    end = words.index(image)
    given = defaultdict(list)
    for word, following in pairwise(words[: end + 1]):
        option, _, value = word.partition("=")
        given[SHORT.get(option, option)].append(value or following)
    config = image_config(image)
    program = given["--entrypoint"] or config.get("Entrypoint") or []
    path, *arguments = program + (words[end + 1 :] or config.get("Cmd") or [])
    filed = (x for file in given["--env-file"] for x in text_or_nothing(machine, file).splitlines())
    ports = (each.split(":") for each in given["--publish"] if ":" in each)
    return {
        "Name": "".join(given["--name"][-1:]),
        "Path": path,
        "Args": arguments,
        "State": {"Status": "exited", "Pid": 0},
        "Config": {
            "Image": image,
            "Env": [*config.get("Env", ()), *filed, *given["--env"]],
            "User": next(iter(given["--user"]), config.get("User", "")),
            "WorkingDir": next(iter(given["--workdir"]), config.get("WorkingDir")),
            "Labels": {UNIT_LABEL: unit},
        },
        "Mounts": [
            mount_of(x) for x in (*given["--volume"], *given["--mount"]) if re.search("[:=]", x)
        ],
        "HostConfig": {
            "NetworkMode": next(iter(given["--network"]), "bridge"),
            "Binds": given["--volume"],
            "PortBindings": {each[-1]: [{"HostPort": each[-2]}] for each in ports},
        },
        "NetworkSettings": {},
    }


def mount_of(text: str) -> dict[str, Any]:
    """Read the value of --volume or --mount."""
    fields = dict(each.partition("=")[::2] for each in re.split("[,:]", text))
    source, target, *_ = fields
    if "type" in fields:
        source = fields.get("source") or fields.get("src", "")
        target = fields.get("destination") or fields.get("target") or fields.get("dst", "")
    return {
        "Type": fields.get("type"),
        "Source" if source.startswith("/") else "Name": source,
        "Destination": target,
        "SubPath": fields.get("subpath"),
        "RW": fields.get("ro", "false") == "false",
    }
