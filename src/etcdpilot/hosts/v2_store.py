"""Asks etcdutl whether a member still has data of the v2 API.

etcdutl is made for the directories of stopped members, but only reads them. With a running member,
the last record may be incomplete, which causes another error than the ones we look for.
"""

from __future__ import annotations

from etcdpilot.hosts.programs import OF_ROOT

# $1 etcdutl, then its flags. Prints `none`, `missing`, or the error of etcdutl.
CHECK = r"""
[ -x "$1" ] || { echo missing; exit 0; }
if said=$(env -u ETCDCTL_API "$@" 2>&1); then echo none; else printf '%s\n' "$said" | tail -n 1; fi
"""
CHECK_AS_ROOT = OF_ROOT + '[ ! -x "$1" ] || of_root "$1" || exit' + CHECK
NONE, MISSING, FOUND = "none", "missing", "detected custom"
SECONDS = 60.0  # it reads the whole log


def arguments(etcdutl: str, data: str) -> tuple[str, ...]:
    return (etcdutl, "check", "v2store", f"--data-dir={data}")
