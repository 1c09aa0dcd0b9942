"""Looks for data of the v2 API in the files of a member.

etcdutl is made for the directories of stopped members, but only reads them. With a running member,
the last record may be incomplete, which causes another error than the ones we look for.

The v2 store is JSON in the raft snapshots, and its later changes are requests in the WAL. In both,
the path of a key begins with `/1/`, and a `"` follows it: in the WAL, that is the tag of the value.
"""

import json
import re
from contextlib import suppress

from etcdpilot.hosts.scripts.programs import OF_ROOT, VERSION_OF
from etcdpilot.model.knowledge import Known, Unknown

# $1 etcdutl, then its flags. Prints `none`, `missing`, or the error of etcdutl. etcdutl overlooks
# hidden keys, and so does etcd 3.6, which would drop them.
CHECK = r"""
[ -x "$1" ] || { echo missing; exit 0; }
# shellcheck disable=SC2086 # a command with its options, or none
said=$(env -u ETCDCTL_API ${time_limit:-} "$@" 2>&1) || { printf '%s\n' "$said" | tail -n 1; exit 0; }
for newest in "${4#--data-dir=}"/member/snap/*.snap; do :; done
if [ -f "$newest" ] && LC_ALL=C grep -q '"Path":"/1/' "$newest"; then
    echo "detected custom content in v2store: hidden keys"
else
    echo none
fi
"""
CHECK_AS_ROOT = (
    OF_ROOT
    + VERSION_OF
    + """
[ ! -x "$1" ] || of_root "$1" || exit
is_binary "$1" || { echo missing; exit 0; }
time_limit='timeout -k 1 65' # longer than SECONDS, after which nobody waits for it
"""
    + CHECK
)
NONE, MISSING, FOUND = "none", "missing", "detected custom"
SECONDS = 60.0  # it reads the whole log

# $1 the data directory, $2 that of the WAL. Prints paths with a part that begins with `_`.
# Without -z, grep would hold the 64 MB of zeros at the end of a WAL in memory, as one line.
HIDDEN = r"""
ls "$2"/*.wal >/dev/null || exit
export LC_ALL=C
grep -azohs '/1/[^"[:cntrl:]]*"' "$1"/member/snap/*.snap "$2"/*.wal |
    tr '\0' '\n' | grep -a /_ | sort -u
"""
HIDDEN_PART = re.compile(r"/_[^/]*")


def arguments(etcdutl: str, data: str, wal: str = "") -> tuple[str, ...]:
    """`wal`: its separate directory. etcdutl finds nothing wrong if it finds no WAL."""
    return (
        etcdutl,
        "check",
        "v2store",
        f"--data-dir={data}",
        *([f"--wal-dir={wal}"] if wal else []),
    )


def is_in_wal(said: str) -> bool:
    """Whether a new raft snapshot may change what etcdutl has `said`."""
    return "WAL records" in said


def hidden_keys(output: bytes) -> frozenset[str]:
    """Keys that may exist, from the output of `HIDDEN`. Each ends with a hidden part."""
    paths = set()
    for line in output.decode(errors="replace").split("\n"):
        path = line.removeprefix("/1").removesuffix('"')
        paths.add(path)
        with suppress(ValueError):
            paths.add(json.loads(f'"{path}"'))
    return frozenset(path[: part.end()] for path in paths for part in HIDDEN_PART.finditer(path))


def verdict(error: str) -> Known[str] | Unknown:
    """Tell data that etcdutl has found from its other errors."""
    return Known(error.removeprefix("Error: ")) if FOUND in error else Unknown(f"etcdutl: {error}.")
