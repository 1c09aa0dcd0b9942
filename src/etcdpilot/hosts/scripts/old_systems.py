"""Lets scripts run on systems with old tools, such as CentOS 7."""

# Before coreutils 8.24, `sync` has no options. Where it has them, a failure stays one.
SYNC = r"""sync() {
    sync_said=$(command sync "$@" 2>&1) && return
    if command sync -f /dev 2>/dev/null; then echo "$sync_said" >&2; return 1; fi
    command sync
}
"""


def portable(script: str) -> str:
    return SYNC + script if "sync -" in script else script
