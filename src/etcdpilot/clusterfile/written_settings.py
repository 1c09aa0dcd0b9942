"""The keys and values of a cluster file as it is written, without defaults, order or comments. They
are the same in every clone, so they show which file is the older one."""

import hashlib
import json
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress

import yaml

from etcdpilot.clusterfile.yamltree import Value, read_tree
from etcdpilot.model.state.generations import Settings

# Hosts record the settings, and messages show them. Of these keys, only a digest is kept.
MAY_BE_SECRET = re.compile(
    r"token|bootstrap\.discovery|upkeep\.notify|tls\.signer\..*command|.*\.service\.settings"
    r"|.*options\.[^.]*(password|token)[^.]*"
)
DOTTED_KEYS = re.compile(r"(annotations|labels|selector)$", re.IGNORECASE)
HIDDEN = "(not shown"
CREDENTIALS = re.compile(r"://[^/]*@|://.*\?")  # in a URL


def settings_of(text: str) -> Settings:
    """Of a valid cluster file. An entry of a list is a key without a value, such as
    `members[etcd-1]` or `upkeep.spare[10.0.0.4]`."""
    return dict(flattened("", read_tree(text).value))


def with_settings(text: str, settings: Settings) -> str:
    """Return a cluster file with these settings. Hidden values can only come from `text`."""
    return yaml.safe_dump(rebuilt("", read_tree(text).value, settings), sort_keys=False)


def with_sections(text: str, source: str, keys: Iterable[str]) -> str:
    """Return `text` with these sections, such as `tls.signer`, as `source` has or lacks them."""
    tree, other = read_tree(text).value, read_tree(source).value
    for key in keys:
        tree = grafted(tree, other, key.split("."))
    return yaml.safe_dump(tree, sort_keys=False)


def grafted(tree: Value, source: Value, path: list[str]) -> Value:
    if not path:
        return source
    own = dict(tree) if isinstance(tree, dict) else {}
    other = source.get(path[0]) if isinstance(source, dict) else None
    own[path[0]] = grafted(own.get(path[0]), other, path[1:])
    return {name: value for name, value in own.items() if value is not None} or None


def rebuilt(key: str, value: Value, settings: Settings) -> Value:
    """Return the part of the file below `key`, which is `value` now."""
    own = {
        x: y for x, y in settings.items() if not key or (x + ".").startswith((f"{key}.", f"{key}["))
    }
    if not own or own == dict(flattened(key, value)):
        return value if own else None
    below = [each[len(key) :].removeprefix(".") for each in own if each != key]
    if not below and not key.endswith("]"):
        return value if own[key].startswith(HIDDEN) else parsed(own[key])
    if below and below[0].startswith("["):
        entries = {next(of_entry(key, x))[0]: x for x in value} if isinstance(value, list) else {}
        heads = (x for x in own if not any(x.startswith(f"{other}.") for other in own))
        return [rebuilt_entry(key, x, entries.get(x), own) for x in heads if x != key]
    present = value if isinstance(value, dict) else {}
    has_dots = bool(DOTTED_KEYS.search(key))
    names = dict.fromkeys(x if has_dots else re.split(r"[.[]", x)[0] for x in below)
    return {x: rebuilt(f"{key}.{x}".lstrip("."), present.get(x), own) for x in names}


def rebuilt_entry(key: str, head: str, entry: Value, settings: Settings) -> Value:
    name, fields = head[len(key) + 1 : -1], rebuilt(head, entry, settings)
    if isinstance(fields, dict) and (fields or key in ("members", "auth.users", "auth.roles")):
        return {"name": name, **fields}
    return entry or parsed(name)


def parsed(text: str) -> Value:
    with suppress(ValueError):
        return json.loads(text) if text.startswith(("{", "[")) else text
    return text


def flattened(key: str, value: Value) -> Iterator[tuple[str, str]]:
    if value is None:
        return
    if MAY_BE_SECRET.fullmatch(key):
        yield key, hidden(text_of(value))
    elif isinstance(value, str) or not value:
        yield key, shown(value)
    elif isinstance(value, dict):
        for name, each in value.items():
            yield from flattened(f"{key}.{name}" if key else name, each)
    else:
        for entry in value:
            yield from of_entry(key, entry)


def of_entry(key: str, entry: Value) -> Iterator[tuple[str, str]]:
    if not isinstance(entry, dict) or "name" not in entry:
        yield f"{key}[{shown(entry)}]", ""
        return
    own = f"{key}[{entry['name']}]"
    yield own, ""
    for name, each in entry.items():
        if name != "name":
            yield from flattened(f"{own}.{name}", each)


def shown(value: Value) -> str:
    text = text_of(value)
    return hidden(text) if CREDENTIALS.search(text) else text


def text_of(value: Value) -> str:
    return value if isinstance(value, str) else json.dumps(value, sort_keys=True)


def hidden(text: str) -> str:
    return f"{HIDDEN}, digest {hashlib.sha256(text.encode()).hexdigest()[:6]})"
