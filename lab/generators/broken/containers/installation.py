"""Describes sound containers, and writes them as a Compose file or as `docker run`."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from dataclasses import dataclass, field

from lab.hosts.installations.container_images import image_name

APP, ADDRESS, NETWORK = "/srv/app", "10.77.0.11", "backend"
LAYOUTS = ("compose", "run")
STYLES = ("flags", "list", "map", "bitnami")  # how the options are written
COMPOSE = "docker compose --env-file prod.env"
RUN_OPTIONS = {"restart": "--restart", "user": "-u", "mem_limit": "-m", "network_mode": "--network"}


@dataclass(frozen=True)
class Design:
    layout: str
    style: str
    size: int
    release: str
    storage: str  # "named" or "directory"
    user: str
    restart: str
    names_containers: bool
    over_ssh: bool  # how etcdpilot gets there

    def __str__(self) -> str:
        return f"{self.layout} {self.style} x{self.size} {self.release} {self.storage}"

    @property
    def is_bitnami(self) -> bool:
        return self.style == "bitnami"


@dataclass
class Service:
    design: Design
    name: str
    port: int  # of the host
    image: str
    options: dict[str, str]
    keys: dict[str, str]  # further ones, as Compose calls them
    source: str  # of its volume
    target: str
    inner_port: int = 2379
    variables: dict[str, str] = field(default_factory=dict)  # besides its options
    health_check: str = ""
    assignment: str = "{}={}"
    before: list[str] = field(default_factory=list)  # scripts, while it has no container
    after: list[str] = field(default_factory=list)

    @property
    def client_url(self) -> str:
        return f"http://{ADDRESS}:{self.port}"

    @property
    def release(self) -> str:
        return self.image.rpartition(":")[2].lstrip("v")

    @property
    def container(self) -> str:
        usual = self.name if self.design.layout == "run" else f"app-{self.name}-1"
        return self.keys.get("container_name", usual)

    @property
    def volume_on_host(self) -> str:
        if self.design.storage == "directory":
            return f"{APP}/volumes/{self.source}"
        project = "app_" if self.design.layout == "compose" else ""
        return f"/var/lib/containerd/docker/volumes/{project}{self.source}/_data"

    @property
    def data_on_host(self) -> str:
        return self.volume_on_host + ("/data" if self.design.is_bitnami else "")

    def mount(self, folder: str) -> str:
        prefix = f"{folder}/" if self.design.storage == "directory" else ""
        return f"{prefix}{self.source}:{self.target}" if self.source else self.target

    @property
    def environment(self) -> dict[str, str]:
        options = {} if self.design.style == "flags" else self.options
        return {variable(name): value for name, value in options.items()} | self.variables

    @property
    def command(self) -> list[str]:
        options = self.options if self.design.style == "flags" else {}
        flags = (f"--{name}={value}" for name, value in options.items())
        return [] if self.design.is_bitnami else ["etcd", *flags]


def variable(option: str) -> str:
    return "ETCD_" + option.upper().replace("-", "_")


def sound_services(design: Design) -> list[Service]:
    names = ["etcd"] if design.size == 1 else ["etcd1", "etcd2", "etcd3"]
    return [sound_service(design, name, names) for name in names]


def sound_service(design: Design, name: str, names: list[str]) -> Service:
    options = {
        "listen-client-urls": "http://0.0.0.0:2379",
        "advertise-client-urls": f"http://{name}:2379",
    }
    if design.size > 1:
        options |= {
            "name": name,
            "listen-peer-urls": "http://0.0.0.0:2380",
            "initial-advertise-peer-urls": f"http://{name}:2380",
            "initial-cluster": ",".join(f"{each}=http://{each}:2380" for each in names),
        }
    keys = {"restart": design.restart}
    if design.layout == "run":
        keys["network_mode"] = NETWORK
    elif design.names_containers:
        keys["container_name"] = f"shop-{name}"
    image = image_name(design.release, is_bitnami=design.is_bitnami)
    port = 23791 + names.index(name)
    service = Service(design, name, port, image, options, keys, f"{name}-data", "/bitnami/etcd")
    if design.is_bitnami:
        service.variables["ALLOW_NONE_AUTHENTICATION"] = "yes"
    else:
        service.target = options["data-dir"] = "/store"
        keys |= {"user": design.user} if design.user else {}
    return service


def compose_file(services: list[Service]) -> str:
    lines = ["services:"]
    for service in services:
        lines += [f"  {service.name}:", *(f"    {line}" for line in service_lines(service))]
    named = [f"  {x.source}:" for x in services if x.source and x.design.storage == "named"]
    return "\n".join([*lines, *(["volumes:", *dict.fromkeys(named)] if named else [])]) + "\n"


def service_lines(service: Service) -> Iterator[str]:
    yield f"image: {service.image}"
    yield from (f'{key}: "{value}"' for key, value in service.keys.items())
    yield from ("ports:", f'  - "{service.port}:{service.inner_port}"')
    if service.target:  # without the variable of prod.env, it gets an empty directory
        yield from ("volumes:", "  - " + service.mount("${VOLUMES:-.}"))
    if service.environment:
        yield "environment:"
    for name, value in service.environment.items():
        item = service.assignment.format(name, value) if "ETCD_" in name else f"{name}={value}"
        item = item if value else name
        if service.design.style == "map":
            yield f'  {name}: "{value}"'
        else:
            yield f"  - {json.dumps(item) if ': ' in item else item}"
    if service.health_check:
        test = json.dumps(["CMD", *service.health_check.split()])
        yield from ("healthcheck:", f"  test: {test}", "  interval: 2s", "  retries: 1")
    if service.command:
        yield f"command: {' '.join(service.command)}"


def run_command(service: Service) -> str:
    words = ["--name", service.container, "-p", f"{service.port}:{service.inner_port}"]
    words += [word for key, value in service.keys.items() for word in (RUN_OPTIONS[key], value)]
    words += ["-v", service.mount(f"{APP}/volumes")] if service.target else []
    words += [word for each in service.environment.items() for word in ("-e", "=".join(each))]
    if service.health_check:
        words += [
            "--health-cmd",
            service.health_check,
            "--health-interval=2s",
            "--health-retries=1",
        ]
    return shlex.join(["docker", "run", "-d", *words, service.image, *service.command])
