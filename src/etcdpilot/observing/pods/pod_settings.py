"""How a pod starts etcd: its variables, its options, and the files that Secrets and ConfigMaps
give it. Nothing runs in the pod for that, because many images have no shell."""

import base64
import errno
import posixpath
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property

from msgspec import Struct

from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import CONFIG_MAP, SECRET, KubeFailed, KubeKind, KubeObject
from etcdpilot.kube.objects import items, name_of, part
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec import containers
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.observing.pods.pod_groups import etcd_container
from etcdpilot.rendering.process_options import (
    configured_options,
    environment_options,
    flag_options,
    with_present_names,
)

REFERENCE = re.compile(r"\$\(([\w.-]+)\)")
IN_SHELL = re.compile(r"\$\{(\w+)\}|\$(\w+)|\$\(hostname(?: -s)?\)")
STARTS_ETCD = re.compile(r"(?:^|[\s;&/])etcd[ \t]+(-.*)", re.MULTILINE)
OF_LOGIN = re.compile("ROOT_PASSWORD|ETCDCTL_(USER|CERT)|ETCD_CLIENT_CERT_AUTH")
OF_PASSWORD = re.compile(r"ETCD.*|ROOT_PASSWORD")


class StoredValue(Struct, frozen=True):
    """One key of a Secret or a ConfigMap."""

    kind: KubeKind
    name: str
    key: str

    def __str__(self) -> str:
        return f"{self.key} of the {self.kind.name} {self.name}"


class NamespaceValues:
    """Each object is fetched once, and only if it is needed. `refusals`: why some could not be."""

    def __init__(self, api: KubeApi, namespace: str) -> None:
        self.api, self.namespace = api, namespace
        self.refusals: list[KubeFailed] = []
        self._read: dict[tuple[KubeKind, str], Mapping[str, bytes] | None] = {}

    def content(self, kind: KubeKind, name: str) -> Mapping[str, bytes] | None:
        """Empty if there is no such object, and None if it cannot be read."""
        if (kind, name) not in self._read:
            try:
                found = self.api.blocking(self.api.get(kind, self.namespace, name))
                self._read[kind, name] = content_of(found or {})
            except KubeFailed as error:
                self.refusals.append(error)
                self._read[kind, name] = None
        return self._read[kind, name]

    def value(self, place: StoredValue) -> bytes | None:
        return (self.content(place.kind, place.name) or {}).get(place.key)


def content_of(document: KubeObject) -> dict[str, bytes]:
    is_secret = document.get("kind") == SECRET.name
    texts = {} if is_secret else part(document, "data")
    encoded = part(document, "data" if is_secret else "binaryData")
    return {key: text.encode() for key, text in texts.items()} | {
        key: base64.b64decode(text or "") for key, text in encoded.items()
    }


