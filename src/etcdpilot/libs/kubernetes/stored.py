r"""A value of the API server: `k8s\0` and an envelope around protobuf, or JSON or CBOR with an
apiVersion and a kind.

The envelope is runtime.Unknown: 1 the type (1 apiVersion, 2 kind), 2 the object, 3 its encoding, 4
its media type.
"""

from __future__ import annotations

import base64
import binascii
import json
from contextlib import suppress
from copy import replace
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.libs.kubernetes.cbor import SELF_DESCRIBED, from_cbor
from etcdpilot.libs.kubernetes.wire import Malformed, by_number, texts

if TYPE_CHECKING:
    from etcdpilot.libs.kubernetes.decode import Document

MAGIC = b"k8s\x00"
ENCRYPTED = b"k8s:enc:"

HELD = ("data", "stringData")
SHOWN = ("apiVersion", "kind", "metadata", "type", "immutable")
# `kubectl apply` leaves the whole Secret here once more.
APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
HIDDEN = "hidden"


class KubernetesObject(Struct, frozen=True):
    """`body` is the object as JSON, or None with `note` saying why it cannot be shown; `whole` is
    False if some fields are shown by number. `stored_as` is "protobuf", "json", "cbor" or
    "encrypted".
    """

    api_version: str
    kind: str
    name: str
    namespace: str
    body: Document | None
    stored_as: str
    whole: bool = True
    note: str = ""


def may_be_object(value: bytes) -> bool:
    """Tell quickly whether `read_stored` may find something."""
    return value.startswith((MAGIC, ENCRYPTED, SELF_DESCRIBED)) or b'"apiVersion"' in value


def read_stored(value: bytes) -> KubernetesObject | None:
    """None if the API server did not write the value."""
    if value.startswith(MAGIC):
        return _from_envelope(value[len(MAGIC) :])
    if value.startswith(ENCRYPTED):
        provider = ":".join(
            value[len(ENCRYPTED) : 200].decode("ascii", errors="replace").split(":")[:3]
        )
        note = f"encrypted at rest by the API server: {provider}"
        return KubernetesObject("", "", "", "", None, "encrypted", whole=False, note=note)
    if value.startswith(SELF_DESCRIBED):
        try:
            return _from_document(from_cbor(value), "cbor")
        except Malformed:
            return None  # other programs write CBOR too
    return _from_json(value) if value[:1] == b"{" else None


def _from_json(value: bytes) -> KubernetesObject | None:
    try:
        body = json.loads(value.decode("utf-8", errors="replace"))  # as Go does
    except ValueError, RecursionError:
        return None
    return _from_document(body, "json")


def _from_document(body: object, stored_as: str) -> KubernetesObject | None:
    if not isinstance(body, dict) or not all(
        isinstance(body.get(word), str) for word in ("apiVersion", "kind")
    ):
        return None
    return _object(body["apiVersion"], body["kind"], body, stored_as)


def _from_envelope(envelope: bytes) -> KubernetesObject:
    try:
        parts = texts(envelope)
        kind = texts(parts.get(1, b""))
    except Malformed as wrong:
        note = f"the envelope cannot be read: {wrong}"
        return KubernetesObject("", "", "", "", None, "protobuf", whole=False, note=note)
    words = [kind.get(number, b"").decode("utf-8", errors="replace") for number in (1, 2)]
    return _of_kind(words[0], words[1], parts.get(2, b""))


def _of_kind(api_version: str, kind: str, raw: bytes) -> KubernetesObject:
    if raw[:1] == b"{" and (held := _from_json(raw)) is not None:
        return held
    from etcdpilot.libs.kubernetes.decode import decode
    from etcdpilot.libs.kubernetes.field_schema import OBJECT_META, type_of

    known = type_of(api_version, kind)
    try:
        if known:
            return _object(api_version, kind, decode(known, raw), "protobuf")
        body = by_number(raw)
    except Malformed as wrong:
        return _object(api_version, kind, None, "protobuf", f"the object cannot be read: {wrong}")
    # Every object of Kubernetes has its metadata in field 1.
    if (metadata := texts(raw).get(1)) is not None:
        with suppress(Malformed):
            body = {"metadata": decode(OBJECT_META, metadata), **body}
            del body["#1"]
    note = "etcdpilot does not know this kind, so it shows numbers instead of field names"
    return _object(api_version, kind, body, "protobuf", note)


def _object(
    api_version: str, kind: str, body: Document | None, stored_as: str, note: str = ""
) -> KubernetesObject:
    metadata = body.get("metadata") if body else None
    name, namespace = _text(metadata, "name"), _text(metadata, "namespace")
    if body is not None:
        body = {"apiVersion": api_version, "kind": kind} | body
    return KubernetesObject(api_version, kind, name, namespace, body, stored_as, not note, note)


def _text(metadata: object, name: str) -> str:
    found = metadata.get(name) if isinstance(metadata, dict) else None
    return found if isinstance(found, str) else ""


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
