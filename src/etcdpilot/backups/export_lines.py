"""The lines of an export: a head, a line for each lease and each key, and an end that proves
nothing is missing.

{"etcdpilot": "keys", "version": 1, "prefix": "/app", "revision": 7, "keys": 2}
{"lease": "694d7c3b", "granted_ttl": 60}
{"key": "/app/a", "value": "text", "lease": "694d7c3b"}
{"key": "/app/b", "value_base64": "AAE="}
{"end": true, "keys": 2}

An export of the v2 store has `"api": "v2"` in its head, and further kinds of lines:

{"v2_auth": true, "users": {"app": ["reader"]}, "roles": {"reader": {"read": ["/*"], "write": []}}}
{"directory": "/app"}
"""

import base64
import binascii
import json
from collections.abc import Iterable
from copy import replace
from json.encoder import encode_basestring, encode_basestring_ascii
from typing import Annotated, Any

from msgspec import Meta, Struct
from msgspec.json import Decoder

from etcdpilot.files.user_files import json_mistake
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.v2_api import V2Logins

FORMAT, VERSION = "keys", 1


class Head(Struct, frozen=True):
    prefix: bytes
    revision: int
    keys: int
    api: str = "v3"


class LeaseLine(Struct, frozen=True):
    """A lease that keys of this export had: its ID there, and the seconds it was granted for (-1
    where it had ended)."""

    lease: int
    granted_ttl: int


class Pair(Struct, frozen=True, gc=False):
    """`lease` is that of the exported cluster; 0 without one."""

    key: bytes
    value: bytes
    lease: int = 0

    @property
    def size(self) -> int:
        return len(self.key) + len(self.value)


class V2Directory(Struct, frozen=True):
    key: bytes
    lease: int = 0


class End(Struct, frozen=True):
    keys: int


Line = Head | LeaseLine | Pair | V2Directory | V2Logins | End
ExportPart = Line | tuple[KeyValue, ...]  # keys are written a page at a time


class TextPair(Struct, forbid_unknown_fields=True, gc=False):
    """Is the usual line, which msgspec reads and checks faster than `_line`."""

    key: Annotated[str, Meta(min_length=1)]
    value: str


TEXT_PAIRS = Decoder(TextPair)


def write_line(line: Line) -> str:
    match line:
        case Head(prefix, revision, keys, api):
            kind = f'"etcdpilot": "{FORMAT}", "version": {VERSION}, {_field("prefix", prefix)}'
            of_api = "" if api == "v3" else f', "api": "{api}"'
            return f'{{{kind}, "revision": {revision}, "keys": {keys}{of_api}}}'
        case LeaseLine(lease, granted_ttl):
            return f'{{{_lease_field(lease)}, "granted_ttl": {granted_ttl}}}'
        case Pair():
            return _pair_line(line)
        case V2Directory(key, lease):
            of_lease = f", {_lease_field(lease)}" if lease else ""
            return f"{{{_field('directory', key)}{of_lease}}}"
        case V2Logins(enabled, users, roles):
            access = {name: {"read": read, "write": write} for name, read, write in roles}
            return json.dumps({"v2_auth": enabled, "users": dict(users), "roles": access})
        case End(keys):
            return json.dumps({"end": True, "keys": keys})


def write_pairs(pairs: Iterable[Pair | KeyValue]) -> bytes:
    """Return the lines of these keys, each with its end."""
    return "\n".join([*map(_pair_line, pairs), ""]).encode()


def _pair_line(pair: Pair | KeyValue) -> str:
    lease = f", {_lease_field(pair.lease)}" if pair.lease else ""
    return f"{{{_field('key', pair.key)}, {_field('value', pair.value)}{lease}}}"


def _lease_field(lease: int) -> str:
    return f'"lease": "{lease & (1 << 64) - 1:x}"'


def usual_pairs(texts: Iterable[str]) -> list[Line]:
    """Read these lines quickly if all are keys of text without a lease. Otherwise return none."""
    try:
        return [Pair(x.key.encode(), x.value.encode()) for x in map(TEXT_PAIRS.decode, texts)]
    except ValueError, RecursionError:
        return []


