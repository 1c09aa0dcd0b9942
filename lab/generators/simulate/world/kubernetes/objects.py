"""The objects of an API server, with versions, preconditions, selectors and patches."""

import json
import re
from datetime import UTC, datetime

import msgspec

from etcdpilot.kube.api_types import KubeConflict, KubeNotFound

SERVER = "https://192.0.2.1:6443"
NAMESPACE = "etcd"
REQUIREMENT = re.compile(r"(!?)([^=!,]+)(?:(!?)==?([^,]*))?")


def copied(document):
    return msgspec.json.decode(json.dumps(document))


def moment(seconds):
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%SZ}"


def name_of(document):
    return document["metadata"]["name"]


def labels_of(document):
    return document["metadata"].get("labels") or {}


def has_labels(document, labels):
    return labels.items() <= labels_of(document).items()


def is_ending(document):
    return "deletionTimestamp" in document["metadata"]


def selects(selector, value_of):
    """`value_of` gives None for a key that the object lacks."""
    for absent, key, unequal, value in (x.groups() for x in REQUIREMENT.finditer(selector)):
        holds = value_of(key) is not None if value is None else value_of(key) == value
        if holds == bool(absent or unequal):
            return False
    return True


def field_of(document, path):
    for key in path.split("."):
        document = document.get(key) if isinstance(document, dict) else None
    return document


def merged(document, change, applied_before=None):
    """A merge patch. What only `applied_before` has is removed, as by a server-side apply."""
    if not isinstance(change, dict):
        return change
    before = applied_before if isinstance(applied_before, dict) else {}
    result = dict(document) if isinstance(document, dict) else {}
    for key in before.keys() - change.keys():
        left = merged(result.pop(key, None), {}, before[key])
        if left and isinstance(before[key], dict):
            result[key] = left
    for key, value in change.items():
        if value is None:
            result.pop(key, None)
        else:
            result[key] = merged(result.get(key), value, before.get(key))
    return result


class Objects:
    """By kind, namespace and name."""

    def __init__(self, world):
        self.world, self.stored, self.applied = world, {}, {}

    def get(self, kind, name, namespace=NAMESPACE):
        return self.stored.get((kind, namespace, name))

    def all(self, kind):
        return [each for key, each in self.stored.items() if key[0] == kind]

    def require(self, kind, namespace, name, expected):
        """`expected`: metadata, whose `uid` and `resourceVersion` are preconditions."""
        if (found := self.get(kind, name, namespace)) is None:
            raise KubeNotFound(SERVER, f"There is no {kind.lower()}/{name}.")
        for key in ("uid", "resourceVersion"):
            if expected.get(key) not in (None, "", found["metadata"][key]):
                raise KubeConflict(SERVER, f"{kind.lower()}/{name} has another {key}.")
        return found

    def create(self, document):
        if key_of(document) in self.stored:
            raise KubeConflict(SERVER, f"{document['kind'].lower()}/{name_of(document)} exists.")
        new = {
            "uid": f"uid-{self.world.number()}",
            "creationTimestamp": moment(self.world.now),
            "generation": 1,
        }
        return self.put(document | {"metadata": document["metadata"] | new, "status": {}})

    def replace(self, document):
        before = self.require(*key_of(document), document["metadata"])
        about = before["metadata"]
        kept = ("uid", "creationTimestamp", "deletionTimestamp", "resourceVersion")
        generation = about["generation"] + (document.get("spec") != before.get("spec"))
        own = {key: about[key] for key in kept if key in about} | {"generation": generation}
        after = document | {"metadata": document["metadata"] | own, "status": before["status"]}
        return before if after == before else self.put(after)

    def apply(self, document):
        key = key_of(document)
        if key in self.stored:
            after = merged(self.stored[key], document, self.applied.get(key))
            if "selector" in document.get("spec", {}):  # it is replaced as a whole
                after["spec"]["selector"] = document["spec"]["selector"]
            written = self.replace(after)
        else:
            written = self.create(document)
        self.applied[key] = copied(document)
        return written

    def put(self, document):
        document = copied(document)
        document["metadata"]["resourceVersion"] = str(self.world.number())
        self.stored[key_of(document)] = document
        return document

    def remove(self, document):
        """With what it owns, except pods, which take their time."""
        self.stored.pop(key_of(document))
        self.applied.pop(key_of(document), None)
        for each in list(self.stored.values()):
            if owner_of(each) == document["metadata"]["uid"] and each["kind"] != "Pod":
                self.remove(each)


def key_of(document):
    return document["kind"], document["metadata"].get("namespace", ""), name_of(document)


def owner_of(document):
    return next((each["uid"] for each in document["metadata"].get("ownerReferences", ())), "")
