"""Makes a cluster file from the spec of an `EtcdCluster`.

Whoever may edit one namespace writes such a spec, but the operator and the administrator's laptop
read it, and they may do much more. So only listed keys are accepted: none that names a file, a
command, a login or another namespace. A new key of the cluster file is refused until it is listed.
"""

import ipaddress
import re
from collections.abc import Iterator, Mapping
from copy import deepcopy
from difflib import get_close_matches
from typing import Any
from urllib.parse import urlsplit

import yaml

from etcdpilot.clusterfile.file_problems import Path, path_text
from etcdpilot.model.errors import Problem, SpecError
from etcdpilot.model.etcd.releases import NEWEST
from etcdpilot.model.spec.resources import MOST_MEMBERS, ResourceName

Keys = Mapping[str, "Keys | None"]  # None: the cluster file's own checks decide on the value


def keys(plain: str, **sections: Keys) -> Keys:
    hyphened = {name.replace("_", "-"): each for name, each in sections.items()}
    return {**dict.fromkeys(plain.split()), **hyphened}


ALLOWED = keys(
    "members token",
    member_list=keys("name zone options extra-names"),
    etcd=keys("version options watch-after-change"),
    hosts=keys(
        "kind",
        kubernetes=keys(
            "image tools-image pull-policy pull-secrets resources storage node-selector "
            "tolerations one-per-node priority-class labels annotations run-as cluster-domain"
        ),
    ),
    tls=keys(
        "mode profile certificates secrets authorities clients-may-be-peers authority-name key "
        "authority-key lifetime subject extra-names"
    ),
    backup=keys(
        "store endpoint region secret schedule keep stream recovery-key encrypt-to local-key "
        "signed-by",
        copy=keys("store endpoint region secret"),
    ),
    start=keys("from secret"),
    upkeep=keys("automatic windows changes-per-day repair-after"),
    auth=keys("enabled roles", users=keys("name roles login")),
    consumers=keys("program name etcd-user secret workloads"),
)
START_NAME = r"([a-z0-9][\w.-]*:pvc/|\w[\w.-]*/)?\w[\w.-]*"  # a backup or a claim, never a path
START_MOMENT = r"--revision [1-9][0-9]{0,18}|--at latest"  # as `restore` offers them
HEAD = "# Made from {}. Changes of this file are lost.\n"


def file_text(resource: Mapping[str, Any], name: ResourceName, tools_image: str) -> str:
    """SpecError with all keys that a spec may not have."""
    spec = deepcopy(resource.get("spec") or {})
    found = [*unlisted(spec, ALLOWED, ()), *other_problems(spec)]
    if found:
        raise invalid(name, [(path_text(path), what) for path, what in found])
    spec.pop("start", None)  # only the operator reads it
    members = spec.pop("member-list", None) or spec.pop("members")
    if section(spec, "tls").get("mode") is False:  # how kubectl reads `off`
        spec["tls"]["mode"] = "off"
    given = section(section(spec, "hosts"), "kubernetes")
    own = {
        "namespace": name.namespace,
        "context": name.context,
        "tools-image": given.get("tools-image") or tools_image,
        "resource": revision_of(resource),
    }
    pods = given | {key: value for key, value in own.items() if value}
    hosts = {"kind": "kubernetes", "kubernetes": pods}
    document = {"name": name.name, **spec, "hosts": hosts, "members": members}
    return HEAD.format(name.as_file) + yaml.safe_dump(document, sort_keys=False)


def revision_of(resource: Mapping[str, Any]) -> str:
    """Different for each spec that a resource with this name has had."""
    return f"{resource['metadata']['uid']}.{resource['metadata']['generation']}"


def invalid(name: ResourceName, found: list[tuple[str, str]]) -> SpecError:
    """`found`: paths in the spec, and what is wrong there."""
    problems = tuple(
        Problem(name.as_file, 0, 0, f"spec.{path}".removesuffix("."), what) for path, what in found
    )
    many = "one problem" if len(problems) == 1 else f"{len(problems)} problems"
    return SpecError(f"The spec of {name.as_file} has {many}.", problems=problems)


def section(parent: Mapping[str, Any], key: str) -> dict[str, Any]:
    found = parent.get(key)
    return found if isinstance(found, dict) else {}


def unlisted(value: Any, allowed: Keys, path: Path) -> Iterator[tuple[Path, str]]:
    if isinstance(value, list) and path and path[-1] in ("member-list", "users", "consumers"):
        for place, item in enumerate(value):
            yield from unlisted(item, allowed, (*path, place))
    elif not isinstance(value, dict):
        yield path, "must be a mapping of keys"
    else:
        for key, inner in value.items():
            if key not in allowed:
                close = get_close_matches(key, allowed, 1, 0.8)
                instead = f"write {close[0]}" if close else f"keys here: {', '.join(allowed)}"
                yield (*path, key), f"is not allowed in an EtcdCluster; {instead}"
            elif (below := allowed[key]) is not None and inner is not None:
                yield from unlisted(inner, below, (*path, key))


def other_problems(spec: Mapping[str, Any]) -> Iterator[tuple[Path, str]]:
    count, listed = spec.get("members"), spec.get("member-list")
    if (count is None) == (not listed):
        yield ("members",), "write either a number here, such as 3, or member-list"
    elif listed and (not isinstance(listed, list) or len(listed) > MOST_MEMBERS):
        yield ("member-list",), f"must be a list of at most {MOST_MEMBERS} members"
    elif not listed and not (type(count) is int and 1 <= count <= MOST_MEMBERS):
        yield ("members",), f"must be a number from 1 to {MOST_MEMBERS}"
    if not section(spec, "etcd").get("version"):
        yield ("etcd", "version"), f"is missing; write a release, such as {max(NEWEST)}"
    if section(spec, "hosts").get("kind", "kubernetes") != "kubernetes":
        yield ("hosts", "kind"), "can only be kubernetes; remove it"
    for key, value in section(spec, "start").items():
        forms = f"{START_NAME}|{START_MOMENT}" if key == "from" else START_NAME
        if not isinstance(value, str) or not re.fullmatch(forms, value):
            yield ("start", key), "must be one name"
    if spec.get("backup") is not None:
        yield from store_problems(section(spec, "backup"), ("backup",))
    if isinstance(copy := section(spec, "backup").get("copy"), dict):
        yield from store_problems(copy, ("backup", "copy"))


def store_problems(backup: Mapping[str, Any], path: Path) -> Iterator[tuple[Path, str]]:
    """Without a Secret, the library would look for the credentials of the operator's pod."""
    store = str(backup.get("store", ""))
    if not store.startswith("s3://") or "?" in store:
        yield (*path, "store"), "must be s3://bucket/prefix; the operator keeps no files"
    if not backup.get("secret"):
        yield (*path, "secret"), "is missing; name the Secret with the credentials of the store"
    if is_on_own_machine(str(backup.get("endpoint") or "")):
        yield (*path, "endpoint"), "must not be a loopback or link-local address"


def is_on_own_machine(url: str) -> bool:
    """By its text alone. Only a network policy can limit where a name leads."""
    try:
        host = (urlsplit(url).hostname or "").rstrip(".")
        if host.rpartition(".")[2] == "localhost":
            return True
        address = ipaddress.ip_address(host)
    except ValueError:
        return False
    address = getattr(address, "ipv4_mapped", None) or address
    return address.is_loopback or address.is_link_local or address.is_unspecified
