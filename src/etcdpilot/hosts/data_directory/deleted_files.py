"""Copies the database and the WAL that a process has open, because they were deleted."""

from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.hosts.scripts.write_files import STAYS
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.errors import HostFailed

# $1 the process, $2 the data directory, $3 the stamp, $4 "inside" if the copy must stay in $2.
# Prints the place of the copy, which is named like data that is set aside. The process is suspended
# meanwhile: a database that is written during its copy may be torn. `cp` runs in the background,
# because a trap interrupts only `wait`. Prints nothing if the process has exited.
KEEP_OPEN_FILES = (
    STAYS
    + r"""
set -eu
pid=$1 kept=$2.$3 member=member
if [ -n "$4" ] || stays "$2"; then
    kept=$2/member.$3 member=.
fi
if [ -d /proc/1 ]; then # otherwise processes are hidden
    [ -d "/proc/$pid" ] && ! grep -q '^State:.Z' "/proc/$pid/status" || exit 0
fi
# shellcheck disable=SC2010 # it searches the targets of the links
ls -l "/proc/$pid/fd" | grep -q /snap/db || { echo "process $pid has no database open" >&2; exit 1; }
new=$kept.incomplete
(umask 022 && mkdir -p -- "${new%/*}")
umask 077
mkdir -- "$new"
[ ! -L "$new" ] && cd -- "$new" && [ -O . ] || { echo "$new is not ours" >&2; exit 1; }
mkdir -p "$member/snap" "$member/wal"
resume=CONT copying=
! grep -q '^State:.T' "/proc/$pid/status" || resume=0
trap 'kill "-$resume" "$pid" || :; [ -z "$copying" ] || kill "$copying" 2>/dev/null || :; rm -rf -- "$new"' EXIT
trap 'exit 1' HUP INT PIPE TERM
kill -STOP "$pid"
for open in "/proc/$pid/fd"/*; do
    path=$(readlink "$open") || continue
    path=${path%" (deleted)"}
    case $path in
    */snap/db) copy=$member/snap/db ;;
    *.wal) copy=$member/wal/${path##*/} ;;
    *) continue ;;
    esac
    cp -- "$open" "$copy" &
    copying=$!
    wait "$copying"
    copying=
done
kill "-$resume" "$pid" || :
sync -f .
mv -T -- "$new" "$kept"
sync -f .
printf %s "$kept"
"""
)


async def keep_open_files(
    run: RunScript, member: str, pid: int, data: str, stamp: str, *, inside: bool = False
) -> str:
    """Return the directory of the copy, or "" if the process has exited.

    After HostFailed, the member must not be stopped.
    """
    arguments = (str(pid), data, stamp, "inside" if inside else "")
    try:
        kept = await run(f"copying the deleted files of {member}", KEEP_OPEN_FILES, *arguments)
    except HostFailed as error:
        what = f"The deleted files of {member} could not be copied, so no member was stopped."
        remedy = Remedy(
            instruct(
                "Remove the cause, and run this again. If you do not need its keys, stop it yourself first.",
                Act.STOP,
            ),
            "To save them by hand:",
            Command("doctor"),
        )
        raise HostFailed(member, what, why=error.why or error.what, remedy=remedy) from error
    return kept.decode(errors="replace")
