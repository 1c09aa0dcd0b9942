"""The options with which the manifest of a static pod starts etcd."""

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.managers import EtcdManifest
from etcdpilot.rendering.process_options import flag_options

IMAGE = re.compile(r"""\bimage"?:\s*["']?\S*etcd\S*?:v?(3\.\d+\.\d+)""")


def parse_manifest(path: str, text: str) -> EtcdManifest:
    """Raise ValueError unless it is a pod that starts etcd."""
    document = parse_yaml(text)
    options = options_in(document, with_host_paths=True)
    if not options.keys() & {"advertise-client-urls", "listen-client-urls"}:
        raise ValueError("it does not start etcd")
    metadata = document.get("metadata")
    name = metadata.get("name", "") if isinstance(metadata, dict) else ""
    image = document["spec"]["containers"][0].get("image", "")
    return EtcdManifest(path, str(name), str(image), tuple(options.items()))


def manifest_options(text: str, *, with_host_paths: bool = False) -> dict[str, str]:
    """ValueError if it describes no pod. After a restore, the data directory is often mounted from
    another path of the host."""
    return options_in(parse_yaml(text), with_host_paths=with_host_paths)


def parse_yaml(text: str) -> Any:
    import yaml  # few machines have such a file

    from etcdpilot.libs.yaml_text import read_document

    try:
        return read_document(text)
    except yaml.YAMLError as error:
        raise ValueError("it is not the manifest of a pod") from error


def options_in(document: Any, *, with_host_paths: bool) -> dict[str, str]:
    try:
        pod = document["spec"]
        container = pod["containers"][0]
        words = (*container["command"], *container.get("args", ()))
        mounts = mounts_in(pod) if with_host_paths else {}
    except (LookupError, TypeError) as error:
        raise ValueError("it is not the manifest of a pod") from error
    options = flag_options(tuple(map(str, words[1:])))
    return {name: on_host(value, mounts) for name, value in options.items()}


def mounts_in(pod: Any) -> dict[str, str]:
    volumes = {x["name"]: x["hostPath"]["path"] for x in pod.get("volumes", ()) if "hostPath" in x}
    return {
        str(each["mountPath"]).rstrip("/"): str(volumes[each["name"]]).rstrip("/")
        for each in pod["containers"][0].get("volumeMounts", ())
        if each["name"] in volumes
    }


def host_mounts(text: str) -> dict[str, str]:
    """Return the paths of the host by those of the container, for a valid manifest."""
    return mounts_in(parse_yaml(text)["spec"])


def with_host_mount(text: str, source: str, target: str) -> str:
    """Point kubeadm's volume etcd-data elsewhere. Leave a manifest of another form unchanged."""
    mounts = parse_yaml(text)["spec"]["containers"][0].get("volumeMounts", ())
    inner = next((str(x["mountPath"]).rstrip("/") for x in mounts if x["name"] == "etcd-data"), "")
    edited = text
    if outer := host_mounts(text).get(inner):
        for key, old, new in (("mountPath", inner, target), ("path", outer, source)):
            edited = edited.replace(f" {key}: {old}\n", f" {key}: {new}\n")
    with suppress(ValueError):
        if host_mounts(edited).get(target) == source:
            return edited
    return text


def image_release(text: str) -> Version | None:
    """From a tag such as `3.5.21-0`; None for any other."""
    found = IMAGE.search(text)
    return Version.parse(found[1]) if found else None


def on_host(value: str, mounts: Mapping[str, str]) -> str:
    inside = max((x for x in mounts if x and f"{value}/".startswith(f"{x}/")), key=len, default="")
    return mounts[inside] + value.removeprefix(inside) if inside else value
