"""The options with which the manifest of a static pod starts etcd."""

import re
from collections.abc import Mapping

from etcdpilot.model.etcd.versions import Version
from etcdpilot.rendering.process_options import flag_options

IMAGE = re.compile(r"""\bimage"?:\s*["']?\S*etcd\S*?:v?(3\.\d+\.\d+)""")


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


def image_release(text: str) -> Version | None:
    """From a tag such as `3.5.21-0`; None for any other."""
    found = IMAGE.search(text)
    return Version.parse(found[1]) if found else None


def on_host(value: str, mounts: Mapping[str, str]) -> str:
    inside = max((x for x in mounts if x and f"{value}/".startswith(f"{x}/")), key=len, default="")
    return mounts[inside] + value.removeprefix(inside) if inside else value
