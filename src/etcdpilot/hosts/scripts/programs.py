"""Checks that only root can change or replace the programs that root runs on a host.

On hosts that were set up by hand, such files may belong to the user of etcd. An attacker who
controls etcd must not become root.
"""

# of_root FILE: fails, and prints which part of its path another user can change. A line of namei
# has a mode, an owner, a group and a name. Allowed are links, entries that only root can write to,
# and directories like /tmp.
OF_ROOT = r"""
of_root() {
    parts=$(namei -om -- "$1" 2>&1) || { printf '%s\n' "$parts" | tail -n 1 >&2; return 1; }
    theirs=$(printf '%s\n' "$parts" | sed 1d | grep -vE \
        '^ *(l.{9} root |.{5}-..-. root |.{5}w..-. root (root|staff) |d.{7}w[tT] root )' | head -n 1)
    [ -n "$theirs" ] || return 0
    echo "root does not run $1, because another user can change it. Make root the owner and the only writer of:$theirs" >&2
    return 1
}
"""

REQUIRE = OF_ROOT + 'for file; do of_root "$file" || exit; done'
NOT_OF_ROOT = OF_ROOT + 'for file; do of_root "$file" 2>&1; done; exit 0'

# On some processors, etcd before 3.5 only prints the variable that it wants, even for --version.
# consent_for FILE [RUNNER…]: prints that assignment, if any. version_of FILE [RUNNER…]: prints the
# version. A script is never run: it may ignore its arguments, and start a member.
VERSION_OF = r"""
is_binary() { [ -f "$1" ] && [ "$(head -c 4 -- "$1")" = "$(printf '\177ELF')" ]; }
ask_version() {
    asked=$1
    shift
    is_binary "$asked" && timeout -k 1 10 "$@" "$asked" --version </dev/null
}
consent_for() {
    ask_version "$@" 2>/dev/null | sed -n 's/.* without \(ETCD_UNSUPPORTED_ARCH=[a-z0-9]*\) set$/\1/p'
}
version_of() {
    is_binary "$1" || { echo 'a script, which etcdpilot does not run'; return 1; }
    printed=$(ask_version "$@") || {
        case $? in 124 | 137) echo 'a binary that does not answer'; return 1 ;; esac
        consent=$(consent_for "$@")
        [ -n "$consent" ] && printed=$(ask_version "$@" env "$consent") || return 1
    }
    printf '%s\n' "$printed" | sed '/ETCD_UNSUPPORTED_ARCH is set/d'
}
"""