def read_line(text: str, number: int, source: str) -> Line:
    """SpecError that names the line where it is none of an export's."""
    if usual := usual_pairs((text,)):
        return usual[0]
    try:
        fields = json.loads(text)
        if not isinstance(fields, dict):
            raise ValueError("it is not a JSON object")
        _require_own_format(fields, source)
        return _line(fields)
    except (ValueError, KeyError, TypeError, RecursionError, binascii.Error) as wrong:
        why = str(wrong) or type(wrong).__name__
        if text.strip() in ("{", "["):
            why = "It begins JSON of several lines, but an export has one object in each line."
        elif isinstance(wrong, json.JSONDecodeError):
            why = f"Column {wrong.pos + 1}: {json_mistake(text, wrong.pos) or wrong.msg}."
        elif isinstance(wrong, RecursionError):
            why = "It is nested deeply, but an export has one flat object in each line."
        raise SpecError(
            f"{source}:{number} is not a line of a key export.",
            why=why,
            remedy=Remedy("To export keys:", Command("kv export PREFIX > FILE")),
        ) from None


def _require_own_format(fields: dict[str, object], source: str) -> None:
    """Raise SpecError for the JSON with which etcd or etcdctl answers a read."""
    is_of_v3 = isinstance(fields.get("header"), dict)
    if is_of_v3 or {"action", "node"} <= fields.keys():
        writer = "`etcdctl get -w json`" if is_of_v3 else "etcd's v2 API"
        export = Command("kv export PREFIX").option("--api", None if is_of_v3 else "v2")
        raise SpecError(
            f"{source} is the output of {writer}, not a key export.",
            why="Only the format of `kv export` is read, which also shows whether it is complete.",
            remedy=Remedy(
                "Export the keys from the cluster that has them:",
                replace(export.plus("--endpoints URL > FILE"), selects=False),
            ),
        )


def _line(fields: dict[str, object]) -> Line:
    if fields.get("etcdpilot") == FORMAT:
        if _number(fields, "version") != VERSION:
            raise ValueError(
                f"its format has version {fields['version']}, but this etcdpilot reads only version {VERSION}"
            )
        numbers = _number(fields, "revision"), _number(fields, "keys")
        return Head(_bytes(fields, "prefix"), *numbers, str(fields.get("api", "v3")))
    if "v2_auth" in fields:
        return _logins(fields)
    if fields.get("end") is True:
        return End(_number(fields, "keys"))
    if "granted_ttl" in fields:
        return LeaseLine(read_lease(str(fields["lease"])), _number(fields, "granted_ttl"))
    lease = read_lease(str(fields.get("lease", "0")))
    if "directory" in fields:
        return V2Directory(_bytes(fields, "directory"), lease)
    pair = Pair(_bytes(fields, "key"), _bytes(fields, "value"), lease)
    if not pair.key:
        raise ValueError("its key is empty")
    return pair


def _logins(fields: dict[str, Any]) -> V2Logins:
    users, roles = dict(fields["users"]).items(), dict(fields["roles"]).items()
    return V2Logins(
        fields["v2_auth"] is True,
        tuple((str(name), tuple(map(str, held))) for name, held in users),
        tuple((str(name), tuple(may["read"]), tuple(may["write"])) for name, may in roles),
    )


def _field(name: str, raw: bytes) -> str:
    """As text where they are text, and else as base64: either way the same bytes come back."""
    try:
        text = raw.decode()
    except UnicodeDecodeError:
        return f'"{name}_base64": "{base64.b64encode(raw).decode()}"'
    quoted = encode_basestring(text)
    # JSON escapes some control characters, but not those that only some terminals obey.
    return f'"{name}": {quoted if quoted.isprintable() else encode_basestring_ascii(text)}'


def _bytes(fields: dict[str, object], name: str) -> bytes:
    text = fields.get(name)
    if isinstance(text, str):
        return text.encode()
    encoded = fields.get(f"{name}_base64")
    if text is not None:
        raise ValueError(f"its {name} is not a string; put it in double quotes")
    if not isinstance(encoded, str):
        raise ValueError(f"it contains neither {name} nor {name}_base64")
    return base64.b64decode(encoded, validate=True)


def _number(fields: dict[str, object], name: str) -> int:
    value = fields.get(name)
    if not isinstance(value, int):
        raise ValueError(
            f"{name} is {'missing' if value is None else 'not a number without quotes'}"
        )
    return value


def read_lease(text: str) -> int:
    """etcd's leases are signed; they are written in hex, as etcdctl does."""
    value = int(text, 16)
    return value - (1 << 64) if value >= 1 << 63 else value
