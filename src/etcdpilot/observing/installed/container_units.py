"""Reads the systemd units that run a container, by a quadlet, a command, or a script."""

import posixpath
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from etcdpilot.libs.systemd_files import ServiceUnit, unit_settings
from etcdpilot.model.state.installed import MachineAccess
from etcdpilot.observing.installed.launches import UNKNOWN, Launch, known
from etcdpilot.observing.installed.machine_files import host_name, text_of, text_or_nothing
from etcdpilot.observing.installed.unit_members import unit_launch
from etcdpilot.observing.installed.wrappers import unwrap

SHORT = {"-v": "--volume", "-e": "--env", "-u": "--user", "-w": "--workdir", "-p": "--publish"}
SHORT |= {"--net": "--network", "-a": "--attach", "-d": "--detach", "-m": "--memory"}
WITHOUT_VALUE = re.compile(
    r"-[aditP]+|--(attach|detach|init|interactive|no-\w+|privileged|read-only|replace|rm|tty)"
)
REMOVAL = re.compile(r"(?m)^[^#\n]*(docker|podman)(?: container)? rm\b")


class ContainerUnit(NamedTuple):
    name: str
    file: str  # empty if it only starts a container that exists
    program: str
    options: Mapping[str, list[str]]  # of the engine
    arguments: list[str]  # the image and its command, or the container
    launch: Launch
    has_removal: bool = False  # a command in its unit or its script removes a container

    @property
    def removes(self) -> bool:
        """Tell whether the name of its container is free again at its next start."""
        is_named = bool(self.options["--name"])
        return (
            self.has_removal
            or not is_named
            or bool(self.options["--rm"] or self.options["--replace"])
        )

    @property
    def container(self) -> str:
        return known("".join(self.options["--name"][-1:]) if self.file else self.arguments[0])

    @property
    def sources(self) -> frozenset[str] | None:
        """Return the paths and volumes that it mounts, or None unless its text shows them all."""
        has_others = self.options["--mount"] or self.options["--volumes-from"]
        is_misread = any(each.startswith(("-v", "--volume")) for each in self.arguments)
        if not self.file or has_others or is_misread or UNKNOWN in "".join(self.launch.words):
            return None
        sources = [each.partition(":")[0] for each in self.options["--volume"]]
        if any("%" in each or each.startswith(".") for each in sources):
            return None
        return frozenset(map(posixpath.normpath, sources))

    def may_leave(self, container: Mapping[str, Any]) -> bool:
        """Tell whether a stop of the unit leaves a container with these volumes behind."""
        volumes, binds = self.options["--volume"], container["HostConfig"].get("Binds") or ()
        own, theirs = ({tuple(x.split(":")[:2]) for x in each} for each in (volumes, binds))
        return bool(own) and own == theirs and not self.options["--rm"]


def container_units(paths: Iterable[str], machine: MachineAccess) -> Iterator[ContainerUnit]:
    """Leave out those that are not understood, or that do not stay with their container."""
    read = partial(text_of, machine)
    for path in paths:
        with suppress(OSError, ValueError):
            name, text = posixpath.basename(path), read(path)
            folder = f"/etc/systemd/system/{name}.d"
            drop_ins = (
                f"{folder}/{x}" for x in sorted(machine.names(folder)) if x.endswith(".conf")
            )
            texts = [text, *map(read, drop_ins)]
            unit = ServiceUnit(texts, name, host_name(machine))
            outer = unit_launch(machine, unit)
            launch = outer if outer.runs_container else unwrap(machine, outer) or outer
            program, verb, *words = launch.words
            script = next((x.path for x in launch.files if x.path == launch.wrapper), "")
            settings = {line["name"]: line["value"].strip() for _, line in unit_settings(text)}
            options, arguments = split_command(words, settings.get("Image", ""))
            file = script or settings.get("SourcePath", path) if verb == "run" else ""
            is_attached = not options["--detach"] if file else options["--attach"]
            if arguments and (is_attached or options["--sdnotify"]):
                has_removal = any(map(REMOVAL.search, (*texts, *(x.text for x in launch.files))))
                program = posixpath.basename(program)
                yield ContainerUnit(name, file, program, options, arguments, launch, has_removal)


def split_command(words: list[str], image: str) -> tuple[Mapping[str, list[str]], list[str]]:
    """Return the engine's options, and the words after them. Only a quadlet names its `image`."""
    options, rest = defaultdict(list), list(words)
    while len(rest) > 1 and rest[0].startswith("-"):
        option, sign, value = rest.pop(0).partition("=")
        if not (
            sign or WITHOUT_VALUE.fullmatch(option) or rest[0].startswith("-") or rest[0] == image
        ):
            value = rest.pop(0)
        options[SHORT.get(option, option)].append(value)
    return options, rest


def planned_container(
    unit: ContainerUnit, machine: MachineAccess, image_config: Callable[[str], dict[str, Any]]
) -> dict[str, Any]:
    """Return what `inspect` would say of the container that the unit has removed.

    Raises ValueError if the unit does not show its command or its mounts.
    """
    given, (image, *command) = unit.options, unit.arguments
    if given["--volumes-from"] or not unit.file:
        raise ValueError("its mounts are those of another container")
    if UNKNOWN in "".join(unit.launch.words):
        raise ValueError("its script computes a part of the command")
    config = image_config(image)
    program = given["--entrypoint"] or config.get("Entrypoint") or []
    path, *arguments = program + (command or config.get("Cmd") or [])
    filed = (x for file in given["--env-file"] for x in text_or_nothing(machine, file).splitlines())
    ports = (each.split(":") for each in given["--publish"] if ":" in each)
    return {
        "Name": unit.container,
        "Path": path,
        "Args": arguments,
        "State": {"Status": "exited", "Pid": 0},
        "Config": {
            "Image": image,
            "Env": [*(config.get("Env") or ()), *filed, *given["--env"]],
            "User": next(iter(given["--user"]), config.get("User", "")),
            "WorkingDir": next(iter(given["--workdir"]), config.get("WorkingDir")),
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
    source, target, *_ = re.split("[,:]", text)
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
