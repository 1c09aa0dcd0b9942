"""Tries the access of a service to its files, with its real user and sandbox, before it starts."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from etcdpilot.hosts.scripts.write_files import MAKE_USER, REPLACED_DROP_INS
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.rendering.unit import unit

if TYPE_CHECKING:
    from etcdpilot.hosts.connection.shell import Shell

# Runs as the service. Each line of the file $1 is a kind of access and a path. It exits with 10
# plus the number of the first line that fails, because the sandbox may let it write nowhere.
IN_SANDBOX = r"""
number=10
while read -r kind path; do
    number=$((number + 1))
    case $kind in
    read) true <"$path" ;;
    enter) cd -- "$path" ;;
    write) [ -r "$path" ] && [ -w "$path" ] ;;
    esac || exit "$number"
done <"$1"
"""

# $1 the name of the unit, $2 its user, $3 its new text, $4 IN_SANDBOX; then pairs of a need and a
# path. `read`: a file that stays. `reach`: one that will be written for the user. `write`: data or
# a log. `renew`: data that will be replaced.
# Prints what the service cannot do, `unknown`, or nothing.
# The trial has only the settings that limit access, also those of the drop-ins that will stay.
TRY_SERVICE = (
    MAKE_USER
    + REPLACED_DROP_INS
    + r"""
set -eu
umask 022
unit=$1 user=$2 text=$3 name=etcdpilot-trial-$$
place=/run/$name file=/run/systemd/system/$name.service
trap 'rm -rf -- "$place" "$file"; systemctl reset-failed -- "$name" 2>/dev/null || :' EXIT
trap 'exit 1' HUP INT TERM PIPE
make_user "$user" >&2
mkdir -p /run/systemd/system && mkdir -- "$place"
printf %s "$4" >"$place/script"
shift 4

above() { while set -- "${1%/*}" && [ ! -d "$1/" ]; do :; done; echo "enter $1/"; }
with_data() {
    for each in "$1" "$1"/member/snap "$1"/member/snap/db "$1"/member/wal; do
        [ ! -e "$each" ] || echo "write $each"
    done
}
while [ "$#" -gt 0 ]; do
    case $1 in
    read) echo "read $2" ;;
    write) above "$2" && with_data "$2" ;;
    renew) above "$2" && if [ "$(stat -L -c %U -- "$2" 2>/dev/null)" = "$user" ]; then echo "write $2"; fi ;;
    reach) above "$2" ;;
    esac
    shift 2
done >"$place/needs"

limits='User|Group|\w*Groups|Protect|Private|Restrict|\w*Paths|\w*Capabilit|NoNew|SystemCall|TemporaryFile|RootDir'
{
    printf '[Service]\nType=oneshot\nTimeoutStartSec=30\nExecStart=/bin/sh %s/script %s/needs\n' "$place" "$place"
    printf %s "$text" | grep -E "^($limits)"
    for each in "/etc/systemd/system/$unit.service.d"/*.conf; do
        grep -qsE "$replaced" -- "$each" || grep -sE "^($limits)" -- "$each" || :
    done
} >"$file"
systemctl start -- "$name" 2>/dev/null && exit
status=$(systemctl show -p ExecMainStatus -- "$name") status=${status#*=}
if [ "$status" -gt 10 ] && [ "$status" -lt 200 ]; then
    head -n "$((status - 10))" -- "$place/needs" | tail -n 1
elif [ "$status" -ge 200 ]; then # systemd could not set the process up
    echo "enter its sandbox (systemd's status $status)"
else
    echo unknown
fi
"""
)


async def service_problem(
    shell: Shell, wanted: ClusterSpec, member: MemberSpec, needs: Iterable[tuple[str, str]]
) -> str:
    """Return what TRY_SERVICE prints. It leaves nothing behind but a user that was missing."""
    service, text = member.service, unit(wanted, member, {}, {})
    words = (service.unit, service.user, text, IN_SANDBOX, *(word for x in needs for word in x))
    printed = await shell.run("trying its new service", TRY_SERVICE, *words, changes=False)
    return printed.decode(errors="replace").strip().rstrip("/")
