"""Describes a container that has no Compose file as a service of Compose, so that the same rules
read and edit it. The edited service then gives its `docker run`."""

import re
from collections.abc import Mapping
from typing import Any

import yaml

SERVICE = "etcd"
RUN_OPTIONS = {
    "restart": "--restart",
    "network_mode": "--network",
    "hostname": "--hostname",
    "user": "--user",
    "working_dir": "--workdir",
    "mem_limit": "--memory",
    "ports": "-p",
    "volumes": "-v",
    "environment": "-e",
    "entrypoint": "--entrypoint",
}
# The keys of HostConfig that the service has, or that Docker fills in by itself.
DESCRIBED = frozenset(
    {"Binds", "PortBindings", "RestartPolicy", "NetworkMode", "Memory", "MemorySwap"}
    | {"ConsoleSize", "CgroupnsMode", "IpcMode", "MaskedPaths", "ReadonlyPaths"}
)
DEFAULTS = {
    "Runtime": "runc",
    "ShmSize": 64 << 20,
    "LogConfig": {"Type": "json-file", "Config": {}},
}
# Any other variable may be a secret.
PUBLIC = re.compile(
    r"ETCD_(?!\w*(PASS|SECRET))|BITNAMI_|OS_|ALLOW_NONE_|(PATH|HOME|TZ|SSL_CERT_FILE|APP_VERSION|ETCDCTL_API)="
)


def service_text(container: Mapping[str, Any], command: list[str]) -> str:
    config, host = container["Config"], container["HostConfig"]
    hostname = config.get("Hostname", "") if host["NetworkMode"] != "host" else ""
    ports = (
        f"{each.get('HostIp', '')}:{each['HostPort']}:{port.removesuffix('/tcp')}".lstrip(":")
        for port, bindings in (host.get("PortBindings") or {}).items()
        for each in bindings or ()
    )
    policy = host.get("RestartPolicy", {})
    program = [each for each in command[:1] if not each.startswith("-")]
    service = {
        "image": config.get("Image"),
        "restart": ":".join(str(each) for each in policy.values() if each),
        "network_mode": host["NetworkMode"],
        "hostname": None if container.get("Id", "").startswith(hostname) else hostname,
        "user": config.get("User"),
        "working_dir": config.get("WorkingDir"),
        "mem_limit": host.get("Memory"),
        "ports": list(ports),
        "volumes": host.get("Binds"),
        "environment": config.get("Env"),
        "entrypoint": program,
        "command": command[len(program) :],
    }
    given = {key: value for key, value in service.items() if value}
    return yaml.safe_dump({"services": {SERVICE: given}}, sort_keys=False, width=1 << 20)


def is_fully_described(container: Mapping[str, Any]) -> bool:
    """Tell whether its `docker run` would drop no setting, and show no secret."""
    config, host = container["Config"], container["HostConfig"]
    settings = {key for key, value in host.items() if value and value != DEFAULTS.get(key)}
    networks = (container["NetworkSettings"].get("Networks") or {}).values()
    aliases = {name for each in networks for name in each.get("Aliases") or ()}
    labels = (x for x in config.get("Labels") or () if not x.startswith(("org.", "com.vmware.")))
    return (
        settings <= DESCRIBED
        and len(networks) == 1
        and aliases <= {config.get("Hostname"), container.get("Id", "")[:12]}
        and not any(each.get("IPAMConfig") for each in networks)
        and not (any(labels) or config.keys() & {"Healthcheck", "StopSignal", "StopTimeout"})
        and all(map(PUBLIC.match, config.get("Env") or ()))
        and "password" not in str(container["Args"]).lower()
    )


def run_arguments(text: str) -> list[str]:
    service = yaml.safe_load(text)["services"][SERVICE]
    words = []
    for key, option in RUN_OPTIONS.items():
        values = service.get(key) or []
        for value in values if isinstance(values, list) else [values]:
            words += [option, str(value)]
    return [*words, service["image"], *map(str, service.get("command") or ())]
