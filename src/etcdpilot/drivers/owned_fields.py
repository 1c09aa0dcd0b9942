"""Compares the fields that we write with an object in Kubernetes, and writes them back.

Only our fields count. What Kubernetes fills in, or another controller adds, is no difference.
"""

import hashlib
import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any

from msgspec import Struct

from etcdpilot.kube.api_client import KubeApi, address_of
from etcdpilot.kube.api_types import KubeObject, KubeRejected
from etcdpilot.kube.objects import annotations_of, selector_text
from etcdpilot.model.spec.pod_spec import VOTER_LABEL, amount
from etcdpilot.model.state.edited_objects import WRITTEN_ANNOTATION

Path = tuple[str, ...]
# A member gets this label when it begins to vote, without a new template.
SET_LATER = ("spec", "template", "metadata", "labels", VOTER_LABEL)
# An edit can fill these with keys that exclude ours, such as `exec` beside `httpGet`.
INDIVISIBLE = ("selector", "readinessProbe", "updateStrategy", "env", "volumes")
LONGEST_VALUE = 70


class OwnedField(Struct, frozen=True):
    path: Path
    wanted: object
    live: object  # None if it is missing

    @property
    def phrase(self) -> str:
        name = ".".join(self.path)
        if self.live is None:
            return f"{name} is missing"
        if self.path[-1] == "selector":
            return f"{name} is {labels_text(self.live)}"
        live, wanted = (json.dumps(each) for each in (self.live, self.wanted))
        if len(live) > LONGEST_VALUE:
            return f"{name} differs"
        return f"{name} is {live}" + (f", not {wanted}" if len(wanted) <= LONGEST_VALUE else "")


def labels_text(selector: Any) -> str:
    """Format the selector of a budget, or that of a Service, which has only labels."""
    has_parts = "matchLabels" in selector or "matchExpressions" in selector
    return selector_text(selector if has_parts else {"matchLabels": selector}) or "empty"


def owned_fields(wanted: Any, live: Any, path: Path = ()) -> Iterator[OwnedField]:
    """Yield each of our fields. A live value with the same meaning is given as the wanted one."""
    if path == SET_LATER or wanted in ({}, []):
        return
    if path[-1:] == ("selector",):  # a further label selects other pods
        yield OwnedField(path, wanted, live)
    elif isinstance(wanted, dict) and isinstance(live, dict):
        for key, value in wanted.items():
            yield from owned_fields(value, live.get(key), (*path, key))
    elif has_named_items(wanted) and isinstance(live, list):
        by_key = {key_of(each): each for each in live}
        for each in wanted:
            yield from owned_fields(each, by_key.get(key_of(each)), (*path, key_of(each)))
    else:
        yield OwnedField(path, wanted, wanted if means_same(wanted, live, path) else live)


def has_named_items(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(x, dict) and "name" in x for x in value)


def key_of(item: KubeObject) -> str:
    return str(item.get("mountPath") or item.get("name"))  # a volume can be mounted twice


def means_same(wanted: Any, live: Any, path: Path) -> bool:
    if isinstance(wanted, list) and isinstance(wanted[0], dict):  # such as tolerations
        return all(any(not differences(x, each) for each in live or ()) for x in wanted)
    if "resources" in path:  # Kubernetes stores 1024Mi as 1Gi
        with suppress(ValueError):
            return round(amount(str(wanted)), 3) == round(amount(str(live)), 3)
    return bool(wanted == live)


def differences(wanted: KubeObject, live: KubeObject) -> list[OwnedField]:
    return [each for each in owned_fields(wanted, live) if each.live != each.wanted]


def compared_part(document: KubeObject) -> KubeObject:
    return {"metadata": {"labels": document["metadata"]["labels"]}, "spec": document["spec"]}


def version_of(document: KubeObject) -> str:
    """Return a digest that changes with each edit that may be drift, but not with the status."""
    parts = (compared_part(document), annotations_of(document).get(WRITTEN_ANNOTATION))
    return hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()[:16]


def digest_of(fields: Iterable[OwnedField]) -> str:
    values = sorted((each.path, each.live) for each in fields)
    return hashlib.sha256(json.dumps(values, sort_keys=True).encode()).hexdigest()[:16]


def note_for(wanted: KubeObject, stored: KubeObject) -> str:
    """Return the digest of all our fields, and one for each that was not stored as we sent it."""
    fields = list(owned_fields(compared_part(wanted), stored))
    changed = (digest_of([each]) for each in fields if each.live != each.wanted)
    return " ".join((digest_of(fields), *changed))


def is_marked(live: KubeObject) -> bool:
    """Tell whether a release that compares these fields has written the object."""
    return WRITTEN_ANNOTATION in annotations_of(live)


def edits_of(wanted: KubeObject, live: KubeObject) -> list[OwnedField]:
    """Return our fields that differ, unless they are as they were stored when we wrote them."""
    noted = annotations_of(live).get(WRITTEN_ANNOTATION, "").split()
    fields = list(owned_fields(compared_part(wanted), live))
    if digest_of(fields) in noted:
        return []
    return [x for x in fields if x.live != x.wanted and digest_of([x]) not in noted]


async def write_owned(api: KubeApi, wanted: KubeObject, version: str = "") -> KubeObject:
    """Apply the object, and note on it what was stored. `version` is a precondition.

    An admission webhook may change our fields at each write, as one for a registry mirror does.
    If that counted as drift, the members would restart forever.
    """
    expected = note_for(wanted, wanted)
    about = wanted["metadata"] | {"annotations": {WRITTEN_ANNOTATION: expected}}
    only_if = {"resourceVersion": version} if version else {}
    try:
        written = await api.apply(wanted | {"metadata": about | only_if})
    except KubeRejected:
        if not await remove_conflicting_edits(api, wanted):
            raise
        written = await api.apply(wanted | {"metadata": about})
    if (stored := note_for(wanted, written)) != expected:
        note = {"metadata": {"annotations": {WRITTEN_ANNOTATION: stored}}}
        written = await api.patch(*address_of(wanted), note)
    return written


async def remove_conflicting_edits(api: KubeApi, wanted: KubeObject) -> bool:
    """Tell whether there were edits. A server-side apply only adds our fields to those of the
    editor. That can be invalid, as two ports with one name are."""
    live = await api.get(*address_of(wanted))
    if live is None or not differences(wanted["spec"], live["spec"]):
        return False
    spec = restored(wanted["spec"], live["spec"])
    spec.pop("maxUnavailable", None)  # of a budget; it excludes our `minAvailable`
    only_if = {"resourceVersion": live["metadata"]["resourceVersion"]}
    change = {"metadata": only_if, "spec": merge_patch(live["spec"], spec)}
    await api.patch(*address_of(wanted), change)
    return True


def restored(wanted: Any, live: Any, name: str = "") -> Any:
    """Return the live value with our fields put back. `name`: its key, or that of its list."""
    if not differences({name: wanted}, {name: live}):
        return live
    if has_named_items(wanted) and isinstance(live, list):
        items = {key_of(each): each for each in live}
        for each in wanted:
            items[key_of(each)] = restored(each, items.get(key_of(each)), name)
        return list(items.values())
    if isinstance(wanted, dict) and isinstance(live, dict) and name not in INDIVISIBLE:
        return live | {key: restored(value, live.get(key), key) for key, value in wanted.items()}
    return wanted


def merge_patch(before: Any, after: Any) -> Any:
    if not (isinstance(before, dict) and isinstance(after, dict)):
        return after
    changed = (key for key in {*before, *after} if before.get(key) != after.get(key))
    return {key: merge_patch(before.get(key), after.get(key)) for key in changed}
