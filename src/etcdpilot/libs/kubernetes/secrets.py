"""Shows the keys of a Secret and the lengths of their values, but never the values."""

import base64
import binascii
from copy import replace

from etcdpilot.libs.kubernetes.stored import KubernetesObject

HELD = ("data", "stringData")
SHOWN = ("apiVersion", "kind", "metadata", "type", "immutable")
# `kubectl apply` leaves the whole Secret here once more.
APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
HIDDEN = "hidden"


def is_secret(found: KubernetesObject) -> bool:
    return found.kind == "Secret" and found.api_version == "v1"


def without_secrets(found: KubernetesObject) -> KubernetesObject:
    """The object, without the values if it is a Secret."""
    if not is_secret(found) or found.body is None:
        return found
    body = {name: found.body[name] for name in SHOWN if name in found.body}
    for name in HELD:
        held = found.body.get(name)
        if isinstance(held, dict):
            body[name] = {
                key: _length(value, encoded=name == "data") for key, value in held.items()
            }
    body["metadata"] = _metadata(body.get("metadata"))
    return replace(found, body=body)


def _metadata(metadata: object) -> object:
    """The metadata. The annotation that contains a copy of the Secret is hidden."""
    if not isinstance(metadata, dict):
        return HIDDEN
    annotations = metadata.get("annotations")
    known = {name: value for name, value in metadata.items() if not name.startswith("#")}
    if isinstance(annotations, dict) and APPLIED in annotations:
        known["annotations"] = annotations | {APPLIED: HIDDEN}
    return known


def _length(value: object, *, encoded: bool) -> str:
    if not isinstance(value, str):
        return HIDDEN
    try:
        length = len(base64.b64decode(value, validate=True)) if encoded else len(value.encode())
    except binascii.Error, ValueError:
        return HIDDEN
    return f"{HIDDEN}, {length} bytes"
