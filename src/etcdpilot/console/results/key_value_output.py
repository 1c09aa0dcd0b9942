"""Shows values of keys: decoded, and without secrets."""

import base64
import json
import re
from collections.abc import Iterator

from etcdpilot.console.text import clean
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.kubernetes import KubernetesObject, read_stored, without_secrets
from etcdpilot.libs.kubernetes.stored import is_secret
from etcdpilot.model.units import size

HIDDEN = "a Secret: --secrets shows it"
JSON_TOKEN = re.compile(r'"(?:[^"\\]|\\.)*+"|\[\s*\]|\{\s*\}|[][{},:]|[^][{},:"\s]+')


def read(kv: KeyValue, *, secrets: bool) -> tuple[KubernetesObject | None, bool]:
    """The Kubernetes object in the value, if there is one, and whether the value must be hidden."""
    found = read_stored(kv.value)
    if found is None or secrets:
        return found, False
    if is_secret(found):
        return without_secrets(found), True
    # If the object is encrypted or cannot be read, only the key shows whether it is a Secret.
    return (None, True) if b"/secrets/" in kv.key else (found, False)


def value_lines(value: bytes, found: KubernetesObject | None, *, hidden: bool) -> Iterator[str]:
    if found is not None:
        yield from _object_lines(found, hidden=hidden)
    elif hidden:
        yield HIDDEN
    else:
        yield from plain_lines(value)


def _object_lines(found: KubernetesObject, *, hidden: bool) -> Iterator[str]:
    words = [
        clean(" ".join(each for each in (found.api_version, found.kind) if each)) or "Kubernetes"
    ]
    words += [clean(f"{found.namespace}/{found.name}".lstrip("/"))] if found.name else []
    words += [
        f"stored as {found.stored_as}",
        *([clean(found.note)] if found.note else []),
        *([HIDDEN] * hidden),
    ]
    yield "    ".join(words)
    if found.body is not None:
        yield from clean(json.dumps(found.body, indent=2, ensure_ascii=False)).splitlines()


def plain_lines(value: bytes) -> Iterator[str]:
    """JSON with indentation, other text unchanged, and binary data in base64."""
    try:
        decoded = value.decode()
    except UnicodeDecodeError:
        yield f"binary, {size(len(value))}, in base64:"
        yield base64.b64encode(value).decode()
        return
    if value[:1] in (b"{", b"["):
        try:
            json.loads(decoded)
            decoded = "".join(indented_json(decoded))
        except ValueError, RecursionError:
            pass
    yield from (
        clean(line) for line in decoded.split("\n")[: -1 if decoded.endswith("\n") else None]
    )


def indented_json(text: str) -> Iterator[str]:
    """Yield the pieces of valid JSON with new whitespace. Numbers and repeated fields stay."""
    depth = 0
    for token in (match[0] for match in JSON_TOKEN.finditer(text)):
        depth += (token in ("{", "[")) - (token in ("}", "]"))
        if token in ("{", "[", ","):
            yield f"{token}\n{'  ' * depth}"
        elif token in ("}", "]"):
            yield f"\n{'  ' * depth}{token}"
        elif token == ":":
            yield ": "
        else:
            yield token[0] + token[-1] if token[0] in "{[" else token
