"""Reads what a new member needs of its host: names, addresses and directories. Changes nothing."""

from etcdpilot.hosts.setup.measurements import OWN_ADDRESSES

# $1 the unit, $2 its user, $3 host names, $4 the directory of the releases, $5 the link to etcd;
# then pairs of a need and a path. `write`: root creates it. `enter`: the user passes through it.
# What it cannot find out, it leaves unsaid.
CONDITIONS = (
    OWN_ADDRESSES
    + r"""
say() { printf '%s\0' "$@"; }
unit=$1 user=$2 names=$3 library=$4 etcd=$5
shift 5
existing() { until [ -e "$1/" ] || [ -z "$1" ]; do set -- "${1%/*}"; done; place=${1:-/}; }

[ "$(systemctl show --value -p LoadState -- "$unit.service")" = not-found ] || say unit yes
! id -u -- "$user" >/dev/null 2>&1 || say user yes
[ "$(cat /proc/sys/net/ipv4/ip_nonlocal_bind 2>/dev/null)" = 1 ] || say own "$(own_addresses)"
for name in $names; do
    getent ahosts "$name" >/dev/null 2>&1
    [ "$?" != 2 ] || say unresolved "$name"
done

existing "$library"
mount=$(findmnt -n -f -d backward -o OPTIONS -T "$place" 2>/dev/null)
case ,$mount, in *,noexec,*) say noexec "$place" ;; esac
[ -x "$etcd" ] || say room "$(stat -f -c '%f %S' -- "$place")"

while [ "$#" -gt 0 ]; do
    existing "$2"
    case $1 in
    write) [ -w "$place" ] || say read-only "$place" ;;
    enter)
        while [ -n "$place" ]; do
            case $(stat -L -c '%A %U %G' -- "$place") in
            *" $user "* | d?????[xs]???*" $user") ;;
            d????????[-T]*) say closed "$place" ;;
            esac
            place=${place%/*}
        done
        ;;
    esac
    shift 2
done
say end yes
"""
)
