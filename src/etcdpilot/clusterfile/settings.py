"""The keys and values of a cluster file as it is written, without defaults, order or comments. They
are the same in every clone, so they show which file is the older one."""

import hashlib
import json
import re
from collections.abc import Iterator

from etcdpilot.clusterfile.yamltree import Value, read_tree
from etcdpilot.model.state.generations import Settings

# Hosts record the settings, and messages show them. Of these keys, only a digest is kept.
MAY_BE_SECRET = re.compile(
    r"token|bootstrap\.discovery|upkeep\.notify|tls\.signer\..*command|.*\.service\.settings"
    r"|.*options\.[^.]*(password|token)[^.]*"
)
CREDENTIALS = re.compile(r"://[^/]*@|://.*\?")  # in a URL


def settings_of(text: str) -> Settings:
    """Of a valid cluster file. An entry of a list is a key without a value, such as
    `members[etcd-1]` or `upkeep.spare[10.0.0.4]`."""
    return dict(flattened("", read_tree(text).value))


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
    return f"(not shown, digest {hashlib.sha256(text.encode()).hexdigest()[:6]})"
