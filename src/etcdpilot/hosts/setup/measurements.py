"""Reads what a new member needs of its host, and measures the host: how fast its disk keeps what
was written, and how far the other hosts are.

`dd` prints how long one synced write took, without the time that it takes to start. The file is
written once before, as etcd reserves its log before it uses it.

The directory belongs to etcd's user, and root writes there: `dd` must not follow a link that this
user has put in the place of the file.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from ipaddress import ip_address

from msgspec import Struct

from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.model.reports.host_checks import Firewall, FirewallKind
from etcdpilot.model.state.locks import printable

SECONDS = 60.0

# A script, or the end of one, whose $4 is the address of the member, and $5 those of all members.
# firewalld and ufw come first, because they write the rules of the others. sudo removes SSH_CLIENT
# from the environment, but the processes above it still have it.
FIREWALL = r"""
say() { printf '%s\0' "$@"; }
case $4 in *:*) tables=ip6tables ;; *) tables=iptables ;; esac
for member in ${5:-}; do
    say member "$member $(getent ahosts "$member" | sed -n 's/ *STREAM.*//p')"
done
process=$$ caller=''
while [ -z "$caller" ] && [ "${process:-0}" -gt 1 ]; do
    caller=$(tr '\0' '\n' 2>/dev/null <"/proc/$process/environ" | sed -n 's/^SSH_CLIENT=\([^ ]*\).*/\1/p')
    process=$(sed -n 's/^PPid:[[:space:]]*//p' "/proc/$process/status" 2>/dev/null)
done
say caller "$caller"
if command -v firewall-cmd >/dev/null && firewall-cmd --state >/dev/null 2>&1; then
    device='' zone=''
    [ -z "$4" ] || device=$(ip -o addr show to "$4" 2>/dev/null | sed -n '1s/^[0-9]*: *\([^ @]*\).*/\1/p')
    [ -z "$device" ] || zone=$(firewall-cmd --get-zone-of-interface="$device" 2>/dev/null) || zone=''
    say firewall firewalld zone "$zone"
    firewall-cmd --get-active-zones | while read -r word sources; do
        case $word in
        sources:)
            for source in $sources; do
                case $source in ipset:*) source=$(firewall-cmd --ipset="${source#ipset:}" --get-entries) ;; esac
                say bound "$zone $source"
            done
            ;;
        *:) ;;
        *) zone=$word ;;
        esac
    done
elif command -v ufw >/dev/null && ufw status 2>/dev/null | grep -q '^Status: active'; then
    say firewall ufw
elif "$tables" -S INPUT 2>/dev/null | grep -qE -e '(-P INPUT|-j) (DROP|REJECT)'; then
    say firewall "$tables"
else
    nft list chains 2>/dev/null | while read -r word first second third _; do
        case "$word $second $third" in
        table*) family=$first table=$second ;;
        chain*) chain=$first ;;
        "type hook input")
            nft list chain "$family" "$table" "$chain" | grep -qwE 'drop|reject' &&
                say firewall nftables chain "$family $table $chain"
            ;;
        esac
    done
fi
exit 0
"""
OWN_ADDRESSES = r"""
own_addresses() {
    ip -o addr show scope global 2>/dev/null | sed 's|.* inet6* \([^/ ]*\).*|\1|' | grep . ||
        hostname -I 2>/dev/null || true
}
"""
# $1 data directory, $2 addresses to measure the way to, $3 nothing, $4 its own address.
MEASURE = r"""
say() { printf '%s\0' "$@"; }
data=$1 addresses=$2
export LC_ALL=C
while [ ! -d "$data" ] && [ "$data" != / ]; do data=$(dirname -- "$data"); done
file=$data/.etcdpilot-disk-test.$$
trap 'rm -f -- "$file"' EXIT
trap 'exit 1' INT TERM HUP PIPE
end=$(($(date +%s) + 10))
if dd if=/dev/zero of="$file" bs=8k count=100 conv=excl,fsync 2>/dev/null; then
    number=0
    while [ "$number" -lt 100 ] && [ "$(date +%s)" -lt "$end" ]; do
        printed=$(dd if=/dev/zero of="$file" bs=8k count=1 seek="$number" conv=notrunc,nocreat oflag=dsync,nofollow 2>&1) \
            || break
        say write "$printed"
        number=$((number + 1))
    done
