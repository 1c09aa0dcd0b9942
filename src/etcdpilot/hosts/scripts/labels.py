"""Gives files the labels that SELinux expects. On hosts without its tools, this costs nothing.

A file that is renamed keeps the label of the place where it was created. And a service leaves
systemd's own domain, which may not connect to the other members, only if its binary has the type
bin_t or usr_t (`corecmd_bin_domtrans` in Fedora's policy).
"""

# relabel [-R] PATH…: as the policy says. It is no error if a file system has no labels.
# label_binaries PATH…: also where the policy has no type for binaries, such as below /srv.
LABEL = r"""
relabel() { ! command -v restorecon >/dev/null || restorecon "$@" >/dev/null 2>&1 </dev/null || :; }
label_binaries() {
    command -v restorecon >/dev/null || return 0
    relabel "$@"
    for labelled; do
        case $(stat -c %C -- "$labelled" 2>/dev/null) in
        *:bin_t:* | *:usr_t:*) ;;
        *:*) chcon -h -t bin_t -- "$labelled" 2>/dev/null || : ;;
        esac
    done
}
"""