class PodSettings:
    """Of the container with etcd. It is also the `MachineAccess` to its mounted files."""

    is_remote = True
    login: HostArgument | None = None

    def __init__(self, pod: KubeObject, values: NamespaceValues) -> None:
        self.pod, self.values, self.name = pod, values, name_of(pod)
        self.container = etcd_container(pod) or {}
        self.origins: dict[str, StoredValue] = {}  # of variables

    @cached_property
    def variables(self) -> dict[str, str]:
        """Secrets are read only for variables that concern etcd."""
        found = {"HOSTNAME": self.pod["spec"].get("hostname") or self.name}
        for source in items(self.container, "envFrom"):
            kind, name = referenced(source, "Ref")
            for key, value in (self.values.content(kind, name) or {}).items():
                variable = source.get("prefix", "") + key
                found[variable] = value.decode(errors="replace")
                self.origins[variable] = StoredValue(kind, name, key)
        for each in items(self.container, "env"):
            variable, source = each["name"], part(each, "valueFrom")
            self.origins.pop(variable, None)
            if not source:
                found[variable] = expanded(each.get("value") or "", found)
            elif (text := self._from(variable, source)) is not None:
                found[variable] = text
        return found

    def _from(self, variable: str, source: KubeObject) -> str | None:
        if path := part(source, "fieldRef").get("fieldPath"):
            *steps, last = re.findall(r"\['([^']*)'\]|([^.\[]+)", path)
            value = part(self.pod, *map("".join, steps)).get("".join(last))
            return None if value is None else str(value)
        kind, name = referenced(source, "KeyRef")
        if not name or (kind is SECRET and not OF_PASSWORD.fullmatch(variable)):
            return None
        key = (part(source, "secretKeyRef") or part(source, "configMapKeyRef"))["key"]
        self.origins[variable] = StoredValue(kind, name, key)
        content = self.values.value(self.origins[variable])
        return None if content is None else content.decode(errors="replace")

    @property
    def lacking(self) -> tuple[str, ...]:
        """Name the keys that are gone, and without which the kubelet creates no container."""
        gone = []
        for each in (x for x in items(self.container, "env") if x["name"] not in self.variables):
            place = self.origins.get(each["name"])
            is_optional = any(x.get("optional") for x in part(each, "valueFrom").values())
            if (
                place
                and not is_optional
                and self.values.content(place.kind, place.name) is not None
            ):
                gone.append(str(place))
        return tuple(gone)

    @property
    def has_login(self) -> bool:
        """Tell whether it is given a password or a certificate, also one that cannot be read."""
        names = {name for name, value in self.variables.items() if value} | self.origins.keys()
        return bool(self.values.refusals) or any(map(OF_LOGIN.search, names))

    @property
    def is_bitnami(self) -> bool:
        return bool(containers.BITNAMI_SIGNS & self.variables.keys())

    @cached_property
    def options(self) -> dict[str, str]:
        """Without those whose values only the running script knows, and without passwords."""
        given = environment_options(self.variables) | self._flags()
        usual = containers.CONFIG_FILES if self.is_bitnami else ()
        for path in filter(None, (given.get("config-file"), *usual)):
            with suppress(OSError):
                configured = configured_options(self.read(path).decode(errors="replace"))
                given = (given if self.is_bitnami else {}) | configured
                break
        if self.is_bitnami:
            given.setdefault("data-dir", containers.BITNAMI_DATA)
        known = {k: x for k, x in given.items() if "$" not in x and "password" not in k}
        return with_present_names(known)

    def _flags(self) -> dict[str, str]:
        given = [*(self.container.get("command") or ()), *(self.container.get("args") or ())]
        words = [expanded(each, self.variables) for each in given]
        if not words or not re.search(r"(^|/)(ba|a|da)?sh$", words[0]):
            return flag_options(tuple(words))
        script = "\n".join(words[1:])
        with suppress(OSError):
            script = self.read(words[-1]).decode(errors="replace")
        return script_flags(script, self.variables)

    def mount_of(self, path: str) -> tuple[KubeObject, str]:
        """The volume that has this path, and the path within it. Empty if it is in the image."""
        mounts = items(self.container, "volumeMounts")
        for mount in sorted(mounts, key=lambda each: -len(each["mountPath"])):
            top = mount["mountPath"].rstrip("/")
            if f"{path}/".startswith(f"{top}/"):
                volumes = items(self.pod, "spec", "volumes")
                volume = next((x for x in volumes if x["name"] == mount["name"]), {"unknown": 1})
                return volume, f"{mount.get('subPath', '')}{path[len(top) :]}".strip("/")
        return {}, ""

    def place_of(self, path: str) -> StoredValue | None:
        volume, inner = self.mount_of(posixpath.normpath(path))
        for kind, name, keys in sources_of(volume):
            if keys is None and inner in (self.values.content(kind, name) or ()):
                return StoredValue(kind, name, inner)
            if keys and inner in keys:
                return StoredValue(kind, name, keys[inner])
        return None

    def read(self, path: str) -> bytes:
        place = self.place_of(path) if path.startswith("/") else None
        if place and (content := self.values.value(place)) is not None:
            return content
        sources = list(sources_of(self.mount_of(path)[0]))
        if any(self.values.content(kind, name) is None for kind, name, _ in sources):
            raise PermissionError(errno.EACCES, "Its Secret cannot be read")
        if sources:
            raise FileNotFoundError(errno.ENOENT, "It is not in the Secret")
        raise OSError(errno.ENOTSUP, "It is in no Secret of the pod")

    def names(self, folder: str) -> frozenset[str]:
        volume, inner = self.mount_of(folder.rstrip("/"))
        paths = (
            path
            for kind, name, keys in sources_of(volume)
            for path in keys or self.values.content(kind, name) or ()
        )
        return frozenset(posixpath.basename(x) for x in paths if posixpath.dirname(x) == inner)

    def expect(self, paths: Iterable[str]) -> None:
        """Objects are fetched as a whole."""

    def unit_files(self) -> Iterable[str]:
        return ()

    def links(self, folder: str) -> dict[str, str]:
        return {}

    def processes(self) -> dict[int, bool]:
        return {}

    def ask(self, doing: str, script: str, *arguments: str) -> bytes:
        raise HostFailed(self.name, f"etcdpilot runs no scripts in the pod {self.name}.")

    async def run(
        self, doing: str, script: str, *arguments: str, stdin: bytes = b"", seconds: float = 0
    ) -> bytes:
        return self.ask(doing, script, *arguments)


def referenced(source: KubeObject, ending: str) -> tuple[KubeKind, str]:
    if secret := part(source, f"secret{ending}"):
        return SECRET, secret.get("name", "")
    return CONFIG_MAP, part(source, f"configMap{ending}").get("name", "")


def sources_of(volume: KubeObject) -> Iterator[tuple[KubeKind, str, dict[str, str] | None]]:
    """The objects in a volume, each with its keys by their paths. None: all, under their names."""
    for source in (volume, *items(volume, "projected", "sources")):
        for kind, own in (
            (SECRET, part(source, "secret")),
            (CONFIG_MAP, part(source, "configMap")),
        ):
            if own:
                keys = {each["path"]: each["key"] for each in items(own, "items")}
                yield kind, own.get("secretName") or own["name"], keys or None


def expanded(text: str, variables: Mapping[str, str]) -> str:
    """As the kubelet does it: an unknown $(NAME) stays."""
    return REFERENCE.sub(lambda found: variables.get(found[1], found[0]), text)


def script_flags(script: str, variables: Mapping[str, str]) -> dict[str, str]:
    """Of the last line that starts etcd. Those before it are for special cases, as a rule."""

    def value(found: re.Match[str]) -> str:
        name = found[1] or found[2] or "HOSTNAME"
        is_assigned = name != "HOSTNAME" and re.search(rf"\b{name}=", script)
        return found[0] if is_assigned else variables.get(name, found[0])

    lines = STARTS_ETCD.findall(re.sub(r"(?m)^[ \t]*#.*", "", script).replace("\\\n", " "))
    try:
        words = shlex.split(lines[-1], comments=True) if lines else []
    except ValueError:
        return {}
    return flag_options(tuple(IN_SHELL.sub(value, each) for each in words))
