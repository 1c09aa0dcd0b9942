"""The programs that scripts may use on a host, and the part of `look.py` that asks for them.

All are in coreutils, grep, sed, util-linux, glibc and systemd, which every minimal installation
has. Others, such as tar, find, xargs, cmp, awk and hostname, are often missing, and are not used.
"""

from __future__ import annotations

# Without these, not even the state of a host can be read.
TO_LOOK = "systemctl base64 cat date dirname grep head nproc readlink sed sha256sum stat tail timeout tr uname"
TO_CHANGE = (
    "chmod chown cp cut dd du env id ln mkdir mktemp mv namei od rm rmdir sleep sort sync touch wc"
)

# Needs `say`, and `etcd`, the path of the link to etcd.
NEEDS = rf"""
lacking=''
for needed in {TO_LOOK}; do command -v "$needed" >/dev/null || lacking="$lacking $needed"; done
[ -z "$lacking" ] || {{
    echo "etcdpilot needs systemd and coreutils, but this host lacks:$lacking" >&2
    exit 1
}}
for needed in date stat; do
    "$needed" --version >/dev/null 2>&1 && continue
    echo "etcdpilot needs coreutils, but this host has another $needed, such as BusyBox's. Install coreutils." >&2
    exit 1
done
for needed in {TO_CHANGE}; do command -v "$needed" >/dev/null || say lacks "$needed"; done
command -v systemd-sysusers >/dev/null || command -v useradd >/dev/null || say lacks useradd
for place in "${{etcd%/*}}" "${{etcd%/*/*}}/libexec/etcdpilot"; do
    until [ -e "$place/" ]; do place=${{place%/*}}; done
    [ -w "$place/" ] || say read-only "${{place:-/}}"
done
"""
