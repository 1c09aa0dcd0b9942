"""The lock on a host: a directory that one etcdpilot creates, and renews while it works. Every
change on the host checks it.

It is in /run, so it is gone after a restart of the host.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from etcdpilot.model.errors import HostFailed
from etcdpilot.model.state.locks import (
    Free,
    HeldBy,
    Holder,
    LockState,
    Ours,
    Progress,
    Superseded,
    printable,
)

STALE_SECONDS = (
    30  # a lock that was not renewed for so long, by the host's clock, can be taken over
)
LOST = 75  # exit status of a script that finds another owner


async def held_anyway() -> None:
    """Does nothing: for a lock that cannot expire."""


@dataclass(slots=True)
class HostLock:
    """`owner`: one line with the user, the time and the command; different for every run.

    `require` is awaited before each change on a host, and raises LockLost if another etcdpilot may
    have the lock. `progress` is written to the hosts with each change and renewal, so that others
    can show it.
    """

    cluster: str
    owner: str
    require: Callable[[], Awaitable[None]] = held_anyway
    progress: Progress | None = None
    controller: str = ""  # the line of the machine that runs the command

    @property
    def arguments(self) -> tuple[str, str, str]:
        """The arguments of CHECK and RENEW."""
        return self.cluster, self.owner, self.progress.line if self.progress is not None else ""


# $1 the lock. Prints in three lines how many seconds ago it was renewed, its owner, and the owner's
# current step.
TELL = r"""
age() { echo $(($(date +%s) - $(stat -c %Y "$1/owner" 2>/dev/null || stat -c %Y "$1" 2>/dev/null || date +%s))); }
tell() {
    age "$1"
    cat "$1/owner" 2>/dev/null || echo
    cat "$1/step" 2>/dev/null || :
}
"""

# $1 the cluster, $2 the owner, $3 seconds after which a lock is stale, $4 the controller. Prints
# `superseded` and the controller that has taken over; or `ours`, `took` or `held`, and after the
# last two the output of `tell` about the other owner. A stale lock is renamed,
# and checked again: if two find it stale, only one gets it, and an owner that has just renewed it
# keeps it. A lock appears together with its owner: if /run is full, none without one must be left.
ACQUIRE = (
    TELL
    + r"""
set -u
umask 077
known=/var/lib/etcdpilot/$1.controller
generation=0 of=- id=- name=
[ ! -f "$known" ] || read -r generation of id name <"$known"
own() { own=$1 own_of=$2 own_id=$3; }
set -f
# shellcheck disable=SC2086 # it splits the fields
own ${4:-0 - -}
set +f
if [ "$of" = "$own_of" ] && [ "$generation" -ge "$own" ] && [ "$id" != "$own_id" ]; then
    printf 'superseded\n%s\n' "$name"
    exit 0
fi
if [ "$own" -gt 0 ] && [ "$id" != "$own_id" ]; then
    mkdir -p /var/lib/etcdpilot && printf '%s\n' "$4" >"$known.new" && sync "$known.new" &&
        mv -T "$known.new" "$known" && sync /var/lib/etcdpilot /var/lib || exit
fi
mkdir -p /run/etcdpilot || exit
lock=/run/etcdpilot/$1.lock
claim() {
    new=$lock.new.$$
    mkdir -p "$new" && printf '%s\n' "$1" >"$new/owner" || { rm -rf "$new"; exit 1; }
    mv -T "$new" "$lock" 2>/dev/null || { rm -r "$new"; return 1; }
}
held() { echo held; tell "$lock"; exit 0; }
if claim "$2"; then echo ours; exit 0; fi
who= && read -r who <"$lock/owner" 2>/dev/null
[ "$who" = "$2" ] && { touch "$lock/owner"; echo ours; exit 0; }
[ "$(age "$lock")" -ge "$3" ] || held
old=$lock.stale.$$
mv -T "$lock" "$old" 2>/dev/null || held
moved= && read -r moved <"$old/owner" 2>/dev/null
if [ "$moved" != "$who" ] || [ "$(age "$old")" -lt "$3" ]; then mv -T -n "$old" "$lock"; held; fi
said=$(tell "$old")
rm -r "$old"
claim "$2" || held
printf 'took\n%s\n' "$said"
"""
)

# $1 the cluster, $2 the owner, $3 its current step. Prints `ours` after renewing the lock, `free`
# if there is none, or `held` as above. It never creates a lock. The owner is read again at the end,
# because another one may have taken over a stale lock meanwhile.
RENEW = (
    TELL
    + r"""
umask 077
lock=/run/etcdpilot/$1.lock
[ -d "$lock" ] || { echo free; exit 0; }
owner() { who= && read -r who <"$lock/owner" 2>/dev/null; }
owner
[ "$who" != "$2" ] || { touch -c "$lock/owner" && owner; }
if [ "$who" != "$2" ]; then echo held; tell "$lock"; exit 0; fi
printf '%s\n' "$3" >"$lock/step"
echo ours
"""
)

RELEASE = r"""
lock=/run/etcdpilot/$1.lock
read -r who <"$lock/owner" 2>/dev/null && [ "$who" = "$2" ] && mv -T "$lock" "$lock.gone.$$" && rm -r "$lock.gone.$$"
exit 0
"""

# Runs before every script that changes something, with the arguments of RENEW before those of the
# script. A script that reads a stream calls `require_lock` again before it uses the data, because
# the sender may have been suspended in the middle.
CHECK = rf"""
etcdpilot_lock=/run/etcdpilot/$1.lock etcdpilot_owner=$2 etcdpilot_step=$3
shift 3
require_lock() {{
    read -r etcdpilot_now <"$etcdpilot_lock/owner" 2>/dev/null || etcdpilot_now=nobody
    [ "$etcdpilot_now" = "$etcdpilot_owner" ] || {{ echo "$etcdpilot_now" >&2; exit {LOST}; }}
}}
require_lock
printf '%s\n' "$etcdpilot_step" >"$etcdpilot_lock/step"
"""
NO_CHECK = "require_lock() { :; }\n"


def lock_state(printed: bytes, host: str) -> LockState:
    """Parse the output of ACQUIRE and RENEW. Raises HostFailed if it is something else."""
    word, *lines = printed.decode(errors="replace").split("\n")
    silent, owner, step = (*lines, "", "", "")[:3]
    has_age = silent.removeprefix("-").isdecimal()  # negative after the clock was set back
    match word:
        case "ours":
            return Ours()
        case "free":
            return Free()
        case "superseded":
            return Superseded(printable(silent))
        case "took":
            return Ours(Holder.parse(silent, owner, step))
        case "held" if has_age:
            return HeldBy(Holder.parse(silent, owner, step))
    raise HostFailed(
        host,
        f"The lock on {host} could not be read.",
        why=f"The host answered {printed[:60]!r}.",
        remedy="Check that nothing adds to the output of commands that root runs there.",
    )
