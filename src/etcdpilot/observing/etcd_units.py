"""The options with which a systemd unit or the manifest of a static pod starts etcd."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress

from etcdpilot.rendering.running import configured_options, environment_options, flag_options

# Returns the text of a file on the machine of the unit, or raises FileNotFoundError.
Read = Callable[[str], str]


def manifest_options(text: str, *, with_host_paths: bool = False) -> dict[str, str]:
    """ValueError if it describes no pod. After a restore, the data directory is often mounted from
    another path of the host."""
    import yaml  # few machines have such a file

    from etcdpilot.libs.yaml_text import read_document

    try:
        pod = read_document(text)["spec"]
        container = pod["containers"][0]
        words = (*container["command"], *container.get("args", ()))
        volumes = {
            x["name"]: x["hostPath"]["path"] for x in pod.get("volumes", ()) if "hostPath" in x
        }
        mounts = {
            str(each["mountPath"]).rstrip("/"): str(volumes[each["name"]]).rstrip("/")
            for each in container.get("volumeMounts", ())
            if with_host_paths and each["name"] in volumes
        }
    except (yaml.YAMLError, LookupError, TypeError) as error:
        raise ValueError("it is not the manifest of a pod") from error
    options = flag_options(tuple(map(str, words[1:])))
    return {name: on_host(value, mounts) for name, value in options.items()}


def on_host(value: str, mounts: Mapping[str, str]) -> str:
    inside = max((x for x in mounts if x and f"{value}/".startswith(f"{x}/")), key=len, default="")
    return mounts[inside] + value.removeprefix(inside) if inside else value


def unit_options(unit: str, read: Read) -> dict[str, str]:
    """`unit`: with its drop-ins. etcd reads nothing else if it has a configuration file."""
    environment = dict(unit_environment(unit, read))
    words = shlex.split(expanded(start_command(unit), environment))
    found = environment_options(environment) | flag_options(tuple(words[1:]))
    if file := found.get("config-file"):
        with suppress(FileNotFoundError):
            return configured_options(read(file))
    return found


def start_command(unit: str) -> str:
    return next(reversed(values(unit, "ExecStart")), "")


def unit_environment(unit: str, read: Read) -> Iterator[tuple[str, str]]:
    for line in values(unit, "Environment"):
        yield from (word.partition("=")[::2] for word in shlex.split(line) if "=" in word)
    for name in filter(None, values(unit, "EnvironmentFile")):
        with suppress(FileNotFoundError):
            text = read(name.lstrip("-"))
            for found in re.finditer(r"^\s*(\w+)=(.*?)\s*$", text, re.MULTILINE):
                yield found[1], found[2].strip("\"'")


def values(unit: str, name: str) -> list[str]:
    return re.findall(rf"^\s*{name}=(.*)$", unit.replace("\\\n", " "), re.MULTILINE)


def expanded(text: str, environment: Mapping[str, str]) -> str:
    return re.sub(r"\$\{?(\w+)\}?", lambda found: environment.get(found[1], ""), text)
