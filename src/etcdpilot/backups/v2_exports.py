"""The v2 store as the lines of a key export, and back.

v3 has neither directories nor TTLs. A key keeps its whole path, and gets a lease with the seconds
that are left until it or one of its directories expires. The ID of that lease is this number.
"""

import posixpath
from collections.abc import Iterable, Iterator

from etcdpilot.backups.export_lines import End, Head, LeaseLine, Line, Pair, V2Directory, write_line
from etcdpilot.model.etcd.v2_api import V2Content, V2Logins, V2Node


def lines_of_v2(content: V2Content) -> Iterator[Line]:
    seconds = {"/": 0}
    for node in content.nodes:
        both = (node.ttl, seconds.get(posixpath.dirname(node.key), 0))
        seconds[node.key] = min(filter(None, both), default=0)
    index = max((node.index for node in content.nodes), default=0)
    yield Head(b"", index, len(content.keys), "v2")
    if content.logins is not None and content.logins != V2Logins():
        yield content.logins
    yield from (LeaseLine(each, each) for each in sorted(set(seconds.values()) - {0}))
    for node in content.nodes:
        key, lease = node.key.encode(), seconds[node.key]
        yield (
            V2Directory(key, lease) if node.value is None else Pair(key, node.value.encode(), lease)
        )
    yield End(len(content.keys))


def export_bytes(content: V2Content) -> bytes:
    return "".join(f"{write_line(line)}\n" for line in lines_of_v2(content)).encode()


def below(lines: Iterable[Line], prefix: bytes) -> list[Line]:
    """One export of the v2 store, with only the keys that begin with `prefix`."""
    head, *rest = lines
    assert isinstance(head, Head)
    kept = [
        line
        for line in rest[:-1]
        if not isinstance(line, Pair | V2Directory) or line.key.startswith(prefix)
    ]
    keys = sum(isinstance(line, Pair) for line in kept)
    return [Head(prefix, head.revision, keys, head.api), *kept, End(keys)]


def nodes_of(lines: Iterable[Line]) -> Iterator[V2Node]:
    """A key that expires with its directory gets no TTL of its own, so that it lives as long as
    somebody refreshes the directory. UnicodeDecodeError for bytes that v2 cannot store."""
    seconds: dict[int, int] = {}
    directories: dict[str, int] = {}
    for line in lines:
        if isinstance(line, LeaseLine):
            seconds[line.lease] = max(line.granted_ttl, 1)
        elif isinstance(line, Pair | V2Directory):
            key = line.key.decode()
            is_inherited = directories.get(posixpath.dirname(key)) == line.lease
            ttl = 0 if is_inherited else seconds.get(line.lease, 0)
            if isinstance(line, V2Directory):
                directories[key] = line.lease
            yield V2Node(key, line.value.decode() if isinstance(line, Pair) else None, ttl)