fi
for address in $addresses; do
    command -v ping >/dev/null || break
    say ping "$address $(ping -n -q -c 20 -i 0.05 -W 1 "$address" 2>&1)"
done
"""


MEASURE += FIREWALL

# Accepts connections on these ports until its input ends, if systemd's tool for that exists.
# The listeners do not run under `timeout`: that of uutils 0.0.30 does not pass SIGTERM on.
LISTEN = r"""
listeners=''
trap 'kill $listeners 2>/dev/null; wait' EXIT
trap 'exit 1' INT TERM HUP PIPE
for port; do
    systemd-socket-activate --accept --listen="$port" /bin/true </dev/null >/dev/null 2>&1 &
    listeners="$listeners $!"
done
timeout 60 cat >/dev/null
exit 0
"""

# $1 a host, $2 a port, $3 seconds. A shell also works where sshd forwards nothing. It is unable
# without bash, or for a name that it does not resolve. If it fails otherwise, it prints nothing.
KNOCK = r"""
said=$(LC_ALL=C timeout "${3:-2}" bash -c 'echo calling; exec 3<>"/dev/tcp/$0/$1"' "$1" "$2" 2>&1)
case $?:$said in
0:*) echo open ;;
124:*calling* | 143:*calling* | *refused* | *'No route'* | *unreachable*) echo closed ;;
127:* | *'Invalid argument'*) echo unable ;;
esac
"""

TOOK = re.compile(r"copied, ([0-9.e-]+) s")
LOSS = re.compile(r"([0-9.]+)% packet loss")
AVERAGE = re.compile(r"(?:rtt|round-trip) [a-z/]+ = [0-9.]+/([0-9.]+)/")


class Measured(Struct, frozen=True):
    """`ways`: address, average round trip in seconds, and the share of packets that were lost."""

    writes: tuple[float, ...]
    ways: tuple[tuple[str, float | None, float | None], ...]
    firewall: Firewall | None = None


def arguments(data: str, addresses: Sequence[str], own: str = "") -> tuple[str, ...]:
    return data, " ".join(addresses), "", own


def measured(printed: bytes) -> Measured:
    """What the script has printed."""
    said = answers(printed)
    writes = tuple(float(found[1]) for found in map(TOOK.search, said["write"]) if found)
    kind = next((each for each in FirewallKind if each.value in said["firewall"]), None)
    zone, chains = printable(said.first("zone")), tuple(map(printable, said["chain"]))
    bound = [list(map(printable, each.split())) for each in said["bound"]]
    zones = sorted((words[0], source) for words in bound for source in words[1:])
    members = [ip_addresses(each) for each in said["member"]]
    known = sorted({x for each in members for x in each}) if all(members) else []
    caller = "".join(ip_addresses(said.first("caller")))
    firewall = Firewall(kind, zone, chains, tuple(zones), tuple(known), caller) if kind else None
    return Measured(writes, tuple(map(way, said["ping"])), firewall)


def ip_addresses(text: str) -> list[str]:
    """Pick the words that are IP addresses, except those of loopback."""
    addresses = []
    for word in text.split():
        with suppress(ValueError):
            if not (address := ip_address(word)).is_loopback:
                addresses.append(str(address))
    return addresses


def way(text: str) -> tuple[str, float | None, float | None]:
    address, _, printed = text.partition(" ")
    average, loss = AVERAGE.search(printed), LOSS.search(printed)
    return (
        address,
        float(average[1]) / 1000 if average else None,
        float(loss[1]) / 100 if loss else None,
    )


# Reads what a new member needs of its host: names, addresses and directories. Changes nothing.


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
